package boxes

import "strings"

// A format is a meaning of a detector's outputs.
type format struct {
	name        string
	arrangement arrangement
	coordinates coordinates
	scoring     scoring
	fractions   bool // coordinates are fractions of the input's size instead of pixels
	overlaps    bool // the network reports an object several times, so that suppression is needed
	// first is the column of the first class score in a head, and the column of the first coordinate in a table.
	first int
	// score and class are the columns of these values in a table, and width is the number of its columns.
	score, class, width int
}

// An arrangement tells which outputs hold the coordinates, scores and classes.
type arrangement int

const (
	head  arrangement = iota // one output, with coordinates and a score per class for each candidate
	table                    // one output, with coordinates, a score and a class for each box
	pair                     // coordinates in one output, and a score per class in another
	lists                    // one output each for coordinates, scores and classes
)

type coordinates int

const (
	corners   coordinates = iota // x1, y1, x2, y2
	cornersYX                    // y1, x1, y2, x2
	centre                       // x and y of the centre, width, height
)

// A scoring tells how the scores of a candidate become detections.
type scoring int

const (
	bestClass       scoring = iota // the highest probability counts
	afterBackground                // every probability but the first counts
	softmaxLogits                  // the highest softmax counts, except the last, which means "no object"
	sigmoidLogits                  // every sigmoid counts, up to as many as there are candidates
)

var (
	yolov8      = &format{name: "yolov8", arrangement: head, coordinates: centre, overlaps: true, first: 4}
	yolov5      = &format{name: "yolov5", arrangement: head, coordinates: centre, overlaps: true, first: 5}
	rtdetrHead  = &format{name: "rtdetr-ultralytics", arrangement: head, coordinates: centre, fractions: true, first: 4}
	yolov10     = &format{name: "yolov10", arrangement: table, score: 4, class: 5, width: 6}
	yolov7      = &format{name: "yolov7-nms", arrangement: table, first: 1, class: 5, score: 6, width: 7}
	torchvision = &format{name: "torchvision", arrangement: lists}
	tensorflow  = &format{name: "tensorflow", arrangement: lists, coordinates: cornersYX, fractions: true}
	detr        = &format{name: "detr", arrangement: pair, coordinates: centre, scoring: softmaxLogits, fractions: true}
	rtdetr      = &format{name: "rtdetr", arrangement: pair, coordinates: centre, scoring: sigmoidLogits, fractions: true}
	ultraface   = &format{name: "ultraface", arrangement: pair, scoring: afterBackground, fractions: true, overlaps: true}
	yoloNAS     = &format{name: "yolo-nas", arrangement: pair, overlaps: true}

	formats = []*format{yolov8, yolov5, yolov10, yolov7, torchvision, tensorflow, detr, rtdetr, rtdetrHead, ultraface, yoloNAS}
)

// FormatNames lists the values of [Options.Format] for a message.
func FormatNames() string { return formatNames(formats) }

func formatNames(all []*format) string {
	var names []string
	for _, f := range all {
		names = append(names, f.name)
	}
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " or " + names[last]
}
