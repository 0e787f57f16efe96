package dataset

import "strings"

// readLetters loads the alphabet of a text recognition network. Such a network outputs a vector of
// class scores for each column of the image. Class 0 is the blank of connectionist temporal
// classification (CTC), which means "no letter". Some networks have one more class after the
// letters in the file, for the space character.
func (r *ResultWriter) readLetters(file string) error {
	if file == "" {
		return inputErrorf("--text requires --classes FILE, which lists the network's letters")
	}
	if r.Format == "npy" || r.top > 0 {
		return inputErrorf("--text requires the csv or json format and cannot be combined with --top")
	}
	letters, err := ReadNames(file)
	if err != nil {
		return err
	}
	dims := r.ports[0].Dims
	if len(r.ports) != 1 || len(dims) < 2 {
		return inputErrorf("--text requires a network that outputs a sequence of letter scores, but this one outputs %s", formatPorts(r.ports))
	}
	switch want := dims[len(dims)-1]; want - len(letters) {
	case 0:
	case 1:
		letters = append([]string{""}, letters...)
	case 2:
		letters = append(append([]string{""}, letters...), " ")
	default:
		return inputErrorf("--classes: %s has %d letters, but the network outputs %s", file, len(letters), formatPorts(r.ports))
	}
	r.letters, r.top = letters, 0
	return nil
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

func (r *ResultWriter) writeText(name string, numbers []float32) error {
	text, score := DecodeLine(numbers[:len(numbers)/2], numbers[len(numbers)/2:], r.letters)
	if r.Format == "json" {
		return r.writeJSON(map[string]any{"sample": name, "text": text, "score": jsonNumber(score)})
	}
	return r.table.Write([]string{name, text, formatNumber(score)})
}
