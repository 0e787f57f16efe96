package safetext

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file writes file names and other arbitrary text so that they survive in a printed command or in a format
// that requires UTF-8.

var (
	plainWord        = regexp.MustCompile(`^[\w./=+,:@-]+$`)
	plainWindowsWord = regexp.MustCompile(`^[\w./=+,:@\\~-]+$`)
)

// QuoteShell returns text as one word for the shells of this system.
func QuoteShell(text string) string {
	switch {
	case plainWord.MatchString(text), runtime.GOOS == "windows" && plainWindowsWord.MatchString(text):
		return text
	case runtime.GOOS == "windows": // cmd.exe knows no single quotes.
		return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
	case Escape(text, isUnprintable) != text: // Such characters cannot be copied from a terminal.
		return "$'" + Escape(text, func(r rune) bool { return isUnprintable(r) || r == '\'' || r == '\\' }) + "'"
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

func isUnprintable(r rune) bool { return !unicode.IsPrint(r) }

// UTF8 writes each byte that is not valid UTF-8 as \xNN.
func UTF8(text string) string { return Escape(text, func(rune) bool { return false }) }

// Escape is like [UTF8], but also escapes the bytes of the characters for which special returns true.
func Escape(text string, special func(rune) bool) string {
	var b strings.Builder
	for text != "" {
		r, n := utf8.DecodeRuneInString(text)
		if special(r) || r == utf8.RuneError && n == 1 {
			for _, c := range []byte(text[:n]) {
				fmt.Fprintf(&b, `\x%02x`, c)
			}
		} else {
			b.WriteString(text[:n])
		}
		text = text[n:]
	}
	return b.String()
}
