package core

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxShown bounds an answer that a terminal gets.
const maxTerminalOutput = 1 << 20

// shown collects an answer that goes to a terminal. It appears if a person can read it.
type TerminalWriter struct {
	app  *App
	text []byte // its beginning
	size uint64

	Suppressed bool // it was no text
}

func (s *TerminalWriter) Write(data []byte) (int, error) {
	s.size += uint64(len(data))
	if len(s.text)+len(data) <= maxTerminalOutput {
		s.text = append(s.text, data...)
	}
	return len(data), nil
}

func (s *TerminalWriter) finish(err error) error {
	if err != nil || s.size == 0 {
		return err
	}
	if s.size > uint64(len(s.text)) || !isText(s.text) {
		s.Suppressed = true
		s.app.LogLine("the output is " + FormatBytes(s.size) + " and nothing to read on a terminal: write it with -o FILE, or into a pipe")
		return nil
	}
	for line := range strings.Lines(string(s.text)) {
		cells := strings.Split(strings.TrimRight(line, "\r\n"), "\t")
		for i := range cells {
			cells[i] = OneLine(cells[i])
		}
		if err := WriteAll(s.app.Out, []byte(strings.Join(cells, "\t")+"\n")); err != nil {
			return err
		}
	}
	return nil
}

// readable says whether bytes are text: letters and signs in lines.
func isText(data []byte) bool {
	return utf8.Valid(data) && strings.IndexFunc(string(data), func(r rune) bool {
		return unicode.IsControl(r) && !strings.ContainsRune("\n\r\t", r) || r == utf8.RuneError
	}) < 0
}
