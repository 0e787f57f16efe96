// Package flagvalue sets flags from numbers as people write them, and from the JSON values of a configuration file.
//
// This package is not offered to other programs, and may change in any release.
package flagvalue

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// numberValue wraps a numeric flag so that it parses numbers as people write them: leading zeros do
// not mean octal, a whole number may have an exponent, and ambiguous separators are rejected. Values
// from a configuration file are set through it too.
type numberValue struct{ pflag.Value }

func (n numberValue) Set(text string) (err error) {
	want := "a whole number, for example 100000 or 2e9"
	plain := text
	switch n.Type() {
	case "duration":
		if _, err := time.ParseDuration(text); err != nil {
			return fmt.Errorf("%q: want a duration with a unit, for example 500ms, 30s or 1h30m", text)
		}
	case "float32", "float64":
		plain, err = written.Fraction(text)
		want = "a number, for example 0.5"
	default:
		plain, err = PlainWhole(text)
	}
	if err != nil {
		return err
	}
	err = n.Value.Set(plain)
	if numError, ok := errors.AsType[*strconv.NumError](err); ok && numError.Err == strconv.ErrSyntax {
		return fmt.Errorf("%q: want %s", text, want)
	} else if ok && numError.Err == strconv.ErrRange {
		return fmt.Errorf("%q: %w", text, numError.Err)
	}
	return err
}

// scientific matches a number with an exponent. The exponent is short, so that the expansion is too.
var scientific = regexp.MustCompile(`^[+-]?\d+(\.\d+)?[eE][+-]?\d{1,2}$`)

// PlainWhole is like [written.Whole], but also expands a whole number such as 2e11 or 1.5e9 exactly.
func PlainWhole(text string) (string, error) {
	if text := strings.TrimSpace(text); scientific.MatchString(text) {
		if n, ok := new(big.Rat).SetString(text); ok && n.IsInt() {
			return n.Num().String(), nil
		}
	}
	return written.Whole(text)
}

// ReadNumber wraps one flag in [numberValue] if it is numeric.
func ReadNumber(f *pflag.Flag) {
	switch f.Value.Type() {
	case "int", "int8", "int16", "int32", "int64", "uint", "uint8", "uint16", "uint32", "uint64", "float32", "float64",
		"duration":
		if _, done := f.Value.(numberValue); !done {
			f.Value = numberValue{f.Value}
			if f.DefValue == "0s" {
				f.DefValue = "0" // pflag leaves a default of "0" out of the help, but not "0s" for a wrapped value.
			}
		}
	}
}
