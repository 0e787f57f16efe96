package ocr

import (
	"image"
	"image/color"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// textMap returns the detection network's output for a bar centred at (x, y) and rotated by
// degrees.
func textMap(width, height int, x, y, long, high, degrees float64) []float32 {
	text := make([]float32, width*height)
	sin, cos := math.Sincos(degrees * math.Pi / 180)
	for i := range text {
		dx, dy := float64(i%width)-x, float64(i/width)-y
		if math.Abs(dx*cos+dy*sin) <= long/2 && math.Abs(dy*cos-dx*sin) <= high/2 {
			text[i] = 0.9
		}
	}
	return text
}

// TestFind checks the position, size and reading direction of a line at various angles.
func TestFind(t *testing.T) {
	for _, degrees := range []float64{0, 1, 7, -7, 30, -40, 90, 80, -80} {
		found := Find(textMap(300, 200, 150, 100, 120, 12, degrees), 300, 200, 0.5)
		if len(found) != 1 {
			t.Errorf("%g degrees: %d lines", degrees, len(found))
			continue
		}
		b := found[0]
		if m := b.centre(); math.Abs(m.X-300) > 3 || math.Abs(m.Y-200) > 3 {
			t.Errorf("%g degrees: the middle is %v", degrees, m)
		}
		by := 120 * 12 * expansion / (2 * (120 + 12)) // margin on each side
		if long, high := b.Along.length(), b.Down.length(); math.Abs(long-2*(120+2*by)) > 6 || math.Abs(high-2*(12+2*by)) > 6 {
			t.Errorf("%g degrees: %g x %g", degrees, long, high)
		}
		want := degrees
		if want < -45 {
			want += 180
		}
		if got := math.Atan2(b.Along.Y, b.Along.X) * 180 / math.Pi; math.Abs(got-want) > 2 {
			t.Errorf("%g degrees: the box has an angle of %g", degrees, got)
		}
		if b.Along.X*b.Down.Y-b.Along.Y*b.Down.X < 0 {
			t.Errorf("%g degrees: the box is mirrored", degrees)
		}
	}
	if found := Find(make([]float32, 100), 10, 10, 1); len(found) > 0 {
		t.Errorf("Find on an empty page = %v, want no lines", found)
	}
	speck := make([]float32, 100)
	speck[55] = 1
	if found := Find(speck, 10, 10, 1); len(found) > 0 {
		t.Errorf("Find on a single pixel = %v, want no lines", found)
	}
}

// TestCut checks that a region is extracted in reading direction as blue, green and red planes, and
// that pixels outside the page are white.
func TestCut(t *testing.T) {
	img := image.NewRGBA(image.Rect(0, 0, 4, 2))
	for i := range 8 {
		img.Set(i%4, i/4, color.RGBA{uint8(10 * i), uint8(10*i + 1), uint8(10*i + 2), 255})
	}
	page := NewPage(img)
	for name, c := range map[string]struct {
		box  Box
		size image.Point
		red  []byte
	}{
		"whole":       {page.Whole(), image.Pt(4, 2), []byte{0, 10, 20, 30, 40, 50, 60, 70}},
		"upside down": {page.Whole().Reversed(), image.Pt(4, 2), []byte{70, 60, 50, 40, 30, 20, 10, 0}},
		"down":        {page.Whole().turned(), image.Pt(2, 4), []byte{30, 70, 20, 60, 10, 50, 0, 40}},
		"smaller":     {page.Whole(), image.Pt(2, 1), []byte{25, 45}},
		"beyond":      {Box{Corner: Point{3, 1}, Along: Point{2, 0}, Down: Point{0, 1}}, image.Pt(2, 1), []byte{70, 255}},
	} {
		got := page.Cut(c.box, c.size.X, c.size.Y, c.size, 0)
		if red := got[2*len(c.red):]; !slices.Equal(red, c.red) {
			t.Errorf("%s: red plane = %v, want %v", name, red, c.red)
		}
	}
	cut := page.Cut(page.Whole(), 4, 2, image.Pt(4, 2), 0)
	Reverse(cut)
	if !slices.Equal(cut, page.Cut(page.Whole().Reversed(), 4, 2, image.Pt(4, 2), 0)) {
		t.Error("Reverse of the image differs from Cut of the reversed box")
	}
	wide := Widened(cut, 4, image.Pt(5, 2), 9)
	if len(wide) != 30 || wide[4] != 9 || wide[5] != cut[4] {
		t.Errorf("%v", wide)
	}
}

func TestRows(t *testing.T) {
	at := func(x, y float64, text string) Line {
		return Line{Box: Box{Point{x, y}, Point{100, 2}, Point{0, 20}}, Text: text}
	}
	var got []string
	for _, row := range Rows([]Line{at(0, 50, "c"), at(200, 4, "b"), at(0, 0, "a"), at(200, 46, "d"), at(0, 75, "e")}) {
		var text strings.Builder
		for _, l := range row {
			text.WriteString(l.Text)
		}
		got = append(got, text.String())
	}
	if strings.Join(got, " ") != "ab cd e" {
		t.Error(got)
	}
}

func TestVerifyRefusesUnknownFiles(t *testing.T) {
	dir := t.TempDir()
	if _, err := Verify(dir); err == nil || !strings.Contains(err.Error(), "want the unpacked npm package") {
		t.Error(err)
	}
	if err := os.WriteFile(filepath.Join(dir, Finder), []byte("another"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Verify(dir); err == nil || !strings.Contains(err.Error(), "damaged or from another version") {
		t.Error(err)
	}
}
