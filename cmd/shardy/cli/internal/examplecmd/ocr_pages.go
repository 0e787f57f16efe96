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
	finderSide  = 960 // longest side of a page, in pixels
	finderStep  = 32
	lineHeight  = 48
	directorBox = 192
	readerShort = 320 // lines up to this width are read in one go, longer ones in another
	readerLong  = 2560
	narrow      = 0.75 // the reader learnt on square letters: it sees the blanks between words of narrower ones only when they are closer
	sure        = 0.9  // that a line is upside down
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
type strip struct {
	from   *scan
	box    ocr.Box
	width  int
	pixels []byte // of that width
	small  []byte // as the director wants it
}

// reading is a run of the three networks over some pages.
type reading struct {
	*core.App
	api       *core.Client
	folder    string
	letters   []string
	pipelines []string
}

// read finds and reads all lines of some pages.
func (r *reading) read(ctx context.Context, pages []*scan) error {
	if err := r.find(ctx, pages); err != nil {
		return err
	}
	strips, err := cutStrips(pages)
	if err != nil || len(strips) == 0 {
		return err
	}
	if err := r.direct(ctx, strips); err != nil {
		return err
	}
	var short, long []*strip
	for _, s := range strips {
		if s.width <= readerShort {
			short = append(short, s)
		} else {
			long = append(long, s)
		}
	}
	for _, s := range [][]*strip{short, long} {
		if err := r.letter(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// compute runs one of the networks, whose only input is a picture, and hands over what it gives for each.
func (r *reading) compute(ctx context.Context, name, file string, size image.Point, colors *plan.Pixels, best bool, s *dataset.Samples, do func(i int, numbers []float32) error) error {
	n, err := infercmd.OpenNetwork(r.App, filepath.Join(r.folder, file), []string{fmt.Sprintf("1x3x%dx%d", size.Y, size.X)}, nil, 0)
	if err != nil {
		return err
	}
	if best {
		n.KeepBest()
	}
	done, err := infercmd.ComputeNetwork(ctx, r.App, r.api, n, colors, "example ocr: "+name, s, do)
	if err != nil {
		return err
	}
	r.pipelines = append(r.pipelines, done.ID)
	return nil
}

// photographed are the colours as the finder wants them, lined as the other two do.
var (
	photographed = &plan.Pixels{
		Axis: 1, By: []float32{1 / 255.0 / 0.229, 1 / 255.0 / 0.224, 1 / 255.0 / 0.225}, Shift: []float32{-0.485 / 0.229, -0.456 / 0.224, -0.406 / 0.225},
	}
	lined = &plan.Pixels{Axis: 1, By: []float32{2 / 255.0, 2 / 255.0, 2 / 255.0}, Shift: []float32{-1, -1, -1}}
)

const middleGrey = 128 // 0 for the networks that read lines

// find has the finder look for the lines of all pages, in pictures of one size.
func (r *reading) find(ctx context.Context, pages []*scan) error {
	var size image.Point
	scale := func(p *scan) float64 { return min(1, finderSide/float64(max(p.size.X, p.size.Y))) }
	wide := func(n int, f float64) int { return max(int(math.Round(float64(n)*f)), 1) }
	for _, p := range pages {
		size.X, size.Y = max(size.X, wide(p.size.X, scale(p))), max(size.Y, wide(p.size.Y, scale(p)))
	}
	size.X, size.Y = (size.X+finderStep-1)/finderStep*finderStep, (size.Y+finderStep-1)/finderStep*finderStep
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
	return r.compute(ctx, "finder", ocr.Finder, size, photographed, false, s, func(i int, numbers []float32) error {
		pages[i].boxes = ocr.Find(numbers, size.X, size.Y, scale(pages[i]))
		return nil
	})
}

func cutStrips(pages []*scan) (all []*strip, err error) {
	for _, p := range pages {
		if len(p.boxes) == 0 {
			continue
		}
		page, err := p.open()
		if err != nil {
			return nil, err
		}
		for _, b := range p.boxes {
			s := &strip{from: p, box: b, width: min(max(int(math.Round(b.Ratio()*lineHeight*narrow)), 1), readerLong)}
			s.pixels = page.Cut(b, s.width, lineHeight, image.Pt(s.width, lineHeight), 0)
			s.small = page.Cut(b, min(s.width, directorBox), lineHeight, image.Pt(directorBox, lineHeight), middleGrey)
			all = append(all, s)
		}
	}
	return all, nil
}

// direct turns the lines that are upside down.
func (r *reading) direct(ctx context.Context, strips []*strip) error {
	s := &dataset.Samples{Count: len(strips), Read: func(at, count int) (all []byte, err error) {
		for _, s := range strips[at : at+count] {
			all = append(all, s.small...)
		}
		return all, nil
	}}
	return r.compute(ctx, "director", ocr.Director, image.Pt(directorBox, lineHeight), lined, false, s, func(i int, numbers []float32) error {
		if len(numbers) == 2 && numbers[1] > sure {
			strips[i].box = strips[i].box.Reversed()
			ocr.Reverse(strips[i].pixels)
		}
		return nil
	})
}

// letter has the reader read lines, in pictures as wide as the longest one.
func (r *reading) letter(ctx context.Context, strips []*strip) error {
	if len(strips) == 0 {
		return nil
	}
	size := image.Pt(readerShort, lineHeight)
	for _, s := range strips {
		size.X = max(size.X, (s.width+finderStep-1)/finderStep*finderStep)
	}
	s := &dataset.Samples{Count: len(strips), Read: func(at, count int) (all []byte, err error) {
		for _, s := range strips[at : at+count] {
			all = append(all, ocr.Widened(s.pixels, s.width, size, middleGrey)...)
		}
		return all, nil
	}}
	return r.compute(ctx, "reader", ocr.Reader, size, lined, true, s, func(i int, numbers []float32) error {
		text, score := dataset.DecodeLine(numbers[:len(numbers)/2], numbers[len(numbers)/2:], r.letters)
		if text != "" {
			p := strips[i].from
			p.lines = append(p.lines, ocr.Line{Box: strips[i].box, Text: text, Score: score})
		}
		return nil
	})
}
