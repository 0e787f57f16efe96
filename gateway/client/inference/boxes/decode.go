package boxes

import (
	"errors"
	"fmt"
	"math"
)

// Decode returns the boxes of one image by descending score, in pixels of the network's input. It takes one tensor per
// output of the network.
func (d *Decoder) Decode(outputs []Tensor) ([]Box, error) {
	c, err := d.candidatesOf(outputs)
	if err == nil {
		if err := d.checkUnits(c); err != nil {
			return nil, err
		}
	}
	var all []Box
	for row := 0; row < c.count && err == nil; row++ {
		all, err = d.appendBoxes(all, c, row)
	}
	if _, unnamed := errors.AsType[unnamedClassError](err); unnamed {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("the outputs do not have the format %s: %w: check --box-format and --pixels", d.format.name, err)
	}
	if byScore(all); d.format.scoring == sigmoidLogits {
		all = all[:min(len(all), c.count)]
	}
	if d.options.IoU != nil {
		all = Suppress(all, *d.options.IoU)
	}
	return all, nil
}

// checkUnits refuses coordinates that evidently have the other unit, unless the user has chosen one.
func (d *Decoder) checkUnits(c candidates) error {
	const largestFraction = 2 // A box may extend beyond the image.
	var small, large int
	for row := range c.count {
		switch extent := max(c.boxes.at(row, 0), c.boxes.at(row, 1), c.boxes.at(row, 2), c.boxes.at(row, 3)); {
		case extent > largestFraction:
			large++
		case extent > 0:
			small++
		}
	}
	switch {
	case d.options.Units != "":
	case d.fractions && large > small:
		return fmt.Errorf("the format %s has coordinates from 0 to 1, but these look like pixels: set --box-units to pixels or fractions", d.format.name)
	case !d.fractions && large == 0 && small > 0:
		return fmt.Errorf("the format %s has coordinates in pixels, but these look like fractions: set --box-units to pixels or fractions", d.format.name)
	}
	return nil
}

// appendBoxes appends the detections of one candidate that reach the minimum score.
func (d *Decoder) appendBoxes(all []Box, c candidates, row int) (_ []Box, err error) {
	mayBePadded := d.format.arrangement == table || d.format.arrangement == lists
	add := func(class float32, score float64) {
		const rounding = 1e-3
		var b Box
		switch {
		case err != nil:
		case mayBePadded && (score == 0 || score == -1):
		case !(score >= -rounding && score <= 1+rounding):
			err = fmt.Errorf("the score %v is not between 0 and 1", float32(score))
		case class != float32(int32(class)):
			err = fmt.Errorf("the class %v is not a whole number", class)
		case float32(score) >= float32(d.options.MinScore):
			b, err = d.box(c.boxes, row, int(class), float32(score))
			all = append(all, b)
		}
	}
	switch s := c.scores; d.format.scoring {
	case bestClass:
		best := largest(s, row, s.columns)
		class, score := float32(best), s.at(row, best)
		if c.classes.columns > 0 {
			class = c.classes.at(row, 0)
		}
		if c.objectness.columns > 0 {
			score *= c.objectness.at(row, 0)
		}
		add(class, float64(score))
	case afterBackground:
		for class := 1; class < s.columns; class++ {
			add(float32(class), float64(s.at(row, class)))
		}
	case softmaxLogits:
		best, sum := largest(s, row, s.columns-1), 0.0
		for class := range s.columns {
			sum += math.Exp(float64(s.at(row, class) - s.at(row, best)))
		}
		add(float32(best), 1/sum)
	case sigmoidLogits:
		for class := range s.columns {
			add(float32(class), 1/(1+math.Exp(-float64(s.at(row, class)))))
		}
	}
	return all, err
}

// largest returns the first position of the maximum among the first n columns of a row.
func largest(m matrix, row, n int) (best int) {
	for column := 1; column < n; column++ {
		if m.at(row, column) > m.at(row, best) {
			best = column
		}
	}
	return best
}

// box returns a detection with its corners in pixels.
func (d *Decoder) box(m matrix, row, class int, score float32) (Box, error) {
	b := Box{float64(m.at(row, 0)), float64(m.at(row, 1)), float64(m.at(row, 2)), float64(m.at(row, 3)), class, score}
	switch d.format.coordinates {
	case centre:
		b.X1, b.Y1, b.X2, b.Y2 = b.X1-b.X2/2, b.Y1-b.Y2/2, b.X1+b.X2/2, b.Y1+b.Y2/2
	case cornersYX:
		b.X1, b.Y1, b.X2, b.Y2 = b.Y1, b.X1, b.Y2, b.X2
	}
	if d.fractions {
		width, height := float64(d.network.Size.X), float64(d.network.Size.Y)
		b.X1, b.Y1, b.X2, b.Y2 = b.X1*width, b.Y1*height, b.X2*width, b.Y2*height
	}
	switch names := len(d.options.Names); {
	case math.IsNaN(b.X1 + b.Y1 + b.X2 + b.Y2):
		return b, errors.New("a box has a coordinate that is not a number")
	case (b.X2 < b.X1 || b.Y2 < b.Y1) && d.options.Format == "":
		return b, errors.New("a box has a negative size")
	case class < 0:
		return b, fmt.Errorf("the class %d is negative", class)
	case names > 0 && class-d.firstNamed >= names:
		return b, unnamedClassError{class, names}
	}
	b.X1, b.Y1, b.X2, b.Y2 = min(b.X1, b.X2), min(b.Y1, b.Y2), max(b.X1, b.X2), max(b.Y1, b.Y2)
	return b, nil
}

type unnamedClassError struct{ class, names int }

func (e unnamedClassError) Error() string {
	return fmt.Sprintf("class %d has no name: give --classes a line for each class from 0, not only up to %d", e.class, e.names-1)
}
