package core

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/redact"
)

// Printed text passes through OneLine, because worker names, failure details, labels, reasons and
// server errors are untrusted. Commands must therefore print with the methods of App instead of
// writing to App.Out or App.Err. TestCommandsDoNotWriteToStreamsDirectly in package cli enforces
// this. The progress displays, which print only numbers, are an exception.

// OneLine makes untrusted text safe to print as one line of a terminal. It replaces control
// characters, invisible characters and bidirectional overrides with JSON escapes, so JSON text
// keeps its meaning.
func OneLine(s string) string {
	if strings.IndexFunc(s, needsEscape) < 0 { // Invalid UTF-8 decodes as U+FFFD, for which needsEscape is true.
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

// needsEscape reports whether a terminal would not display r as a visible character of its own.
func needsEscape(r rune) bool {
	if r < utf8.RuneSelf {
		return r < ' ' || r == 0x7f
	}
	return r == utf8.RuneError || !strconv.IsGraphic(r) || r == '\u2800' || // blank Braille pattern
		unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector)
}

// PrintLine prints one formatted line to stdout.
func (a *App) PrintLine(format string, args ...any) error {
	_, err := fmt.Fprintln(a.Out, OneLine(fmt.Sprintf(format, args...)))
	return err
}

// PrintBlankLine prints an empty line to stdout.
func (a *App) PrintBlankLine() { fmt.Fprintln(a.Out) }

// PrintLines prints each argument as one line to stdout.
func (a *App) PrintLines(lines ...string) error {
	for _, l := range lines {
		if err := a.PrintLine("%s", l); err != nil {
			return err
		}
	}
	return nil
}

// PrintDocument prints indented, multi-line JSON to stdout.
func (a *App) PrintDocument(text []byte) error {
	return a.PrintLines(strings.Split(string(text), "\n")...)
}

// Logf prints a status message to stderr. It prints nothing with --json, so it must not be used for
// data.
func (a *App) Logf(format string, args ...any) {
	if !a.JSON {
		a.LogLine(fmt.Sprintf(format, args...))
	}
}

// LogLine prints one line to stderr, with secrets redacted. It is safe for concurrent use.
func (a *App) LogLine(text string) {
	a.logMu.Lock()
	defer a.logMu.Unlock()
	a.writeLine(text)
}

// writeLine is LogLine for a caller that holds a.logMu.
func (a *App) writeLine(text string) {
	a.waits.loggedAt = time.Now()
	fmt.Fprintln(a.Err, OneLine(redact.Text(text)))
}

// eraseProgress erases a progress line from the terminal. Its next update draws it again.
func (a *App) eraseProgress() {
	if IsTerminal(a.Err) {
		fmt.Fprint(a.Err, "\r\x1b[K")
	}
}
