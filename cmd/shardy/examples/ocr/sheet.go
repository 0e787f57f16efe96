package ocr

import (
	"image"
	"image/color"

	"golang.org/x/image/draw"
	"golang.org/x/image/font"
	"golang.org/x/image/font/gofont/goregular"
	"golang.org/x/image/font/opentype"
	"golang.org/x/image/math/fixed"
)

// Sheet holds the lines of text on the example's sample page.
var Sheet = []string{
	"How a machine reads a page",
	"A page is a grid of dots. One network finds where the",
	"lines are, a second one turns those that stand on their",
	"head, and a third one says which letters it sees.",
	"No machine is believed: each line is read by several",
	"workers. Only what they agree on, bit by bit, counts",
	"Table 4: 1,250 pages, 38.5 seconds, 100 % verified",
}

// DrawSheet renders the sample page. One line is upside down, to exercise the orientation network.
func DrawSheet() (image.Image, error) {
	letters, err := opentype.Parse(goregular.TTF)
	if err != nil {
		return nil, err
	}
	sheet := image.NewRGBA(image.Rect(0, 0, 1000, 640))
	draw.Draw(sheet, sheet.Rect, image.NewUniform(color.RGBA{250, 248, 240, 255}), image.Point{}, draw.Src)
	for i, text := range Sheet {
		size := 30.0
		if i == 0 {
			size = 38
		}
		face, err := opentype.NewFace(letters, &opentype.FaceOptions{Size: size, DPI: 72})
		if err != nil {
			return nil, err
		}
		pen := font.Drawer{Dst: sheet, Src: image.NewUniform(color.RGBA{40, 40, 60, 255}), Face: face, Dot: fixed.P(90, 110+72*i)}
		pen.DrawString(text)
	}
	line := image.Rect(80, 280, 900, 340) // Rotate the fourth line by 180 degrees.
	for y := line.Min.Y; y < (line.Min.Y+line.Max.Y)/2; y++ {
		for x := line.Min.X; x < line.Max.X; x++ {
			u, v := line.Min.X+line.Max.X-1-x, line.Min.Y+line.Max.Y-1-y
			here, there := sheet.RGBAAt(x, y), sheet.RGBAAt(u, v)
			sheet.SetRGBA(x, y, there)
			sheet.SetRGBA(u, v, here)
		}
	}
	return sheet, nil
}
