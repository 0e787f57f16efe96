package modelconfig

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"image"
	"math"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/client/inference/raster"
)

// Image says how a model's images are prepared. A zero field makes no choice.
type Image struct {
	Source string // for messages

	Pixels, Colors  string    // as the flags of these names
	Mean, Deviation []float32 // one value, or those for red, green and blue

	Fit    raster.Fit
	Filter raster.Filter
	Size   image.Point // of the network's input
	Scaled image.Point // see [raster.Canvas]

	Warnings []string
}

// processor is the content of preprocessor_config.json. Older files lack the settings that have their usual value.
type processor struct {
	Type      string  `json:"image_processor_type"`
	OldType   string  `json:"feature_extractor_type"`
	Resize    bool    `json:"do_resize"`
	Size      extent  `json:"size"`
	MaxSize   uint16  `json:"max_size"`
	Resample  int     `json:"resample"`
	Crop      *bool   `json:"do_center_crop"`
	CropSize  extent  `json:"crop_size"`
	CropShare float64 `json:"crop_pct"`
	Pad       bool    `json:"do_pad"`
	Rescale   *bool   `json:"do_rescale"`
	Factor    float32 `json:"rescale_factor"`
	Normalize *bool   `json:"do_normalize"`
	Mean      numbers `json:"image_mean"`
	Deviation numbers `json:"image_std"`
	Flip      bool    `json:"do_flip_channel_order"`
	OldFlip   bool    `json:"do_flip_channels"`
	Square    *bool   `json:"default_to_square"`
}

// harmlessSettings do not change the pixels of an image.
var harmlessSettings = strings.Fields(`processor_class _processor_class _valid_processor_keys auto_map do_convert_rgb
	data_format input_data_format device return_tensors disable_grouping format do_convert_annotations do_reduce_labels
	reduce_labels ignore_index num_labels transformers_version`)

// An extent is a size in one of the forms that transformers accepts.
type extent struct {
	Height, Width uint16
	Shortest      uint16 `json:"shortest_edge"`
	Longest       uint16 `json:"longest_edge"`
	side          uint16 // a bare number, whose meaning depends on the processor
}

func (e *extent) UnmarshalJSON(data []byte) error {
	var pair []uint16
	if json.Unmarshal(data, &pair) == nil && len(pair) == 2 {
		*e = extent{Height: pair[0], Width: pair[1]}
		return nil
	}
	if data[0] != '{' {
		return json.Unmarshal(data, &e.side)
	}
	type fields extent
	return json.Unmarshal(data, (*fields)(e))
}

// point returns the extent with a single side taken as a square. It is zero if a side is unknown.
func (e extent) point() image.Point {
	if e.Width > 0 && e.Height > 0 {
		return image.Pt(int(e.Width), int(e.Height))
	}
	side := int(cmp.Or(e.Shortest, e.side))
	return image.Pt(side, side)
}

// numbers is a list, or one number.
type numbers []float32

func (n *numbers) UnmarshalJSON(data []byte) error {
	if data[0] != '[' && string(data) != "null" {
		data = fmt.Appendf(nil, "[%s]", data)
	}
	return json.Unmarshal(data, (*[]float32)(n))
}

// pillowFilters has the filters by their numbers in Pillow.
var pillowFilters = map[int]raster.Filter{1: raster.Lanczos, 2: raster.Bilinear, 3: raster.Bicubic}

// imageSettings returns the settings of the image processor, and their file. Since version 5, transformers saves those
// of a model for several kinds of input, such as CLIP, within processor_config.json, and prefers that file.
func (f Files) imageSettings() (s settings, path string, err error) {
	for _, dir := range f.Dirs {
		one := Files{Dirs: []string{dir}, Read: f.Read}
		var composite struct {
			Image settings `json:"image_processor"`
		}
		path, err = one.decode("processor_config.json", &composite)
		if err != nil || composite.Image != nil {
			return composite.Image, path, err
		}
		path, err = one.decode("preprocessor_config.json", &s)
		if err != nil || path != "" {
			break
		}
	}
	return s, path, err
}

// Image reads the configuration of the image processor. The result is zero if there is none.
func (f Files) Image() (m Image, err error) {
	var s settings
	s, m.Source, err = f.imageSettings()
	if m.Source == "" {
		return m, err
	}
	p := processor{Resize: true, Resample: 2, Factor: 1.0 / 255}
	err = s.take(&p)
	if err == nil {
		err = m.setValues(p)
	}
	if err != nil {
		return Image{}, fmt.Errorf("%s: %w", m.Source, err)
	}
	unapplied := m.setGeometry(p)
	filter, known := pillowFilters[p.Resample]
	m.Filter = filter
	if !known {
		unapplied = append(unapplied, "resample")
	}
	m.Warnings = warnUnapplied(m.Warnings, m.Source, append(unapplied, s.rest(harmlessSettings)...))
	return m, nil
}

// is reports whether the processor belongs to one of the families, which are given in lower case.
func (p processor) is(families ...string) bool {
	name := strings.ToLower(cmp.Or(p.Type, p.OldType))
	return slices.ContainsFunc(families, func(family string) bool { return strings.Contains(name, family) })
}

func (m *Image) setValues(p processor) error {
	if p.Flip || p.OldFlip {
		m.Colors = "bgr"
	}
	if !*cmp.Or(p.Rescale, new(true)) {
		p.Factor = 1
	}
	// Unless the file says otherwise, nearly every processor normalises, with a mean of its own.
	normalizes := *cmp.Or(p.Normalize, new(!p.is("mobilevit", "swin2sr", "glpn")))
	switch {
	case p.Factor <= 0:
		return errors.New("rescale_factor must be positive")
	case !normalizes:
	case len(p.Mean) == 0 || len(p.Deviation) == 0:
		m.Warnings = append(m.Warnings, m.Source+" does not give the pixel values, as it lacks image_mean or image_std")
		return nil
	case slices.Contains(p.Deviation, 0):
		return errors.New("image_std must not be 0")
	default:
		m.Mean = p.Mean
		m.Deviation = p.Deviation
	}
	if math.Abs(float64(float64(p.Factor)*255)-1) < 1e-6 {
		m.Pixels = "0..1"
		return nil
	}
	m.Pixels = "0..255"
	if m.Deviation == nil && p.Factor != 1 {
		m.Deviation = []float32{1}
	}
	for _, values := range [][]float32{m.Mean, m.Deviation} {
		for i := range values {
			values[i] /= p.Factor
		}
	}
	return nil
}

// setGeometry sets the fit and the sizes, and returns the settings that they cannot express.
func (m *Image) setGeometry(p processor) (unapplied []string) {
	var none image.Point
	size := p.Size.point()
	crops := *cmp.Or(p.Crop, new(p.CropSize != extent{}))
	square := *cmp.Or(p.Square, new(!crops && p.MaxSize == 0 || p.is("deit", "beit", "flava", "efficientnet")))
	keepsRatio := p.Size.Shortest > 0 || p.Size.side > 0 && !square
	if p.Pad && !p.is("detr", "yolos") { // These pad only to the largest image in a batch.
		unapplied = append(unapplied, "do_pad")
	}
	if p.is("levit") && !p.is("mobilevit") {
		p.CropShare = 224.0 / 256
	}
	const convNextStretchesFrom = 384
	m.Fit = raster.Stretch
	switch {
	case !p.Resize || size == none:
		m.Fit = ""
		return append(unapplied, "a size that depends on the image")
	case p.is("convnext") && size.X >= convNextStretchesFrom:
		m.Size = size
	case p.is("convnext") || p.CropShare != 0:
		share := cmp.Or(p.CropShare, 224.0/256)
		if share < 0.1 || share > 1 {
			return append(unapplied, "crop_pct")
		}
		m.Fit = raster.Crop
		m.Size = cmp.Or(p.CropSize.point(), size)
		m.Scaled = image.Pt(int(float64(size.X)/share), int(float64(size.Y)/share))
	case crops && p.CropSize.point() == none:
		return append(unapplied, "do_center_crop without crop_size")
	case crops:
		m.Size = p.CropSize.point()
		m.Scaled = size
		if keepsRatio {
			m.Fit = raster.Crop
		}
	case keepsRatio:
		return append(unapplied, "a size that depends on the image")
	default:
		m.Size = size
	}
	if p.Size.Longest > 0 {
		unapplied = append(unapplied, "longest_edge")
	}
	return unapplied
}
