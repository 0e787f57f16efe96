// Package written parses input that people write or edit by hand: configurations, policies, user
// lists, keys, checkpoints and numbers.
//
// It accepts the encodings that editors, Windows tools and spreadsheets produce: UTF-8 with or
// without a byte-order mark, UTF-16 with one, and any line endings. It rejects ambiguous input with
// an error that gives the cause and, where possible, the line. It does not interpret the content,
// so callers must validate the values.
package written

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrText is wrapped by errors for input that is not text or does not have the expected form.
var ErrText = errors.New("cannot be read")

// Text converts data to UTF-8 without a byte-order mark. It does not change line endings.
func Text(data []byte) ([]byte, error) {
	wide := bytes.HasPrefix(data, []byte{0xff, 0xfe}) || bytes.HasPrefix(data, []byte{0xfe, 0xff})
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrText, err)
	case wide && bytes.ContainsRune(text, utf8.RuneError):
		return nil, fmt.Errorf("%w: it starts with a UTF-16 byte-order mark but is not valid UTF-16; save it as UTF-8", ErrText)
	}
	for rest := text; len(rest) > 0; {
		r, size := utf8.DecodeRune(rest)
		at := len(text) - len(rest)
		if r == utf8.RuneError && size == 1 {
			return nil, errorAt(text, at, "byte 0x%02x is not UTF-8 (a legacy code page?): save the file as UTF-8", rest[0])
		}
		if r == 0 {
			return nil, errorAt(text, at, "found a zero byte, so this is binary data or UTF-16 without a byte-order mark; save the file as UTF-8")
		}
		rest = rest[size:]
	}
	return text, nil
}

var trailing = regexp.MustCompile(`[ \t]+\n`)

// Signed restores a signed text to the form in which it was signed, where lines end in a line feed
// and the last line is not blank. It changes nothing else. It returns an error for modifications
// that it can recognise, and leaves all others to the signature check.
func Signed(data []byte) ([]byte, error) {
	text, err := Text(data)
	if err != nil {
		return nil, err
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	if at := bytes.IndexByte(text, '\r'); at >= 0 {
		return nil, errorAt(text, at, "found a carriage return inside a line; the line endings were changed after signing")
	}
	text = append(bytes.TrimRight(text, " \t\n"), '\n')
	if blank := trailing.FindIndex(text); blank != nil {
		return nil, errorAt(text, blank[0], "the line has trailing white space that was not signed; remove it")
	}
	return text, nil
}

// Line returns the content of a single-line text, such as a key or a token, without surrounding
// white space. It returns "" if data is not text or has several lines.
func Line(data []byte) string {
	text, err := Text(data)
	if line := strings.TrimSpace(string(text)); err == nil && !strings.ContainsAny(line, "\r\n") {
		return line
	}
	return ""
}

// Variable rejects the value of an environment variable that contains a line ending or is enclosed
// in quotes. Some programs that load variables from a file leave quotes and Windows line endings in
// the values.
func Variable(value string) error {
	if strings.ContainsAny(value, "\r\n") {
		return fmt.Errorf("%w: %q contains a line ending; save the file that sets it with LF, not CR LF", ErrText, value)
	}
	if len(value) > 1 && (value[0] == '"' || value[0] == '\'') && value[len(value)-1] == value[0] {
		return fmt.Errorf("%w: the value %s includes the quotes; remove them", ErrText, value)
	}
	return nil
}

// Binary rejects binary data that a shell or an editor has saved as text, which it detects by a
// byte-order mark.
func Binary(data []byte) error {
	for _, mark := range [][]byte{{0xef, 0xbb, 0xbf}, {0xff, 0xfe}, {0xfe, 0xff}} {
		if bytes.HasPrefix(data, mark) {
			return fmt.Errorf("%w: it starts with a byte-order mark, so a shell or an editor has corrupted it by saving it as text", ErrText)
		}
	}
	return nil
}

// errorAt returns an ErrText error with the line and column of offset at. Both count from 1, and
// columns count characters.
func errorAt(text []byte, at int, format string, args ...any) error {
	before := text[:min(at, len(text))]
	line := 1 + bytes.Count(before, []byte("\n"))
	column := 1 + utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
	return fmt.Errorf("%w: line %d, column %d: "+format, append([]any{ErrText, line, column}, args...)...)
}
