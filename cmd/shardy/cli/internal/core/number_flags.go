package core

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// number is a flag whose text is read as people mean it. A configuration sets it by the same way.
type numberValue struct{ pflag.Value }

func (n numberValue) Set(text string) (err error) {
	want := "a whole number, for example 100000"
	plain := text
	switch n.Type() {
	case "duration":
		if _, err := time.ParseDuration(text); err != nil {
			return fmt.Errorf("%q: want a time with its unit, for example 500ms, 30s or 1h30m", text)
		}
	case "float32", "float64":
		plain, err = written.Fraction(text)
		want = "a number, for example 0.5"
	default:
		plain, err = written.Whole(text)
	}
	if err != nil {
		return err
	}
	err = n.Value.Set(plain)
	if numError, ok := errors.AsType[*strconv.NumError](err); ok && numError.Err == strconv.ErrSyntax {
		return fmt.Errorf("%q: want %s", text, want)
	}
	return err
}

// ReadNumbers makes the number flags of a command, and of those below it, read numbers like that.
func ReadNumbers(c *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		switch f.Value.Type() {
		case "int", "int8", "int16", "int32", "int64", "uint", "uint8", "uint16", "uint32", "uint64", "float32", "float64", "duration":
			if _, done := f.Value.(numberValue); !done {
				f.Value = numberValue{f.Value}
				if f.DefValue == "0s" {
					f.DefValue = "0" // which the help leaves out
				}
			}
		}
	}
	c.Flags().VisitAll(wrap)
	c.PersistentFlags().VisitAll(wrap)
	for _, sub := range c.Commands() {
		ReadNumbers(sub)
	}
}
