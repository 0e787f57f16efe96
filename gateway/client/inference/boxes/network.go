package boxes

import (
	"fmt"
	"image"
	"slices"
	"strings"
)

// A Network has the facts about a detector from which its format is recognised.
type Network struct {
	Size       image.Point // of the input image
	Outputs    []Output
	Deformable bool // the network samples its features with GridSample, as RT-DETR does
}

// An Output describes an output of a detector.
type Output struct {
	Name     string
	Dims     []int // 0 for an axis whose size is not known; nil if the rank is not known
	Integer  bool
	Operator string // the operator that computes the values, disregarding those that only rearrange them
}

// shape returns the sizes of the last two axes. It returns false unless all others have one element.
func (o Output) shape() (rows, columns int, ok bool) {
	n := len(o.Dims)
	if n < 2 || slices.ContainsFunc(o.Dims[:n-2], func(d int) bool { return d > 1 }) {
		return 0, 0, false
	}
	return o.Dims[n-2], o.Dims[n-1], true
}

func (o Output) named(parts ...string) bool {
	return slices.ContainsFunc(parts, func(p string) bool { return strings.Contains(strings.ToLower(o.Name), p) })
}

func (n Network) describeOutputs() string {
	var all []string
	for _, o := range n.Outputs {
		dims := slices.Repeat([]string{"?"}, max(len(o.Dims), 1))
		for i, d := range o.Dims {
			if d > 0 {
				dims[i] = fmt.Sprint(d)
			}
		}
		all = append(all, o.Name+" ["+strings.Join(dims, "x")+"]")
	}
	return strings.Join(all, ", ")
}

// roles has the index of the output that holds each kind of value, or none.
type roles struct{ boxes, scores, classes, count int }

const none = -1

// find returns the first output that is the only one to pass one of the tests, or none.
func (n Network) find(tests ...func(i int, o Output) bool) int {
	for _, test := range tests {
		var found []int
		for i, o := range n.Outputs {
			if test(i, o) {
				found = append(found, i)
			}
		}
		if len(found) == 1 {
			return found[0]
		}
	}
	return none
}

// hasOneResult reports whether the first output is the only one, apart from the undecoded grids that some exports of
// YOLOv5 and YOLOv7 add.
func (n Network) hasOneResult() bool {
	return !slices.ContainsFunc(n.Outputs[1:], func(o Output) bool { return len(o.Dims) != 5 })
}

// rolesIn returns the roles that the outputs have in a format, or false if they do not fit it.
func (n Network) rolesIn(f *format) (roles, bool) {
	r := roles{none, none, none, none}
	if f.arrangement == head || f.arrangement == table {
		r.boxes = 0
		rows, columns, ok := n.Outputs[0].shape()
		switch {
		case f.arrangement == table:
			ok = n.Outputs[0].Dims == nil || ok && (columns == f.width || columns == 0)
		case f == yolov8:
			ok = ok && rows > f.first && columns > 0
		default:
			ok = ok && columns > f.first && rows > 0 && (rows > 1 || len(n.Outputs[0].Dims) > 2) // not a classifier
		}
		return r, ok && n.hasOneResult()
	}
	hasCorners := func(_ int, o Output) bool {
		_, columns, ok := o.shape()
		return ok && (columns == 4 || columns == 0)
	}
	r.boxes = n.find(hasCorners, func(i int, o Output) bool {
		return (hasCorners(i, o) || o.Dims == nil) && o.named("box") && !o.named("raw")
	})
	switch {
	case r.boxes == none:
		return r, false
	case f.arrangement == pair:
		r.scores = n.findClassScores(r.boxes)
		return r, r.scores != none
	}
	r = n.findLists(r.boxes)
	return r, r.scores != none && r.classes != none && r.scores != r.classes
}

// findClassScores returns the output that has a score per class for each box.
func (n Network) findClassScores(boxes int) int {
	candidates, _, _ := n.Outputs[boxes].shape()
	fits := func(i int, o Output) bool {
		rows, columns, ok := o.shape()
		return i != boxes && ok && rows == candidates && columns > 0 && len(o.Dims) == len(n.Outputs[boxes].Dims)
	}
	return n.find(fits, func(i int, o Output) bool { return fits(i, o) && o.named("logit", "score") })
}

// findLists returns the roles of outputs that have one value for each box. Types count before names, because the names
// that are given to an exporter are often in the wrong order.
func (n Network) findLists(boxes int) roles {
	r := roles{boxes: boxes, count: n.find(func(_ int, o Output) bool { return strings.HasPrefix(o.Name, "num") })}
	rank := len(n.Outputs[boxes].Dims)
	isList := func(i int, o Output) bool {
		return i != boxes && i != r.count && (o.Dims == nil || rank == 0 || len(o.Dims) == rank-1 || len(o.Dims) == rank && o.Dims[rank-1] == 1)
	}
	r.classes = n.find(
		func(i int, o Output) bool { return isList(i, o) && o.Integer },
		func(i int, o Output) bool { return isList(i, o) && o.named("label", "class") },
	)
	r.scores = n.find(
		func(i int, o Output) bool { return isList(i, o) && !o.Integer && i != r.classes },
		func(i int, o Output) bool { return isList(i, o) && o.named("score", "conf") },
	)
	return r
}
