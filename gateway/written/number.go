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
	leadingZeros = regexp.MustCompile(`^([+-]?)0[0_]*([0-9][0-9_]*)$`) // not those of 0x, 0o and 0b
)

// Whole brings a whole number to a form in which Go reads it as it is meant: 0512 is 512, not octal. Thousands that are set
// apart are refused.
func Whole(text string) (string, error) {
	text = strings.TrimSpace(text)
	if plain, ok := Thousands(text); ok {
		return "", fmt.Errorf("%w: %s: thousands are not set apart: write %s", ErrText, text, plain)
	}
	return leadingZeros.ReplaceAllString(text, "$1$2"), nil
}

// Fraction returns a number that may have a decimal point. It refuses 5.000: that is five to some, five thousand to others.
func Fraction(text string) (string, error) {
	text = strings.TrimSpace(text)
	plain, ok := Thousands(text)
	switch whole, even := strings.CutSuffix(text, ".000"); {
	case ok && !decimalPoint.MatchString(text):
		return "", fmt.Errorf("%w: %s: thousands are not set apart: write %s", ErrText, text, plain)
	case ok && even:
		return "", fmt.Errorf("%w: %s can be two numbers: write %s or %s", ErrText, text, whole, plain)
	case decimalComma.MatchString(text):
		return "", fmt.Errorf("%w: %s: the decimal sign is a point: write %s", ErrText, text, decimalComma.ReplaceAllString(text, "$1.$2"))
	}
	return text, nil
}

// Thousands finds a number whose thousands are set apart, or seem to be, as in 100,000 and 1.000.000, and returns it without
// what sets them apart.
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
