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
	plain := text
	switch n.Type() {
	case "duration":
		if _, err := time.ParseDuration(text); err != nil {
			return fmt.Errorf("%q: want a duration with a unit, for example 500ms, 30s or 1h30m", text)
		}
	case "float32", "float64":
		plain, err = written.Fraction(text)
	default:
		plain, err = PlainWhole(text)
	}
	if err != nil {
		return err
	}
	if err := n.Value.Set(plain); err != nil {
		return n.explain(text, plain, err)
	}
	return nil
}

// explain says why a flag has refused a number, because pflag's own error does not tell a wrong form from a wrong size.
func (n numberValue) explain(text, plain string, err error) error {
	kind := strings.TrimRight(n.Type(), "0123456789")
	bits, _ := strconv.Atoi(strings.TrimPrefix(n.Type(), kind)) // The size of int and uint is 0.
	want := "a whole number, for example 100000 or 2e9"
	var cause error
	switch kind {
	case "int":
		_, cause = strconv.ParseInt(plain, 0, bits)
	case "uint":
		_, cause = strconv.ParseUint(plain, 0, bits)
	case "float":
		_, cause = strconv.ParseFloat(plain, bits)
		want = "a number, for example 0.5"
	}
	switch {
	case errors.Is(cause, strconv.ErrSyntax):
		return fmt.Errorf("%q: want %s", text, want)
	case errors.Is(cause, strconv.ErrRange):
		return fmt.Errorf("%q: %w", text, strconv.ErrRange)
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
