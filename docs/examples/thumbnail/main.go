// Thumbnail reads a PNG or JPEG image and writes it in the same format, at most 64 pixels wide and high.
package main

import (
	"image"
	"image/jpeg"
	"image/png"
	"log"
	"os"
)

const side = 64

func main() {
	log.SetFlags(0)
	original, format, err := image.Decode(os.Stdin)
	if err != nil {
		log.Fatalf("cannot decode the image: %v", err)
	}
	if small := shrink(original); format == "png" {
		err = png.Encode(os.Stdout, small)
	} else {
		err = jpeg.Encode(os.Stdout, small, nil)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// shrink keeps every n-th pixel in both directions.
func shrink(original image.Image) image.Image {
	b := original.Bounds()
	n := max((max(b.Dx(), b.Dy())+side-1)/side, 1)
	small := image.NewRGBA(image.Rect(0, 0, (b.Dx()+n-1)/n, (b.Dy()+n-1)/n))
	for y := range small.Rect.Dy() {
		for x := range small.Rect.Dx() {
			small.Set(x, y, original.At(b.Min.X+n*x, b.Min.Y+n*y))
		}
	}
	return small
}
