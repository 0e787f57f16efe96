package examplecmd

import (
	"context"
	"fmt"
	"image"
	"math"
	"path/filepath"

	"github.com/shardy-network/orchestrator/actors/network/plan"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/infercmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples/ocr"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/dataset"
)

// What PaddleOCR's networks want.
const (
	detectorMaxSide     = 960 // longest side of a page, in pixels
	sizeAlignment       = 32
	lineHeight          = 48
	classifierWidth     = 192
	shortLineWidth      = 320 // lines up to this width are read in one go, longer ones in another
	maxLineWidth        = 2560
	lineWidthScale      = 0.75 // the reader learnt on square letters: it sees the blanks between words of narrower ones only when they are closer
	upsideDownThreshold = 0.9  // that a line is upside down
)

// scan is a page under way.
type scan struct {
	name  string
	open  func() (ocr.Page, error)
	size  image.Point
	boxes []ocr.Box
	lines []ocr.Line
}

// strip is a line of a page, cut out.
type lineImage struct {
	page            *scan
	box             ocr.Box
	width           int
	pixels          []byte // of that width
	classifierInput []byte // as the director wants it
}

// reading is a run of the three networks over some pages.
type ocrRun struct {
	*core.App
	api       *core.Client
	modelDir  string
	letters   []string
	pipelines []string
}

// read finds and reads all lines of some pages.
func (r *ocrRun) readPages(ctx context.Context, pages []*scan) error {
	if err := r.detectLines(ctx, pages); err != nil {
		return err
	}
	strips, err := cropLines(pages)
	if err != nil || len(strips) == 0 {
		return err
	}
	if err := r.fixOrientation(ctx, strips); err != nil {
		return err
	}
	var short, long []*lineImage
	for _, s := range strips {
		if s.width <= shortLineWidth {
			short = append(short, s)
		} else {
			long = append(long, s)
		}
	}
	for _, s := range [][]*lineImage{short, long} {
		if err := r.recognizeLines(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// compute runs one of the networks, whose only input is a picture, and hands over what it gives for each.
func (r *ocrRun) runNetwork(ctx context.Context, name, file string, size image.Point, colors *plan.Pixels, topClassOnly bool, s *dataset.Samples, handle func(i int, numbers []float32) error) error {
	n, err := infercmd.OpenNetwork(r.App, filepath.Join(r.modelDir, file), []string{fmt.Sprintf("1x3x%dx%d", size.Y, size.X)}, nil, 0)
	if err != nil {
		return err
	}
	if topClassOnly {
		n.ReduceToTopClass()
	}
	done, err := infercmd.ComputeNetwork(ctx, r.App, r.api, n, colors, "example ocr: "+name, s, handle)
	if err != nil {
		return err
	}
	r.pipelines = append(r.pipelines, done.ID)
	return nil
}

// photographed are the colours as the finder wants them, lined as the other two do.
var (
	imageNetPixels = &plan.Pixels{
		Axis: 1, By: []float32{1 / 255.0 / 0.229, 1 / 255.0 / 0.224, 1 / 255.0 / 0.225}, Shift: []float32{-0.485 / 0.229, -0.456 / 0.224, -0.406 / 0.225},
	}
	linePixels = &plan.Pixels{Axis: 1, By: []float32{2 / 255.0, 2 / 255.0, 2 / 255.0}, Shift: []float32{-1, -1, -1}}
)

const middleGrey = 128 // 0 for the networks that read lines

// find has the finder look for the lines of all pages, in pictures of one size.
func (r *ocrRun) detectLines(ctx context.Context, pages []*scan) error {
	var size image.Point
	scale := func(p *scan) float64 { return min(1, detectorMaxSide/float64(max(p.size.X, p.size.Y))) }
	wide := func(n int, f float64) int { return max(int(math.Round(float64(n)*f)), 1) }
	for _, p := range pages {
		size.X, size.Y = max(size.X, wide(p.size.X, scale(p))), max(size.Y, wide(p.size.Y, scale(p)))
	}
	size.X, size.Y = (size.X+sizeAlignment-1)/sizeAlignment*sizeAlignment, (size.Y+sizeAlignment-1)/sizeAlignment*sizeAlignment
	s := &dataset.Samples{Count: len(pages), Read: func(at, count int) (all []byte, err error) {
		for _, p := range pages[at : at+count] {
			page, err := p.open()
			if err != nil {
				return nil, err
			}
			all = append(all, page.Cut(page.Whole(), wide(p.size.X, scale(p)), wide(p.size.Y, scale(p)), size, 255)...)
		}
		return all, nil
	}}
	return r.runNetwork(ctx, "finder", ocr.Finder, size, imageNetPixels, false, s, func(i int, numbers []float32) error {
		pages[i].boxes = ocr.Find(numbers, size.X, size.Y, scale(pages[i]))
		return nil
	})
}

func cropLines(pages []*scan) (all []*lineImage, err error) {
	for _, p := range pages {
		if len(p.boxes) == 0 {
			continue
		}
		page, err := p.open()
		if err != nil {
			return nil, err
		}
		for _, b := range p.boxes {
			s := &lineImage{page: p, box: b, width: min(max(int(math.Round(b.Ratio()*lineHeight*lineWidthScale)), 1), maxLineWidth)}
			s.pixels = page.Cut(b, s.width, lineHeight, image.Pt(s.width, lineHeight), 0)
			s.classifierInput = page.Cut(b, min(s.width, classifierWidth), lineHeight, image.Pt(classifierWidth, lineHeight), middleGrey)
			all = append(all, s)
		}
	}
	return all, nil
}

// direct turns the lines that are upside down.
func (r *ocrRun) fixOrientation(ctx context.Context, strips []*lineImage) error {
	s := &dataset.Samples{Count: len(strips), Read: func(at, count int) (all []byte, err error) {
		for _, s := range strips[at : at+count] {
			all = append(all, s.classifierInput...)
		}
		return all, nil
	}}
	return r.runNetwork(ctx, "director", ocr.Director, image.Pt(classifierWidth, lineHeight), linePixels, false, s, func(i int, numbers []float32) error {
		if len(numbers) == 2 && numbers[1] > upsideDownThreshold {
			strips[i].box = strips[i].box.Reversed()
			ocr.Reverse(strips[i].pixels)
		}
		return nil
	})
}

// letter has the reader read lines, in pictures as wide as the longest one.
func (r *ocrRun) recognizeLines(ctx context.Context, strips []*lineImage) error {
	if len(strips) == 0 {
		return nil
	}
	size := image.Pt(shortLineWidth, lineHeight)
	for _, s := range strips {
		size.X = max(size.X, (s.width+sizeAlignment-1)/sizeAlignment*sizeAlignment)
	}
	s := &dataset.Samples{Count: len(strips), Read: func(at, count int) (all []byte, err error) {
		for _, s := range strips[at : at+count] {
			all = append(all, ocr.Widened(s.pixels, s.width, size, middleGrey)...)
		}
		return all, nil
	}}
	return r.runNetwork(ctx, "reader", ocr.Reader, size, linePixels, true, s, func(i int, numbers []float32) error {
		text, score := dataset.DecodeLine(numbers[:len(numbers)/2], numbers[len(numbers)/2:], r.letters)
		if text != "" {
			p := strips[i].page
			p.lines = append(p.lines, ocr.Line{Box: strips[i].box, Text: text, Score: score})
		}
		return nil
	})
}
