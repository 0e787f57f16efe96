package dataset

import (
	"errors"
	"io"
)

// A Line is a line of a text file, without its line break.
type Line struct {
	Number int // from 1
	Text   string
	Broken error // why Text cannot be used; the following lines can still be read
}

// ScanLines calls f with every line of the named file, or of stdin for "-". It accepts the encodings of a [Corpus].
func ScanLines(name string, stdin io.Reader, f func(Line) error) (err error) {
	file, err := openInput(name, stdin)
	if err != nil {
		return err
	}
	c := &Corpus{original: file}
	defer func() { err = errors.Join(err, c.Close()) }()
	head, err := c.decode()
	if err != nil {
		return err
	}
	if err := c.checkLineEnds(head); err != nil {
		return err
	}
	for next := c.readLines(c.start); ; {
		r, err := next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := f(Line{Number: r.line, Text: r.texts[0], Broken: r.broken}); err != nil {
			return err
		}
	}
}
