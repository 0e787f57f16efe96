package boxes

import (
	"fmt"
	"slices"
)

// cocoLogits is the number of logits of a DETR for COCO: 91 categories and "no object".
const cocoLogits = 92

// choose returns the named format, or recognises one if name is empty. names is the number of class names, or 0.
func (n Network) choose(name string, names int) (*format, error) {
	fitting := slices.DeleteFunc(slices.Clone(formats), func(f *format) bool {
		_, ok := n.rolesIn(f)
		return !ok
	})
	hasName := func(f *format) bool { return f.name == name }
	switch {
	case name != "" && !slices.ContainsFunc(formats, hasName):
		return nil, fmt.Errorf("--box-format %s: want %s", name, FormatNames())
	case len(fitting) == 0:
		return nil, fmt.Errorf("--boxes: the outputs %s fit no supported format: omit --boxes to write them as they are", n.describeOutputs())
	case name == "":
		if f := n.recognise(fitting, names); slices.Contains(fitting, f) {
			return f, nil
		}
		return nil, fmt.Errorf("--boxes: the meaning of the outputs %s is ambiguous: set --box-format to %s", n.describeOutputs(), formatNames(fitting))
	}
	if i := slices.IndexFunc(fitting, hasName); i >= 0 {
		return fitting[i], nil
	}
	return nil, fmt.Errorf("--box-format %s does not fit the outputs %s: want %s", name, n.describeOutputs(), formatNames(fitting))
}

// recognise returns the format that the network evidently has, or nil.
func (n Network) recognise(fitting []*format, names int) *format {
	switch {
	case n.hasOneResult():
		return n.recogniseSingle(names)
	case slices.Contains(fitting, torchvision):
		if r, _ := n.rolesIn(torchvision); n.Outputs[r.boxes].named("detection_boxes") {
			return tensorflow
		}
		return torchvision
	}
	r, _ := n.rolesIn(detr)
	scores := n.Outputs[r.scores]
	_, classes, _ := scores.shape()
	switch logits := scores.named("logits") && scores.Operator != "Softmax" && scores.Operator != "Sigmoid"; {
	case logits && n.Deformable: // Every DETR with deformable attention is trained with the focal loss.
		return rtdetr
	case logits && (classes == names+1 && names > 0 || classes == cocoLogits && names != classes):
		return detr
	case scores.Operator == "Softmax" && !scores.named("logits") && !n.Outputs[r.boxes].named("pred_boxes"):
		return ultraface
	}
	return nil
}

func (n Network) recogniseSingle(names int) *format {
	const mostDetections = 1000 // exporters keep 100 or 300
	out := n.Outputs[0]
	rows, columns, _ := out.shape()
	switch {
	case len(out.Dims) > 3:
	case n.Deformable:
		if names > 0 && columns == 4+names && columns != yolov10.width {
			return rtdetrHead
		}
	case rows == 0 || len(out.Dims) == 2 && (columns == yolov10.width || columns == yolov7.width):
		if columns == yolov7.width {
			return yolov7
		}
		if columns == yolov10.width {
			return yolov10
		}
	case n.hasCells(columns, 1) && rows < columns || names > 0 && rows == 4+names && columns > rows+1:
		return yolov8
	case n.hasCells(rows, 3) && !n.hasCells(rows, 1) && (columns != yolov10.width || names == 1 || rows > mostDetections):
		return yolov5
	case columns == yolov10.width && rows <= mostDetections:
		return yolov10 // Decode verifies this: the last column of a head does not hold whole numbers.
	case n.hasCells(rows, 1): // YOLOX has the shape of YOLOv6, but its coordinates are relative to the cells.
	case names > 0 && columns == 5+names:
		return yolov5
	}
	return nil
}

// hasCells reports whether count is the number of anchors in the grids of a YOLO head, whose strides are consecutive
// powers of two.
func (n Network) hasCells(count, anchorsPerCell int) bool {
	for first := 4; first <= 32; first *= 2 {
		anchors := 0
		for stride := first; stride <= 64; stride *= 2 {
			anchors += anchorsPerCell * ((n.Size.X + stride - 1) / stride) * ((n.Size.Y + stride - 1) / stride)
			if anchors == count {
				return true
			}
		}
	}
	return false
}
