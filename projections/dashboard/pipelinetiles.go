package dashboard

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"image"
	"image/color"
	"slices"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// PreviewLabel is the key of the label, on a job or a stage template, that says how to display the
// output as an image. Clients set the label, so it is untrusted: the output is only ever drawn as
// pixels, within size limits.
const PreviewLabel = "preview"

// PreviewTiles is the PreviewLabel value for jobs that each compute one tile of an image. The input
// starts with six little-endian 32-bit integers: the width and height of the whole image, then the
// left, top, width and height of the tile. The output is the tile's pixels row by row, with three
// bytes (red, green, blue) per pixel.
const PreviewTiles = "tiles/rgb8"

const (
	maxCanvas      = 2 << 20 // pixels in an assembled image
	maxTiles       = 4096
	maxStageImages = 8 // size of the image cache
	tileHeader     = 24
	manifestLimit  = 8 << 20
)

// isTiled reports whether a job's output is a tile of an image.
func isTiled(spec *eventv1.JobSpec) bool {
	for _, l := range spec.GetLabels() {
		if l.GetKey() == PreviewLabel && l.GetValue() == PreviewTiles {
			return true
		}
	}
	return false
}

// tile is the location of a job's output within an image of size canvas.
type tile struct {
	canvas image.Point
	bounds image.Rectangle
}

// parseTile parses and validates the tile header at the start of a job's input.
func parseTile(input []byte) (tile, bool) {
	if len(input) < tileHeader {
		return tile{}, false
	}
	var n [6]int
	for i := range n {
		v := binary.LittleEndian.Uint32(input[4*i:])
		if v > maxCanvas {
			return tile{}, false
		}
		n[i] = int(v)
	}
	t := tile{image.Pt(n[0], n[1]), image.Rect(n[2], n[3], n[2]+n[4], n[3]+n[5])}
	if n[0] <= 0 || n[1] <= 0 || n[4] <= 0 || n[5] <= 0 || n[0]*n[1] > maxCanvas || !t.bounds.In(image.Rect(0, 0, n[0], n[1])) {
		return tile{}, false
	}
	return t, true
}

// size returns the expected size of the tile's output in bytes.
func (t tile) size() int { return 3 * t.bounds.Dx() * t.bounds.Dy() }

// paint draws output onto an image at the tile's location plus shift. It returns false and draws
// nothing if output has the wrong size.
func (t tile) paint(on *image.NRGBA, output []byte, shift image.Point) bool {
	if len(output) != t.size() {
		return false
	}
	at := t.bounds.Add(shift)
	for y := at.Min.Y; y < at.Max.Y; y++ {
		for x := at.Min.X; x < at.Max.X; x++ {
			on.SetNRGBA(x, y, color.NRGBA{output[0], output[1], output[2], 255})
			output = output[3:]
		}
	}
	return true
}

// stageImage is the image of one stage, assembled from the tiles that are verified so far.
type stageImage struct {
	mu      sync.Mutex // guards the fields below
	canvas  *image.NRGBA
	painted map[uint32][]byte // hashes of the outputs that were drawn or found to be invalid, by chunk
	png     []byte            // the canvas encoded as PNG; nil if the canvas has changed since
}

// isOutdatedBy reports whether the chunk was drawn from a verdict that has since been corrected or
// withdrawn. The caller holds mu.
func (p *stageImage) isOutdatedBy(c readmodel.Chunk) bool {
	sum, painted := p.painted[c.Chunk]
	return painted && !bytes.Equal(sum, c.Output.GetSha256())
}

// tileRenderer assembles the images of tiled stages and caches the most recently viewed ones.
type tileRenderer struct {
	model   *readmodel.Model
	content blobReader

	mu     sync.Mutex // guards images
	images *simplelru.LRU[string, *stageImage]
}

func newTileRenderer(model *readmodel.Model, content blobReader) *tileRenderer {
	images, _ := simplelru.NewLRU[string, *stageImage](maxStageImages, nil) // fails only if the size is not positive
	return &tileRenderer{model: model, content: content, images: images}
}

// cached returns the image with the given key, and adds an empty one if there is none.
func (tr *tileRenderer) cached(key string) *stageImage {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	img, ok := tr.images.Get(key)
	if !ok {
		img = &stageImage{painted: map[uint32][]byte{}}
		tr.images.Add(key, img)
	}
	return img
}

// lastTiledStage returns the last started stage of p that produces tiles.
func lastTiledStage(p *readmodel.Pipeline) (stage readmodel.Stage, ok bool) {
	for _, s := range p.Progress {
		if s.Manifest != nil && s.Chunks > 0 && s.Chunks <= maxTiles && isTiled(s.Spec.GetTemplate()) {
			stage, ok = s, true
		}
	}
	return stage, ok
}

// prepare returns the cached image of a stage. On first use it allocates the canvas, whose size
// is in the stage's first chunk.
func (tr *tileRenderer) prepare(ctx context.Context, id string, s readmodel.Stage) (*stageImage, error) {
	// The time tells a pipeline from a dropped one with the same ID.
	p := tr.cached(fmt.Sprintf("%s/%d/%x/%d", id, s.Stage, s.Manifest.GetSha256(), s.Started.UnixMicro()))
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.canvas != nil {
		return p, nil
	}
	data, err := tr.content.readPrefix(ctx, s.Manifest, manifestLimit)
	if err != nil {
		return nil, err
	}
	manifest := new(eventv1.ChunkManifest)
	if err := proto.Unmarshal(data, manifest); err != nil || len(manifest.Chunks) == 0 {
		return nil, errNotFound
	}
	head, err := tr.content.readPrefix(ctx, manifest.Chunks[0], tileHeader)
	if err != nil {
		return nil, err
	}
	first, ok := parseTile(head)
	if !ok {
		return nil, errNotFound
	}
	p.canvas = image.NewNRGBA(image.Rectangle{Max: first.canvas})
	return p, nil
}

// render draws the stage's newly verified tiles onto its canvas and returns the image as PNG.
func (tr *tileRenderer) render(ctx context.Context, id string, s readmodel.Stage) ([]byte, error) {
	p, err := tr.prepare(ctx, id, s)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	var chunks []readmodel.Chunk
	for from := uint32(0); from < s.Chunks; from += readmodel.MaxPage {
		page, err := tr.model.Chunks(ctx, id, s.Stage, from, readmodel.MaxPage)
		if err != nil {
			return nil, err
		}
		chunks = append(chunks, page...)
	}
	if slices.ContainsFunc(chunks, p.isOutdatedBy) { // Tiles may overlap, so all are drawn again.
		clear(p.canvas.Pix)
		clear(p.painted)
		p.png = nil
	}
	for _, c := range chunks {
		if _, painted := p.painted[c.Chunk]; painted || c.State != operatorv1.JobState_JOB_STATE_VERIFIED {
			continue
		}
		if err := tr.paintChunk(ctx, p, c); err != nil {
			return nil, err
		}
		p.painted[c.Chunk], p.png = c.Output.GetSha256(), nil
	}
	if p.png == nil {
		if p.png, err = encodePNG(p.canvas); err != nil {
			return nil, err
		}
	}
	return p.png, nil
}

// paintChunk draws a chunk's output onto p, unless it is not a valid tile of that canvas.
func (tr *tileRenderer) paintChunk(ctx context.Context, p *stageImage, c readmodel.Chunk) error {
	// The stage's manifest lists only the first part of its input, so the job supplies the chunk.
	job, err := tr.model.Job(ctx, c.Job)
	if err != nil {
		return err
	}
	head, err := tr.content.readPrefix(ctx, job.Spec.GetInput(), tileHeader)
	if err != nil {
		return err
	}
	t, ok := parseTile(head)
	if !ok || t.canvas != p.canvas.Rect.Max || c.Output.GetSize() != uint64(t.size()) {
		return nil
	}
	output, err := tr.content.readPrefix(ctx, c.Output, int64(t.size()))
	if err != nil {
		return err
	}
	t.paint(p.canvas, output, image.Point{})
	return nil
}

// drawTile returns one job's output as an image, if it is a valid tile.
func (br blobReader) drawTile(ctx context.Context, spec *eventv1.JobSpec, output *eventv1.BlobRef) (*image.NRGBA, bool) {
	if !isTiled(spec) {
		return nil, false
	}
	head, err := br.readPrefix(ctx, spec.GetInput(), tileHeader)
	if err != nil {
		return nil, false
	}
	t, ok := parseTile(head)
	if !ok || output.GetSize() != uint64(t.size()) {
		return nil, false
	}
	data, err := br.readPrefix(ctx, output, int64(t.size()))
	if err != nil {
		return nil, false
	}
	img := image.NewNRGBA(image.Rectangle{Max: t.bounds.Size()})
	return img, t.paint(img, data, image.Point{}.Sub(t.bounds.Min))
}
