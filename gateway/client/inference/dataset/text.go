package dataset

import (
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/projections/tasktable"
)

// lineLayout is the layout that has the text which a network has recognised, and its score. The
// outputs are the best class of each column of the image, and the score of that class.
type lineLayout struct {
	letters []string // of each class
}

// newLineLayout loads the alphabet of a text recognition network. Such a network outputs a vector of
// class scores for each column of the image. Class 0 is the blank of connectionist temporal
// classification (CTC), which means "no letter". Some networks have one more class after the
// letters in the file, for the space character.
func newLineLayout(ports []plan.Port, o ResultOptions) (layout, error) {
	file := o.ClassesFile
	if file == "" {
		return nil, inputErrorf("--text requires --classes FILE, which lists the network's letters")
	}
	if o.Top > 0 {
		return nil, inputErrorf("--text cannot be combined with --top")
	}
	letters, err := ReadNames(file)
	if err != nil {
		return nil, err
	}
	dims := ports[0].Dims
	if len(ports) != 1 || len(dims) < 2 {
		return nil, inputErrorf("--text requires a network that outputs a sequence of letter scores, but this one outputs %s", formatPorts(ports))
	}
	switch want := dims[len(dims)-1]; want - len(letters) {
	case 0:
	case 1:
		letters = append([]string{""}, letters...)
	case 2:
		letters = append(append([]string{""}, letters...), " ")
	default:
		return nil, inputErrorf("--classes: %s has %d letters, but the network outputs %s", file, len(letters), formatPorts(ports))
	}
	return lineLayout{letters}, nil
}

// DecodeLine performs greedy CTC decoding. Given the best class of each column and its score, it
// collapses repeated classes and drops blanks. The returned score is the mean score of the
// remaining letters.
func DecodeLine(classes, scores []float32, letters []string) (line string, score float32) {
	var text strings.Builder
	last, sum, count := 0, float64(0), 0
	for i, c := range classes {
		best := int(c)
		if best != last && best != 0 {
			text.WriteString(letters[best])
			sum += float64(scores[i])
			count++
		}
		last = best
	}
	return text.String(), float32(sum / float64(max(count, 1)))
}

func (l lineLayout) decode(outputs []Tensor) (text string, score float32, err error) {
	classes := outputs[0].Floats()
	for _, c := range classes {
		if !(c >= 0 && c < float32(len(l.letters))) {
			return "", 0, fmt.Errorf("a result has class %v, but the network has %d classes", c, len(l.letters))
		}
	}
	text, score = DecodeLine(classes, outputs[1].Floats(), l.letters)
	return text, score, nil
}

func (lineLayout) columns() []string { return []string{"text", "score"} }

func (l lineLayout) rows(_ int, outputs []Tensor) ([][]string, error) {
	text, score, err := l.decode(outputs)
	return [][]string{{tasktable.TextCell(text), formatNumber(score)}}, err
}

func (l lineLayout) fields(_ int, outputs []Tensor) (map[string]any, error) {
	text, score, err := l.decode(outputs)
	return map[string]any{"text": text, "score": jsonNumber(score)}, err
}
