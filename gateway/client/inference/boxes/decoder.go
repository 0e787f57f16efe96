package boxes

import (
	"cmp"
	"fmt"
	"image"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// The thresholds that YOLO detectors are usually run with.
const (
	DefaultMinScore = 0.25
	DefaultIoU      = 0.45
)

// Options has the values of the flags that configure a [Decoder].
type Options struct {
	Format   string // if empty, it is recognised
	Units    string // "pixels" or "fractions"; if empty, the format decides
	MinScore float64
	IoU      *float64 // if nil, only the formats that need it are suppressed, with DefaultIoU
	Names    []string // the class names; may be nil
}

// A Decoder finds the boxes in the outputs of one network. It is safe for concurrent use.
type Decoder struct {
	network Network
	options Options
	format  *format
	roles   roles
	// firstNamed is the class of the first name. It is 1 if the names leave out a background class.
	firstNamed int
	fractions  bool
	reduced    bool // see Reduced
}

// NewDecoder returns a decoder for a network. Its errors name the flag that would resolve them.
func NewDecoder(n Network, o Options) (d *Decoder, err error) {
	switch {
	case !(o.MinScore >= 0 && o.MinScore <= 1):
		return nil, fmt.Errorf("--min-score %v: want 0 to 1", o.MinScore)
	case o.IoU != nil && !(*o.IoU >= 0 && *o.IoU <= 1):
		return nil, fmt.Errorf("--iou %v: want 0 to 1", *o.IoU)
	case o.Units != "" && o.Units != "pixels" && o.Units != "fractions":
		return nil, fmt.Errorf("--box-units %s: want pixels or fractions", o.Units)
	}
	d = &Decoder{network: n, options: o}
	if d.format, err = n.choose(o.Format, len(o.Names)); err != nil {
		return nil, err
	}
	d.roles, _ = n.rolesIn(d.format)
	d.fractions = o.Units == "fractions" || o.Units == "" && d.format.fractions
	if o.IoU == nil && d.format.overlaps {
		d.options.IoU = new(float64(DefaultIoU))
	}
	switch names, scores := len(o.Names), d.scoresPerCandidate(); {
	case names == 0 || scores == 0 || names == scores:
	case names == scores-1 && d.format.scoring == softmaxLogits:
	case names == scores-1 && d.format.scoring == afterBackground:
		d.firstNamed = 1
	default:
		return nil, fmt.Errorf("there are %s, but the outputs %s have %s per box in the format %s: check --classes and --box-format",
			phrase.Count(names, "class name"), n.describeOutputs(), phrase.Count(scores, "score"), d.format.name)
	}
	return d, nil
}

// scoresPerCandidate returns the number of class scores, or 0 if the network has already chosen the classes.
func (d *Decoder) scoresPerCandidate() int {
	rows, columns, _ := d.network.Outputs[max(d.roles.scores, 0)].shape()
	switch {
	case d.format == yolov8:
		return rows - d.format.first
	case d.format.arrangement == head:
		return columns - d.format.first
	case d.format.arrangement == pair:
		return columns
	}
	return 0
}

// String describes the format and the thresholds, and names the outputs that are not used.
func (d *Decoder) String() string {
	text := fmt.Sprintf("format %s, scores from %v", d.format.name, d.options.MinScore)
	if d.options.IoU != nil {
		text += fmt.Sprintf(", suppression above an IoU of %v", *d.options.IoU)
	}
	var unused []string
	for i, o := range d.network.Outputs {
		if r := d.roles; i != r.boxes && i != r.scores && i != r.classes && i != r.count {
			unused = append(unused, o.Name)
		}
	}
	if unused != nil {
		text += "; unused outputs: " + strings.Join(unused, ", ")
	}
	return text
}

// Size returns the size of the network's input image.
func (d *Decoder) Size() image.Point { return d.network.Size }

// ClassName returns the name of the class of a decoded box, or its number if it has no name.
func (d *Decoder) ClassName(class int) (name string) {
	if d.options.Names != nil {
		name = d.options.Names[class-d.firstNamed]
	}
	return cmp.Or(name, strconv.Itoa(class))
}

// A Reduction describes how the outputs of a network can be shortened without changing its boxes. Only the first
// output is needed. Along Axis, its first Keep elements stay, and the others are replaced by two: their maximum, and
// its position among them.
type Reduction struct{ Axis, Keep int }

// Reduced returns a decoder for the reduced output, or nil if the output cannot be made smaller.
func (d *Decoder) Reduced() (*Decoder, Reduction) {
	if d.format.arrangement != head || d.scoresPerCandidate() <= 2 {
		return nil, Reduction{}
	}
	reduced, axis := *d, len(d.network.Outputs[0].Dims)-1
	if reduced.reduced = true; d.format == yolov8 {
		axis--
	}
	return &reduced, Reduction{axis, d.format.first}
}
