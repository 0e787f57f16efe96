// Package written reads what people write and keep: configurations, policies, lists of users, keys, checkpoints, numbers.
//
// It promises to read them as editors, Windows and spreadsheets save them (UTF-8 with or without a byte-order mark, UTF-16
// with one, any line ends), and to refuse what can be read in two ways, with the cause and, where there is one, the line.
// It knows nothing of what a file is about: whoever reads it checks the values.
package written

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrText refuses a file that is no text, or holds something else than the one text that it should.
var ErrText = errors.New("cannot be read")

// ErrTooLarge refuses a file above its limit.
var ErrTooLarge = errors.New("too large")

// File reads a file of at most limit bytes.
func File(name string, limit int64) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err == nil && int64(len(data)) > limit {
		return nil, fmt.Errorf("%s is %w: more than %d bytes", name, ErrTooLarge, limit)
	}
	return data, err
}

// Text returns a text in UTF-8 without a byte-order mark. It leaves line ends as they are.
func Text(data []byte) ([]byte, error) {
	wide := bytes.HasPrefix(data, []byte{0xff, 0xfe}) || bytes.HasPrefix(data, []byte{0xfe, 0xff})
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrText, err)
	case wide && bytes.ContainsRune(text, utf8.RuneError):
		return nil, fmt.Errorf("%w: it begins as UTF-16 and does not go on as such: save it as UTF-8", ErrText)
	}
	for rest := text; len(rest) > 0; {
		r, size := utf8.DecodeRune(rest)
		at := len(text) - len(rest)
		if r == utf8.RuneError && size == 1 {
			return nil, errorAt(text, at, "byte 0x%02x is not UTF-8 (a legacy code page?): save the file as UTF-8", rest[0])
		}
		if r == 0 {
			return nil, errorAt(text, at, "a zero byte: no text, or UTF-16 without a byte-order mark: save the file as UTF-8")
		}
		rest = rest[size:]
	}
	return text, nil
}

var trailing = regexp.MustCompile(`[ \t]+\n`)

// Signed brings a signed text back to the form that was signed, in which lines end in a line feed and the last one is not
// blank. It changes nothing else, and names what was changed where that can be seen; the rest is for the signature to find.
func Signed(data []byte) ([]byte, error) {
	text, err := Text(data)
	if err != nil {
		return nil, err
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	if at := bytes.IndexByte(text, '\r'); at >= 0 {
		return nil, errorAt(text, at, "a carriage return within a line: the line ends were changed")
	}
	text = append(bytes.TrimRight(text, " \t\n"), '\n')
	if blank := trailing.FindIndex(text); blank != nil {
		return nil, errorAt(text, blank[0], "the line ends in blanks, which were not signed: take them away")
	}
	return text, nil
}

// Line is the one line that a text holds, such as a key or a token; empty when it holds something else.
func Line(data []byte) string {
	text, err := Text(data)
	if line := strings.TrimSpace(string(text)); err == nil && !strings.ContainsAny(line, "\r\n") {
		return line
	}
	return ""
}

// Variable refuses the value of a variable that still has what its file was to set it apart with: a file for variables is
// read by programs that keep quotes and the line ends of Windows.
func Variable(value string) error {
	if strings.ContainsAny(value, "\r\n") {
		return fmt.Errorf("%w: %q has a line end in it: save the file that sets it with LF, not CR LF", ErrText, value)
	}
	if len(value) > 1 && (value[0] == '"' || value[0] == '\'') && value[len(value)-1] == value[0] {
		return fmt.Errorf("%w: the quotes are a part of %s: write it without", ErrText, value)
	}
	return nil
}

// Binary refuses data that a shell or an editor has saved as text.
func Binary(data []byte) error {
	for _, mark := range [][]byte{{0xef, 0xbb, 0xbf}, {0xff, 0xfe}, {0xfe, 0xff}} {
		if bytes.HasPrefix(data, mark) {
			return fmt.Errorf("%w: it begins with a byte-order mark: a shell or an editor has saved it as text, which destroys it", ErrText)
		}
	}
	return nil
}

// fault is a refusal with the place, counted from 1; columns are characters.
func errorAt(text []byte, at int, format string, args ...any) error {
	before := text[:min(at, len(text))]
	line := 1 + bytes.Count(before, []byte("\n"))
	column := 1 + utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
	return fmt.Errorf("%w: line %d, column %d: "+format, append([]any{ErrText, line, column}, args...)...)
}
