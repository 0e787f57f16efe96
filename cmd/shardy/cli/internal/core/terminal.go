package core

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxTerminalOutput is the size, in bytes, of the largest output that is printed to a terminal.
const maxTerminalOutput = 1 << 20

// A terminalWriter buffers output that is destined for a terminal. When the output is finished, it
// is printed only if it is text of at most [maxTerminalOutput] bytes.
type terminalWriter struct {
	app  *App
	text []byte // buffered output, at most maxTerminalOutput bytes
	size uint64
}

func (s *terminalWriter) Write(data []byte) (int, error) {
	s.size += uint64(len(data))
	if len(s.text)+len(data) <= maxTerminalOutput {
		s.text = append(s.text, data...)
	}
	return len(data), nil
}

func (s *terminalWriter) Show() (suppressed bool, err error) {
	if s.size > uint64(len(s.text)) || !isText(s.text) {
		s.app.LogLine("the output (" + FormatBytes(s.size) + ") is binary or too large for a terminal: use -o FILE, or redirect stdout")
		return true, nil
	}
	for line := range strings.Lines(string(s.text)) {
		cells := strings.Split(strings.TrimRight(line, "\r\n"), "\t")
		for i := range cells {
			cells[i] = OneLine(cells[i])
		}
		if err := WriteAll(s.app.Out, []byte(strings.Join(cells, "\t")+"\n")); err != nil {
			return false, err
		}
	}
	return false, nil
}

// isText reports whether data is valid UTF-8 without control characters other than tabs and line
// endings.
func isText(data []byte) bool {
	return utf8.Valid(data) && strings.IndexFunc(string(data), func(r rune) bool {
		return unicode.IsControl(r) && !strings.ContainsRune("\n\r\t", r) || r == utf8.RuneError
	}) < 0
}
