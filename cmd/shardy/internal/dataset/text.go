package dataset

import "strings"

// readLetters is for networks that read lines of text. They give a row of classes for each column of the picture: the first class
// stands for no letter, and some have a blank behind the letters of their file.
func (r *ResultWriter) readLetters(file string) error {
	if file == "" {
		return inputErrorf("--text: name the file with the network's letters, --classes FILE")
	}
	if r.Format == "npy" || r.top > 0 {
		return inputErrorf("--text is for csv and json, without --top")
	}
	letters, err := ReadNames(file)
	if err != nil {
		return err
	}
	dims := r.ports[0].Dims
	if len(r.ports) != 1 || len(dims) < 2 {
		return inputErrorf("--text: the network does not give rows of letters, but %s", formatPorts(r.ports))
	}
	switch want := dims[len(dims)-1]; want - len(letters) {
	case 0:
	case 1:
		letters = append([]string{""}, letters...)
	case 2:
		letters = append(append([]string{""}, letters...), " ")
	default:
		return inputErrorf("--classes: %s has %d letters, the network gives %s", file, len(letters), formatPorts(r.ports))
	}
	r.letters, r.top = letters, 0
	return nil
}

// readLine puts the best classes of all columns together, without repetitions and without those that stand for no letter. The score is
// their mean.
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
