package core

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/redact"
)

// Everything that goes to people goes through OneLine, whoever wrote it: names of workers, details of failures, labels, reasons
// and the errors of servers come from strangers. That is why no command prints to app.out or app.err itself: line, say, table,
// facts, document and report do (a test holds this).

// OneLine shows a text as one line that means what it looks like: what would move the cursor, colour or break the line, turn
// the direction of writing around, or not be seen at all, is written as JSON escapes it. JSON stays the same JSON.
func OneLine(s string) string {
	if strings.IndexFunc(s, needsEscape) < 0 { // also true for U+FFFD, which bytes that are no text are read as
		return s
	}
	var b strings.Builder
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\r':
			b.WriteString(`\r`)
		case r == '\t':
			b.WriteString(`\t`)
		case r > 0xffff && needsEscape(r):
			high, low := utf16.EncodeRune(r)
			fmt.Fprintf(&b, `\u%04x\u%04x`, high, low)
		case r != utf8.RuneError && needsEscape(r):
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteString(s[:size])
		}
		s = s[size:]
	}
	return b.String()
}

// unseen are the characters that a terminal does not show as themselves.
func needsEscape(r rune) bool {
	if r < utf8.RuneSelf {
		return r < ' ' || r == 0x7f
	}
	return r == utf8.RuneError || !strconv.IsGraphic(r) || r == '\u2800' || // an empty pattern of Braille
		unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector)
}

// line prints one line of an answer.
func (a *App) PrintLine(format string, args ...any) error {
	_, err := fmt.Fprintln(a.Out, OneLine(fmt.Sprintf(format, args...)))
	return err
}

// gap prints an empty line between the parts of an answer.
func (a *App) PrintBlankLine() { fmt.Fprintln(a.Out) }

// lines prints an answer of several lines.
func (a *App) PrintLines(lines ...string) error {
	for _, l := range lines {
		if err := a.PrintLine("%s", l); err != nil {
			return err
		}
	}
	return nil
}

// document prints JSON that is laid out over several lines.
func (a *App) PrintDocument(text []byte) error {
	return a.PrintLines(strings.Split(string(text), "\n")...)
}

// say prints news for people: never data.
func (a *App) Logf(format string, args ...any) {
	if !a.JSON {
		a.LogLine(fmt.Sprintf(format, args...))
	}
}

// tell prints a line to stderr.
func (a *App) LogLine(text string) { fmt.Fprintln(a.Err, OneLine(redact.Text(text))) }
