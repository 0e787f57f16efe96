package workcmd

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
)

const (
	fuelPerNanosecond = longchunk.FuelPerSecond / 1_000_000_000
	maxTimeLimit      = time.Duration(math.MaxInt64 / fuelPerNanosecond)
)

// AddTimeLimitFlag adds --time-limit, which sets the flag --fuel of the same set.
func AddTimeLimitFlag(flags *pflag.FlagSet) {
	fuel := flags.Lookup("fuel")
	limit := &timeLimit{flags: flags, used: new(bool)}
	fuel.Value = &fuelValue{Value: fuel.Value, limit: limit}
	flags.Var(limit, "time-limit", "set --fuel as a `duration` such as 90s, 10m or 2h, at 1e10 a second; slow workers take longer")
}

var errTwoLimits = errors.New("--fuel and --time-limit set the same limit: omit one of them")

type timeLimit struct {
	flags *pflag.FlagSet
	text  string
	used  *bool // becomes true when the flag is set
}

func (t *timeLimit) String() string { return t.text }
func (t *timeLimit) Type() string   { return "string" }

func (t *timeLimit) Set(text string) error {
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 || d > maxTimeLimit {
		return errors.New("want a positive duration with a unit no larger than hours, such as 90s, 1h30m or 72h")
	}
	if t.text == "" && t.flags.Changed("fuel") {
		return errTwoLimits
	}
	t.text = ""
	err = t.flags.Set("fuel", fmt.Sprint(d.Nanoseconds()*fuelPerNanosecond))
	t.text = text
	*t.used = true
	return err
}

// fuelValue refuses --fuel after --time-limit.
type fuelValue struct {
	pflag.Value
	limit *timeLimit
}

func (f *fuelValue) Set(text string) error {
	if f.limit.text != "" {
		return errTwoLimits
	}
	return f.Value.Set(text)
}
