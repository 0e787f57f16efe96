package tasktable

import (
	"math"
	"regexp"
	"strconv"
)

// A cell is a value in the table of results.
type cell struct {
	text   string
	isJSON bool // The text is a JSON value other than a string.
	// guessed says that the cell's source has no types, so that isJSON only describes how the text looks.
	guessed bool
}

// untyped returns the cell for a text that is a number if it looks like one.
func untyped(text string) cell {
	return cell{text: text, isJSON: jsonNumber.MatchString(text), guessed: true}
}

var (
	jsonNumber    = regexp.MustCompile(`^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$`)
	missingNumber = regexp.MustCompile(`^\s*(?i:|n/?a|none|null|[-+]?(nan|inf|infinity))\s*$`)
)

// makesText reports whether a cell of an output shows that its column has names, some of which may look like numbers.
func (c cell) makesText() bool { return c.guessed && !c.isJSON && !missingNumber.MatchString(c.text) }

// A parameterType decides whether JSON Lines has the values of a parameter as numbers. It does so only if a reader can
// get every value back as it was typed, which it cannot for the sample 12E3, the version 1.10 or a seed of 64 bits.
type parameterType struct {
	text    bool
	whole   bool // some value is written like 1
	pointed bool // some value is written like 1.0, which many readers do not distinguish from that
}

func (p *parameterType) add(value string) {
	x, err := strconv.ParseFloat(value, 64)
	switch plain := strconv.FormatFloat(x, 'f', -1, 64); {
	case err != nil || !jsonNumber.MatchString(value):
		p.text = true
	case value == plain:
		p.whole = p.whole || x == math.Trunc(x)
	case value == plain+".0":
		p.pointed = true
	case value != strconv.FormatFloat(x, 'g', -1, 64):
		p.text = true
	}
}

func (p parameterType) isNumber() bool { return !p.text && !(p.whole && p.pointed) }

// parameterTypes returns the type of each parameter.
func (t Table) parameterTypes() ([]parameterType, error) {
	types := make([]parameterType, len(t.Tasks.Names))
	if t.Format != JSONLines || t.FirstRules {
		return types, nil
	}
	for task := range t.Tasks.Len {
		values, err := t.Tasks.Values(task)
		if err != nil {
			return nil, err
		}
		for i, value := range values {
			types[i].add(value)
		}
	}
	return types, nil
}
