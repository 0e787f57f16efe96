package written

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	thousands    = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}(?:[,.' \x{a0}\x{202f}]\d{3})+$`)
	decimalPoint = regexp.MustCompile(`^[+-]?\d+\.\d+$`)
	decimalComma = regexp.MustCompile(`^([+-]?\d+),(\d+)$`)
	leadingZeros = regexp.MustCompile(`^([+-]?)0[0_]*([0-9][0-9_]*)$`) // does not match the prefixes 0x, 0o and 0b
)

// Whole normalises an integer so that Go parses it as the writer intended: 0512 becomes 512 instead
// of being read as octal. It rejects thousands separators.
func Whole(text string) (string, error) {
	text = strings.TrimSpace(text)
	if plain, ok := Thousands(text); ok {
		return "", fmt.Errorf("%w: %s: thousands separators are not allowed; write %s", ErrText, text, plain)
	}
	return leadingZeros.ReplaceAllString(text, "$1$2"), nil
}

// Fraction checks and trims a number that may have a decimal point. It rejects thousands
// separators, decimal commas, and numbers like 5.000, which means five in some locales and five
// thousand in others.
func Fraction(text string) (string, error) {
	text = strings.TrimSpace(text)
	plain, ok := Thousands(text)
	switch whole, even := strings.CutSuffix(text, ".000"); {
	case ok && !decimalPoint.MatchString(text):
		return "", fmt.Errorf("%w: %s: thousands separators are not allowed; write %s", ErrText, text, plain)
	case ok && even:
		return "", fmt.Errorf("%w: %s is ambiguous; write %s or %s", ErrText, text, whole, plain)
	case decimalComma.MatchString(text):
		return "", fmt.Errorf("%w: %s: the decimal separator must be a point; write %s", ErrText, text, decimalComma.ReplaceAllString(text, "$1.$2"))
	}
	return text, nil
}

// Thousands reports whether text appears to have thousands separators, as in 100,000 or 1.000.000.
// If so, it returns the number without them.
func Thousands(text string) (plain string, ok bool) {
	if !thousands.MatchString(text) {
		return "", false
	}
	return strings.Map(func(r rune) rune {
		if r == '+' || r == '-' || r >= '0' && r <= '9' {
			return r
		}
		return -1
	}, text), true
}
