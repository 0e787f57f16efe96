package dashboard

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"html"
	"image"
	"image/color"
	"image/png"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// tileInput returns a tile header followed by some module parameters.
func tileInput(n ...uint32) []byte {
	var b []byte
	for _, v := range n {
		b = binary.LittleEndian.AppendUint32(b, v)
	}
	return append(b, "samples"...)
}

// colourAt returns the test image's pixel, which differs from its neighbours.
func colourAt(x, y int) color.NRGBA { return color.NRGBA{uint8(x), uint8(y), uint8(x * y), 255} }

// tileInputs divides a 40×30 image into six tiles of 16×16, which are smaller at the edges.
func tileInputs() (inputs [][]byte) {
	for y := 0; y < 30; y += 16 {
		for x := 0; x < 40; x += 16 {
			inputs = append(inputs, tileInput(40, 30, uint32(x), uint32(y), uint32(min(16, 40-x)), uint32(min(16, 30-y))))
		}
	}
	return inputs
}

// tiledPipeline submits a pipeline that draws the tiles of tileInputs.
func (w *simulator) tiledPipeline() string { return w.submitTiles(tileInputs(), false) }

// submitTiles submits a pipeline that draws tiles. If more is set, further chunks follow.
func (w *simulator) submitTiles(inputs [][]byte, more bool) string {
	w.output = func(_ actors.Task, spec *eventv1.JobSpec) []byte {
		w.mu.Lock()
		input := w.blobs[[32]byte(spec.Input.Sha256)]
		w.mu.Unlock()
		t, ok := parseTile(input)
		if !ok {
			return []byte("no tile")
		}
		var out []byte
		for y := t.bounds.Min.Y; y < t.bounds.Max.Y; y++ {
			for x := t.bounds.Min.X; x < t.bounds.Max.X; x++ {
				c := colourAt(x, y)
				out = append(out, c.R, c.G, c.B)
			}
		}
		return out
	}
	return w.pipeline("picture", inputs, func(p *eventv1.PipelineSpec) {
		p.Stages[0].Name, p.MoreChunks = "raytrace", more
		p.Stages[0].Template.Labels = []*eventv1.Label{{Key: PreviewLabel, Value: PreviewTiles}}
	})
}

// imageTag matches the image of tileInputs on a pipeline's page, and captures its URL.
var imageTag = regexp.MustCompile(`src="(/pipelines/[^"]+)" width="40" height="30"`)

func decodePNG(t testing.TB, a response) image.Image {
	t.Helper()
	if a.status != http.StatusOK || a.header.Get("Content-Type") != "image/png" || a.header.Get("X-Content-Type-Options") != "nosniff" ||
		!strings.Contains(a.header.Get("Content-Security-Policy"), "sandbox") {
		t.Fatalf("unexpected image response: %d %v", a.status, a.header)
	}
	img, err := png.Decode(strings.NewReader(a.body))
	if err != nil {
		t.Fatal(err)
	}
	return img
}

// Partway through, the image contains the verified tiles and is transparent elsewhere. At the end
// every pixel is correct, although one worker is dishonest.
func TestPipelineImageFillsInAsTilesArrive(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	w := s.sim
	w.isDishonest = func(worker int, _ actors.Task) bool { return worker == 2 }
	id := w.tiledPipeline()
	page := s.expectText(linkPipeline(id), "Stage 1 of 1: 0 of 6 chunks done", "0 of 6 tiles, each verified", "Open 6")
	at := imageTag.FindStringSubmatch(page)
	if at == nil {
		t.Fatalf("no image on the page:\n%s", page)
	}
	for range 5 {
		w.runNextTask()
	}
	w.settlePipelines()
	s.waitForModel()
	img := decodePNG(t, s.get(html.UnescapeString(at[1])))
	clear, drawn := 0, 0
	for y := range 30 {
		for x := range 40 {
			switch c := color.NRGBAModel.Convert(img.At(x, y)).(color.NRGBA); {
			case c.A == 0:
				clear++
			case c == colourAt(x, y):
				drawn++
			default:
				t.Fatalf("pixel %d,%d is %v", x, y, c)
			}
		}
	}
	if clear == 0 || drawn == 0 {
		t.Errorf("partway through, %d pixels are transparent and %d are drawn; want some of each", clear, drawn)
	}
	w.runAllTasks()
	page = s.expectText(linkPipeline(id), "Completed", "6 of 6 tiles, each verified", "Verified 6", "Download")
	if retry := imageTag.FindStringSubmatch(page); retry == nil || retry[1] == at[1] {
		t.Error("the image URL did not change with its content")
	}
	img = decodePNG(t, s.get(html.UnescapeString(imageTag.FindStringSubmatch(page)[1])))
	for y := range 30 {
		for x := range 40 {
			if c := color.NRGBAModel.Convert(img.At(x, y)).(color.NRGBA); c != colourAt(x, y) {
				t.Fatalf("pixel %d,%d is %v", x, y, c)
			}
		}
	}
	if a := s.get(linkPipeline(id) + "/output"); a.status != http.StatusOK || len(a.body) != 3*40*30 {
		t.Errorf("the output: %d, %d bytes", a.status, len(a.body))
	}
	job := chunkJob(id, 0, 5)
	s.expectText(linkJob(job), "A tile of the pipeline's image", "chunk 5 of stage 1")
	if size := decodePNG(t, s.get(linkJob(job)+"/output.png")).Bounds().Size(); size != image.Pt(8, 14) {
		t.Errorf("the tile has %v", size)
	}
}

// The image is viewed after each part, so later parts are drawn onto a cached canvas.
func TestPipelineImageShowsEveryPartOfInput(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	inputs := tileInputs()
	id := s.sim.submitTiles(inputs[:2], true)
	expectTiles := func(n int) {
		t.Helper()
		s.sim.runAllTasks()
		s.expectText(linkPipeline(id), fmt.Sprintf("%d of %d tiles, each verified", n, n))
		img := decodePNG(t, s.get(linkPipeline(id)+"/picture.png"))
		for i, input := range inputs {
			at, _ := parseTile(input)
			p := at.bounds.Max.Sub(image.Pt(1, 1))
			if drawn := color.NRGBAModel.Convert(img.At(p.X, p.Y)) == colourAt(p.X, p.Y); drawn != (i < n) {
				t.Errorf("after %d chunks, tile %d is drawn: %t", n, i, drawn)
			}
		}
	}
	expectTiles(2)
	s.sim.addChunks(id, 2, inputs[2:5], true)
	expectTiles(5)
	s.sim.addChunks(id, 5, inputs[5:], false)
	expectTiles(6)
}

// The image is viewed before the referee reviews the last tile, so its canvas is cached.
func TestPipelineImageFollowsCorrectedVerdict(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		status eventv1.ResultStatus
		output []byte
		want   color.NRGBA
	}{
		"replaced":  {eventv1.ResultStatus_RESULT_STATUS_OK, bytes.Repeat([]byte{7}, 3*8*14), color.NRGBA{7, 7, 7, 255}},
		"withdrawn": {status: eventv1.ResultStatus_RESULT_STATUS_TRAP},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newFixture(t, nil)
			w := s.sim
			w.isDishonest = func(_ int, t actors.Task) bool { return t.Slot == 0 } // A contradiction allows a review.
			id := w.tiledPipeline()
			view := func(want color.NRGBA) (link string) {
				t.Helper()
				w.runAllTasks()
				link = html.UnescapeString(imageTag.FindStringSubmatch(s.expectText(linkPipeline(id), "Completed"))[1])
				img := decodePNG(t, s.get(link))
				for at, want := range map[image.Point]color.NRGBA{{1, 1}: colourAt(1, 1), {39, 29}: want} {
					if got := color.NRGBAModel.Convert(img.At(at.X, at.Y)); got != want {
						t.Errorf("pixel %v is %v, want %v", at, got, want)
					}
				}
				return link
			}
			before := view(colourAt(39, 29))
			job := actors.JobAddress(chunkJob(id, 0, 5))
			w.mustExecute(job, &eventv1.Command{Kind: &eventv1.Command_ReviewJob{ReviewJob: &eventv1.ReviewJob{Outvoted: true}}})
			right := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: c.status, Fuel: 500_000}
			if c.output != nil {
				right.Output = w.put(c.output)
			}
			w.mustExecute(job, &eventv1.Command{Kind: &eventv1.Command_RecordReferee{RecordReferee: right}})
			if view(c.want) == before {
				t.Error("the image URL did not change, so an open page keeps the old image")
			}
		})
	}
}

func TestPipelinePageCountsToleratedFailure(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	w := s.sim
	id := w.pipeline("numbers <b>", [][]byte{{1}, {2}, {3}}, nil)
	lost := chunkJob(id, 0, 1)
	for i := 0; i < len(w.tasks); {
		if w.tasks[i].Job != lost {
			i++
			continue
		}
		w.expire(w.removeTask(i))
		i = 0
	}
	w.runAllTasks()
	page := s.expectText(linkPipeline(id), "Completed except for 1 failed chunk", "Failed chunks", "Dead letter 1", "Verified 2")
	if !strings.Contains(page, linkJob(lost)) {
		t.Error("the page does not link to the failed job")
	}
	expectAbsent(t, page, "<b>")
	s.expectText("/pipelines", "numbers", "Completed", "3 of 3", "All 1")
	s.expectText("/pipelines?state=running", "No matching pipelines")
	s.expectText("/jobs?pipeline="+id, "All 3", "Verified 2")
}

func TestEmptyPipelineListSuggestsCommand(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	s.expectText("/pipelines", "No pipelines yet", "shardy run primes.wasm")
	if a := s.get("/pipelines/01k9x2v00000000000000000zz"); a.status != http.StatusNotFound {
		t.Errorf("unknown pipeline: status %d, want 404", a.status)
	}
}

// A client cannot see other tenants' pipelines, and the viewer role cannot see outputs.
func TestPipelineAccessControl(t *testing.T) {
	t.Parallel()
	s := newFixture(t, func(d *Deps) {
		d.Access = tokens{"eve": {Name: "eve", Role: RoleOperator, Tenants: []string{"eve"}}, "eye": {Name: "eye", Role: RoleViewer}}
	})
	id := s.sim.tiledPipeline()
	s.sim.runAllTasks()
	s.waitForModel()
	s.login("eve")
	for _, path := range []string{"", "/picture.png", "/output"} {
		if a := s.get(linkPipeline(id) + path); a.status != http.StatusNotFound {
			t.Errorf("%s: %d", path, a.status)
		}
	}
	s.login("eye")
	expectAbsent(t, s.expectText(linkPipeline(id), "Your role does not allow viewing inputs and outputs."), "picture.png")
	for _, path := range []string{"/picture.png", "/output"} {
		if a := s.get(linkPipeline(id) + path); a.status != http.StatusForbidden {
			t.Errorf("%s for a viewer: %d", path, a.status)
		}
	}
}

// The grid of a pipeline with 1,200 chunks is paginated.
func TestPipelineWithManyChunksStaysBounded(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newFixture(t, nil)
	var inputs [][]byte
	for i := range 1200 {
		inputs = append(inputs, fmt.Appendf(nil, "chunk %d", i))
	}
	id := s.sim.pipeline("many", inputs, nil)
	page := s.expectText(linkPipeline(id), "0 to 499 of 1 200", "Open 256 ○ Waiting 244")
	if n := strings.Count(page, `id="chunk-`); n != gridPageSize {
		t.Errorf("the grid has %d squares", n)
	}
	if len(page) > 300_000 {
		t.Errorf("%d bytes", len(page))
	}
	s.expectText(linkPipeline(id)+"?chunk=1100", "1 000 to 1 199 of 1 200", "Waiting 200")
	s.expectText(linkPipeline(id)+"?chunk=99999999999&stage=7", "0 to 499")
}

// Painting stays within the canvas for any input and output.
func TestMalformedTilesStayOnCanvas(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		input := rapid.SliceOfN(rapid.Byte(), 0, 40).Draw(t, "input")
		if rapid.Bool().Draw(t, "plausible") {
			n := rapid.SliceOfN(rapid.Uint32Range(0, 70), 6, 6).Draw(t, "numbers")
			input = tileInput(n...)
		}
		at, ok := parseTile(input)
		if !ok {
			return
		}
		if at.canvas.X*at.canvas.Y > maxCanvas || at.bounds.Empty() || !at.bounds.In(image.Rectangle{Max: at.canvas}) {
			t.Fatalf("%v", at)
		}
		canvas := image.NewNRGBA(image.Rectangle{Max: at.canvas})
		output := bytes.Repeat([]byte{1}, rapid.IntRange(0, 2*at.size()).Draw(t, "size"))
		if at.paint(canvas, output, image.Point{}) != (len(output) == at.size()) {
			t.Fatalf("%d bytes for %v", len(output), at)
		}
	})
}
