package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
)

// tableRate is the number of jobs per second at which the table measures latency.
const tableRate = 1000

// row is one metric of the comparison table, usually a ratio to the baseline executable's result,
// with its target value.
type row struct {
	name string
	of   func(t *tableRound) float64
	goal string
}

// tableRound holds one result for each kind of run that the comparison table needs: the closed loop
// for the baseline and for Shardy without and with result signatures, and the open loop for both
// programs.
type tableRound struct{ baseline, plain, attested, baselineOpen, open metrics }

var rows = []row{
	{"server CPU per job, relative to the baseline", func(t *tableRound) float64 { return relativeTo(t.plain, t.baseline, "cpu_server_s_per_1k") }, "<= 6"},
	{"the same, with attestation", func(t *tableRound) float64 { return relativeTo(t.attested, t.baseline, "cpu_server_s_per_1k") }, ""},
	{"verified jobs/s, relative to the baseline", func(t *tableRound) float64 { return relativeTo(t.plain, t.baseline, "jobs_per_s") }, ">= 0.25"},
	{"the same, with attestation", func(t *tableRound) float64 { return relativeTo(t.attested, t.baseline, "jobs_per_s") }, ">= 0.18"},
	{"p50 at 1,000 jobs/s, relative to the baseline", func(t *tableRound) float64 { return relativeTo(t.open, t.baselineOpen, "p50_ms") }, "<= 2.5"},
	{"p99 at 1,000 jobs/s, relative to the baseline", func(t *tableRound) float64 { return relativeTo(t.open, t.baselineOpen, "p99_ms") }, "<= 4"},
	{"bytes written to disk per job, relative to the payload", func(t *tableRound) float64 { return t.plain.number("written_bytes_per_job") / payloadSize }, "<= 6"},
}

func relativeTo(own, bare metrics, name string) float64 {
	return ratio(own.number(name), bare.number(name))
}

// table alternates runs of the baseline executable and of this benchmark under each load that rows
// needs, and prints each result to out as JSON. It then prints a table with the median and the
// range of each metric to text.
func table(ctx context.Context, cfg config, out, text io.Writer) error {
	var saturated ratios
	values := make([][]float64, len(rows))
	for range cfg.pairs {
		t, err := runTableRound(ctx, cfg, out)
		if err != nil {
			return err
		}
		if cfg.attest {
			saturated.add(t.baseline, t.attested)
		} else {
			saturated.add(t.baseline, t.plain)
		}
		for i, r := range rows {
			values[i] = append(values[i], r.of(&t))
		}
	}
	again, sat := cfg, cfg
	again.mode, sat.mode = "restart", "sat"
	restart, err := measure(ctx, again)
	if err == nil {
		err = errors.Join(restart.print(out), saturated.medians(sat).print(out))
	}
	if err != nil {
		return err
	}
	w := tabwriter.NewWriter(text, 0, 0, 2, ' ', 0)
	_, err = fmt.Fprintln(w, "\nfigure\tmeasured\tgoal")
	for i, r := range rows {
		_, e := fmt.Fprintf(w, "%s\t%.3g (%.3g-%.3g)\t%s\n", r.name, median(values[i]), slices.Min(values[i]), slices.Max(values[i]), r.goal)
		err = errors.Join(err, e)
	}
	_, e := fmt.Fprintf(w, "restart with %d open jobs, peak memory in MB\t%.0f\t<= 300\n", cfg.open, restart.number("peak_server_mib")*(1<<20)/1e6)
	return errors.Join(err, e, w.Flush())
}

func runTableRound(ctx context.Context, cfg config, out io.Writer) (t tableRound, err error) {
	sat, open := cfg, cfg
	sat.mode, sat.attest = "sat", false
	open.mode, open.attest, open.rate = "open", false, tableRate
	attested := sat
	attested.attest = true
	for _, run := range []struct {
		into    *metrics
		cfg     config
		measure func(context.Context, config) (metrics, error)
	}{
		{&t.baseline, sat, ceiling},
		{&t.plain, sat, measure},
		{&t.attested, attested, measure},
		{&t.baselineOpen, open, ceiling},
		{&t.open, open, measure},
	} {
		f, err := run.measure(ctx, run.cfg)
		if err == nil {
			err = f.print(out)
		}
		if err != nil {
			return t, err
		}
		*run.into = f
	}
	return t, nil
}
