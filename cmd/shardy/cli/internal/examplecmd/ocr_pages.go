package examplecmd

import (
	"context"
	"fmt"
	"image"
	"math"
	"path/filepath"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples/ocr"
	"github.com/shardy-network/orchestrator/gateway/client/inference"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// Input sizes and thresholds for the PaddleOCR networks.
const (
	detectorMaxSide = 960 // longest side of a page, in pixels
	sizeAlignment   = 32
	lineHeight      = 48
	classifierWidth = 192
	shortLineWidth  = 320 // lines up to this width form one pipeline, and wider lines another
	maxLineWidth    = 2560
	// Lines are compressed horizontally by this factor. The recogniser was trained on square
	// characters, and detects the spaces between words in narrower scripts only when the letters
	// are closer together.
	lineWidthScale      = 0.75
	upsideDownThreshold = 0.9 // score above which a line counts as upside down
)

// A scan is a page that is being processed.
type scan struct {
	name  string
	open  func() (ocr.Page, error)
	size  image.Point
	boxes []ocr.Box
	lines []ocr.Line
}

// A lineImage is one line of text, cropped from a page.
type lineImage struct {
	page            *scan
	box             ocr.Box
	width           int
	pixels          []byte // width x lineHeight pixels
	classifierInput []byte // scaled and padded for the orientation classifier
}

// An ocrRun runs the three networks on batches of pages.
type ocrRun struct {
	*core.App
	api       *core.Client
	modelDir  string
	letters   []string
	options   submit.Options
	pipelines []string
	checks    []submit.Checks // for each pipeline
}

// readPages detects and recognises all lines of the given pages.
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

// runNetwork runs one of the three OCR networks on the images in s, and calls handle with the
// outputs for each image.
func (r *ocrRun) runNetwork(
	ctx context.Context, name, file string, size image.Point, colors *plan.Pixels, topClassOnly bool,
	s *dataset.Samples, handle func(i int, numbers []float32) error,
) error {
	n, err := inference.OpenNetwork(r.App.Workspace(), filepath.Join(r.modelDir, file), inference.NetworkOptions{
		Sizes: []string{fmt.Sprintf("1x3x%dx%d", size.Y, size.X)},
	})
	if err != nil {
		return err
	}
	if topClassOnly {
		n.ReduceToTopClass()
	}
	f := runFlags("ocr: "+name, r.options)
	done, err := inference.ComputeNetwork(ctx, r.Workspace(), workcmd.Remote(r.App, r.api), n, colors, f, s, handle)
	if err != nil {
		return err
	}
	r.pipelines = append(r.pipelines, done.ID)
	r.checks = append(r.checks, done.Checks)
	return nil
}

// Pixel normalisations: imageNetPixels for the line detector, and linePixels for the other two
// networks.
var (
	imageNetPixels = &plan.Pixels{
		Axis:  1,
		By:    []float32{1 / 255.0 / 0.229, 1 / 255.0 / 0.224, 1 / 255.0 / 0.225},
		Shift: []float32{-0.485 / 0.229, -0.456 / 0.224, -0.406 / 0.225},
	}
	linePixels = &plan.Pixels{Axis: 1, By: []float32{2 / 255.0, 2 / 255.0, 2 / 255.0}, Shift: []float32{-1, -1, -1}}
)

// middleGrey is the pixel value for padding line images. linePixels normalises it to about 0.
const middleGrey = 128

// detectLines finds the lines on all pages. The pages are padded to a common size.
func (r *ocrRun) detectLines(ctx context.Context, pages []*scan) error {
	var size image.Point
	scale := func(p *scan) float64 { return min(1, detectorMaxSide/float64(max(p.size.X, p.size.Y))) }
	wide := func(n int, f float64) int { return max(int(math.Round(float64(n)*f)), 1) }
	for _, p := range pages {
		size.X, size.Y = max(size.X, wide(p.size.X, scale(p))), max(size.Y, wide(p.size.Y, scale(p)))
	}
	size.X = (size.X + sizeAlignment - 1) / sizeAlignment * sizeAlignment
	size.Y = (size.Y + sizeAlignment - 1) / sizeAlignment * sizeAlignment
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
			s := &lineImage{
				page:  p,
				box:   b,
				width: min(max(int(math.Round(b.Ratio()*lineHeight*lineWidthScale)), 1), maxLineWidth),
			}
			s.pixels = page.Cut(b, s.width, lineHeight, image.Pt(s.width, lineHeight), 0)
			s.classifierInput = page.Cut(b, min(s.width, classifierWidth), lineHeight, image.Pt(classifierWidth, lineHeight),
				middleGrey)
			all = append(all, s)
		}
	}
	return all, nil
}

// fixOrientation rotates the lines that are upside down.
func (r *ocrRun) fixOrientation(ctx context.Context, strips []*lineImage) error {
	s := &dataset.Samples{Count: len(strips), Read: func(at, count int) (all []byte, err error) {
		for _, s := range strips[at : at+count] {
			all = append(all, s.classifierInput...)
		}
		return all, nil
	}}
	return r.runNetwork(ctx, "director", ocr.Director, image.Pt(classifierWidth, lineHeight), linePixels, false, s,
		func(i int, numbers []float32) error {
			if len(numbers) == 2 && numbers[1] > upsideDownThreshold {
				strips[i].box = strips[i].box.Reversed()
				ocr.Reverse(strips[i].pixels)
			}
			return nil
		})
}

// recognizeLines reads the text of the lines. The lines are padded to the width of the widest.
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
