package dataset

import (
	"bytes"
	"encoding/binary"
	"errors"
	"image"
	"image/color"
	_ "image/jpeg" // registers the decoder
	_ "image/png"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/image/draw"

	"github.com/shardy-network/orchestrator/actors/network/plan"
)

// ImageOptions controls how images are converted to network input. The fields hold the values of
// the flags --pixels, --colors, --fit, --mean and --std of "shardy infer".
type ImageOptions struct {
	Pixels, Colors, Fit string
	Mean, Deviation     []float32
}

// maxPixels limits the size of an image, because a small file can declare huge dimensions.
const maxPixels = 200_000_000

// unsupportedFormats lists the magic prefixes of common image formats that this package does not
// decode.
var unsupportedFormats = []struct{ at, name string }{
	{"GIF8", "GIF"}, {"BM", "BMP"}, {"II*\x00", "TIFF"}, {"MM\x00*", "TIFF"}, {"RIFF", "WebP"}, {"%PDF", "PDF"}, {"<svg", "SVG"},
}

// imageFormat returns the name of the image format of data, or "" if data is not a recognised
// image.
func imageFormat(data []byte) string {
	switch {
	case bytes.HasPrefix(data, []byte("\x89PNG")):
		return "PNG"
	case bytes.HasPrefix(data, []byte("\xff\xd8")):
		return "JPEG"
	case len(data) > 12 && string(data[4:8]) == "ftyp":
		return "HEIC or AVIF"
	}
	for _, o := range unsupportedFormats {
		if bytes.HasPrefix(data, []byte(o.at)) {
			return o.name
		}
	}
	return ""
}

// An ImageTarget describes the image size, layout and value range that a network expects.
type ImageTarget struct {
	port                    plan.Port
	channels, height, width int
	channelsLast            bool // whether the colour channels are the last axis
	fit                     string
	low, span               float32 // black maps to low, and white to low+span
	mean, deviation         []float32
	channelOrder            []int // for each input channel, its index in RGB
}

func (r *Reader) newImageTarget() (*ImageTarget, error) {
	if len(r.Inputs) != 1 {
		return nil, inputErrorf("the network has %d inputs (%s), but images require a network with one input", len(r.Inputs), formatPorts(r.Inputs))
	}
	t := &ImageTarget{port: r.Inputs[0]}
	dims := t.port.Dims
	if len(dims) == 4 && dims[0] == 1 {
		dims = dims[1:]
	}
	ok := func(colors int) bool { return colors == 1 || colors == 3 }
	switch {
	case len(dims) == 3 && ok(dims[0]):
		t.channels, t.height, t.width = dims[0], dims[1], dims[2]
	case len(dims) == 3 && ok(dims[2]):
		t.height, t.width, t.channels, t.channelsLast = dims[0], dims[1], dims[2], true
	default:
		return nil, inputErrorf("input %s has shape %s, which is not an image: use a NumPy array or a CSV table", t.port.Name, FormatDims(t.port.Dims))
	}
	return t, t.configure(r.Metadata, &r.Images)
}

// configure sets the value range, channel order and fit from the options and the model's metadata.
func (t *ImageTarget) configure(metadata map[string]string, f *ImageOptions) error {
	lookup := func(key string) string { // keys and values are case-insensitive
		for k, v := range metadata {
			if strings.EqualFold(k, key) {
				return strings.ToLower(v)
			}
		}
		return ""
	}
	pixels, colors := f.Pixels, strings.ToLower(f.Colors)
	if pixels == "" {
		known := map[string]string{"normalized_0_1": "0..1", "normalized_1_1": "-1..1", "nominalrange_0_255": "0..255"}
		switch pixels = known[lookup("Image.NominalPixelRange")]; {
		case pixels == "" && t.port.Type.Whole():
			pixels = "0..255"
		case pixels == "" && f.Mean != nil:
			pixels = "0..1"
		case pixels == "":
			return inputErrorf("the model does not specify its range of pixel values: set --pixels to 0..1, -1..1, 0..255 or imagenet (for torchvision models)")
		}
	}
	if colors == "" && strings.HasPrefix(lookup("Image.BitmapPixelFormat"), "bgr") {
		colors = "bgr"
	}
	if colors != "" && colors != "rgb" && colors != "bgr" {
		return inputErrorf("--colors %s: want rgb or bgr", f.Colors)
	}
	if !slices.Contains([]string{"crop", "stretch", "pad"}, f.Fit) {
		return inputErrorf("--fit %s: want crop, stretch or pad", f.Fit)
	}
	t.low, t.span = 0, 1
	t.mean, t.deviation = slices.Repeat([]float32{0}, t.channels), slices.Repeat([]float32{1}, t.channels)
	switch pixels {
	case "0..1":
	case "-1..1":
		t.low, t.span = -1, 2
	case "0..255":
		t.span = 255
	case "imagenet": // the statistics of ImageNet, which torchvision models expect
		if f.Mean != nil || f.Deviation != nil || t.channels != 3 {
			return inputErrorf("--pixels imagenet requires three colour channels and cannot be combined with --mean or --std")
		}
		t.mean, t.deviation = []float32{0.485, 0.456, 0.406}, []float32{0.229, 0.224, 0.225}
	default:
		return inputErrorf("--pixels %s: want 0..1, -1..1, 0..255 or imagenet", pixels)
	}
	for _, o := range []struct {
		flag string
		from []float32
		to   []float32
	}{{"mean", f.Mean, t.mean}, {"std", f.Deviation, t.deviation}} {
		switch len(o.from) {
		case 0:
		case 1:
			copy(o.to, slices.Repeat(o.from, t.channels))
		case t.channels:
			copy(o.to, o.from)
		default:
			return inputErrorf("--%s has %d values, but the network has %d colour channels", o.flag, len(o.from), t.channels)
		}
	}
	if slices.Contains(t.deviation, 0) {
		return inputErrorf("--std must not be 0")
	}
	order := []int{0, 1, 2}
	if colors == "bgr" && t.channels == 3 {
		order = []int{2, 1, 0}
	}
	t.channelOrder, t.fit = order[:t.channels], f.Fit
	return nil
}

// Pixels returns the normalisation that the network applies to each colour channel of its input. It
// maps a pixel value from 0 to 255 to (low + pixel*span/255 - mean) / deviation.
func (t *ImageTarget) Pixels() *plan.Pixels {
	p := &plan.Pixels{Axis: len(t.port.Dims) - 3}
	if t.channelsLast {
		p.Axis = len(t.port.Dims) - 1
	}
	for c := range t.channels {
		p.By = append(p.By, t.span/255/t.deviation[c])
		p.Shift = append(p.Shift, (t.low-t.mean[c])/t.deviation[c])
	}
	return p
}

// ReadImages returns one sample per image file. names has the display name of each file.
func (r *Reader) ReadImages(files, names []string) (*Samples, error) {
	t, err := r.newImageTarget()
	if err != nil {
		return nil, err
	}
	for i, file := range files { // report a bad file before any computation starts
		if _, err := CheckImage(file, names[i]); err != nil {
			return nil, err
		}
	}
	return &Samples{Count: len(files), names: names, Images: t, Read: func(at, count int) (all []byte, err error) {
		for i := at; i < at+count && err == nil; i++ {
			var img image.Image
			var orient int
			if img, orient, err = OpenImage(files[i], names[i]); err == nil {
				all = append(all, t.encode(img, orient)...)
			}
		}
		return all, err
	}}, nil
}

// CheckImage checks the header of an image file and returns the image's size after its Exif
// orientation is applied. name is used in error messages.
func CheckImage(file, name string) (size image.Point, err error) {
	f, err := os.Open(file)
	if err != nil {
		return size, err
	}
	defer f.Close()
	head := make([]byte, 128<<10) // large enough to include the Exif data
	n, err := io.ReadFull(f, head)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		return size, err
	}
	switch kind := imageFormat(head[:n]); kind {
	case "":
		return size, inputErrorf("%s is not an image: want PNG or JPEG", name)
	case "PNG", "JPEG":
	default:
		return size, inputErrorf("%s has the unsupported format %s: save it as PNG or JPEG", name, kind)
	}
	config, _, err := image.DecodeConfig(io.MultiReader(bytes.NewReader(head[:n]), f))
	if err != nil {
		return size, inputErrorf("%s is corrupt: %w", name, err)
	}
	if config.Width < 1 || config.Height < 1 || config.Width > maxPixels/config.Height {
		return size, inputErrorf("%s has %d x %d pixels; the limit is %d million pixels", name, config.Width, config.Height, maxPixels/1_000_000)
	}
	if exifOrientation(head[:n]) >= 5 {
		return image.Pt(config.Height, config.Width), nil
	}
	return image.Pt(config.Width, config.Height), nil
}

// OpenImage decodes an image file and returns the image and its Exif orientation.
func OpenImage(file, name string) (img image.Image, orient int, err error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, 0, err
	}
	if img, _, err = image.Decode(bytes.NewReader(data)); err != nil {
		return nil, 0, inputErrorf("%s is corrupt: %w", name, err)
	}
	return img, exifOrientation(data), nil
}

// encode scales and rotates an image to the target size and returns its pixels in the network's
// layout and channel order.
func (t *ImageTarget) encode(img image.Image, orient int) []byte {
	width, height := t.width, t.height
	if orient >= 5 { // the stored image is rotated by 90 degrees
		width, height = height, width
	}
	from, to := img.Bounds(), image.Rect(0, 0, width, height)
	switch w, h := from.Dx(), from.Dy(); t.fit {
	case "crop": // keep the centre
		cut := image.Pt(min(w, max(h*width/height, 1)), min(h, max(w*height/width, 1)))
		from.Min = from.Min.Add(image.Pt((w-cut.X)/2, (h-cut.Y)/2))
		from.Max = from.Min.Add(cut)
	case "pad":
		size := image.Pt(min(width, max(w*height/h, 1)), min(height, max(h*width/w, 1)))
		to.Min = image.Pt((width-size.X)/2, (height-size.Y)/2)
		to.Max = to.Min.Add(size)
	}
	scaled := image.NewRGBA(image.Rect(0, 0, width, height))
	draw.Draw(scaled, scaled.Bounds(), image.NewUniform(color.Black), image.Point{}, draw.Src)
	draw.BiLinear.Scale(scaled, to, img, from, draw.Over, nil)
	pixels := make([]byte, t.port.Count())
	for y := range t.height {
		for x := range t.width {
			p := scaled.PixOffset(StoredPosition(orient, x, y, t.width, t.height))
			rgb := scaled.Pix[p : p+3]
			if t.channels == 1 {
				rgb = []byte{color.GrayModel.Convert(color.RGBA{rgb[0], rgb[1], rgb[2], 255}).(color.Gray).Y}
			}
			for c, from := range t.channelOrder {
				at := (c*t.height+y)*t.width + x
				if t.channelsLast {
					at = (y*t.width+x)*t.channels + c
				}
				pixels[at] = rgb[from]
			}
		}
	}
	return pixels
}

// StoredPosition maps the pixel (x, y) of an upright image of the given size to its position in the
// stored image, whose Exif orientation is orient.
func StoredPosition(orient, x, y, width, height int) (int, int) {
	switch orient {
	case 2:
		return width - 1 - x, y
	case 3:
		return width - 1 - x, height - 1 - y
	case 4:
		return x, height - 1 - y
	case 5:
		return y, x
	case 6:
		return y, width - 1 - x
	case 7:
		return height - 1 - y, width - 1 - x
	case 8:
		return height - 1 - y, x
	}
	return x, y
}

// exifOrientation returns the Exif orientation of a JPEG image, from 1 to 8. It returns 1 if the
// image has none.
func exifOrientation(data []byte) int {
	for at := 2; at+4 <= len(data) && data[0] == 0xff && data[at] == 0xff && data[at+1] != 0xda; {
		size := int(binary.BigEndian.Uint16(data[at+2:]))
		if size < 2 || size > len(data)-at-2 {
			return 1
		}
		part := data[at+4 : at+2+size]
		if data[at+1] != 0xe1 || !bytes.HasPrefix(part, []byte("Exif\x00\x00")) {
			at += 2 + size
			continue
		}
		part = part[6:]
		var order binary.ByteOrder = binary.LittleEndian
		if bytes.HasPrefix(part, []byte("MM")) {
			order = binary.BigEndian
		}
		if len(part) < 8 || uint64(order.Uint32(part[4:]))+2 > uint64(len(part)) {
			return 1
		}
		list := part[order.Uint32(part[4:]):]
		entries := list[2:]
		for i := range int(order.Uint16(list)) {
			if len(entries) < 12*i+12 {
				return 1
			}
			if e := entries[12*i:]; order.Uint16(e) == 0x112 {
				return min(max(int(order.Uint16(e[8:])), 1), 8)
			}
		}
		return 1
	}
	return 1
}
