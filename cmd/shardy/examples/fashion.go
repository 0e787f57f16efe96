package examples

import (
	_ "embed" // the network
	"fmt"
	"image"
	"strings"
)

// Fashion is the network of the [CNN] program in ONNX format. It has the same weights and produces
// the same scores. TestFashionNetworkMatchesItsWeights generates the file.
//
//go:embed data/fashion.onnx
var Fashion []byte

// Garments holds the names of the network's classes.
var Garments = []string{
	"t-shirt", "trousers", "pullover", "dress", "coat", "sandal", "shirt", "sneaker", "bag", "ankle boot",
}

// Photograph is an image from the data set.
type Photograph struct {
	*image.Gray
	Name string // Name consists of the image's number and the garment, as labelled by the people who made the data set.
}

// Photographs returns the images that CNN classifies, in order.
func Photographs() ([]Photograph, error) {
	set, err := fashion()
	if err != nil {
		return nil, err
	}
	all := make([]Photograph, ImageCount)
	for i := range all {
		img := &image.Gray{Pix: set.images[i*pixelsPerImage:][:pixelsPerImage], Stride: 28, Rect: image.Rect(0, 0, 28, 28)}
		all[i] = Photograph{img, fmt.Sprintf("%04d-%s", i+1, strings.ReplaceAll(Garments[set.labels[i]], " ", "-"))}
	}
	return all, nil
}
