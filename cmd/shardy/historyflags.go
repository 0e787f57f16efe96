package main

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// historyFlags are the flags of serve that drop history.
type historyFlags struct {
	keep    string
	discard bool
}

func (f *historyFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.keep, "keep-history", "",
		"drop the events of deleted and expired work when they are older than this `duration`, such as 90d; requires --backup-to or --discard-history")
	flags.BoolVar(&f.discard, "discard-history", false, "let --keep-history drop events that no backup has")
}

func (f *historyFlags) config() (c orchestrator.HistoryConfig, err error) {
	c.Discard = f.discard
	if f.keep == "" {
		return c, nil
	}
	c.Keep, err = written.Period(f.keep)
	if err != nil || c.Keep <= 0 {
		return c, cli.Usage(fmt.Errorf("--keep-history %.40q: want a period such as 90d or 12h", f.keep))
	}
	return c, nil
}
