package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
)

var errNoResult = errors.New("no benchmark result")

// comparedNodes is the size of the cluster of -compare cluster.
const comparedNodes = 3

// features maps the values of -compare that name a server feature to functions that enable it.
var features = map[string]func(*config){
	"mesh":      func(c *config) { c.mesh = 1 },
	"allowance": func(c *config) { c.allowance = true },
	"cluster":   func(c *config) { c.nodes = comparedNodes },
}

// compareWith alternates runs without and with a feature (A B A B), so that both are exposed to the
// same machine conditions. It prints every result and the median ratios of the pairs.
func compareWith(ctx context.Context, cfg config, with func(*config), out io.Writer) error {
	var speed, cost []float64
	for range cfg.pairs {
		var pair [2]metrics
		for i := range pair {
			one := cfg
			if i == 1 {
				with(&one)
			}
			f, err := measure(ctx, one)
			if err == nil {
				err = f.print(out)
			}
			if err != nil {
				return err
			}
			pair[i] = f
		}
		speed = append(speed, ratio(pair[1].number("jobs_per_s"), pair[0].number("jobs_per_s")))
		cost = append(cost, ratio(pair[1].number("cpu_server_s_per_1k"), pair[0].number("cpu_server_s_per_1k")))
	}
	return metrics{
		"pairs": cfg.pairs, "mode": cfg.mode, "variant": cfg.label(),
		cfg.compare + "_to_none_jobs_per_s": round(median(speed), 3), cfg.compare + "_to_none_server_cpu": round(median(cost), 3),
		cfg.compare + "_to_none_jobs_per_cpu_s": round(ratio(1, median(cost)), 3),
	}.print(out)
}

// compare alternates runs of the baseline executable that -compare names with runs of this
// benchmark (A B A B), so that both are exposed to the same machine conditions. It prints every
// result and the median ratios of the pairs.
func compare(ctx context.Context, cfg config, out io.Writer) error {
	var all ratios
	for range cfg.pairs {
		bare, err := ceiling(ctx, cfg)
		if err != nil {
			return err
		}
		own, err := measure(ctx, cfg)
		if err != nil {
			return err
		}
		if err := errors.Join(bare.print(out), own.print(out)); err != nil {
			return err
		}
		all.add(bare, own)
	}
	return all.medians(cfg).print(out)
}

// ratios collects the throughput and CPU ratios of paired runs of this benchmark and the baseline
// executable that -compare names.
type ratios struct{ speed, cost []float64 }

func (r *ratios) add(bare, own metrics) {
	r.speed = append(r.speed, ratio(bare.number("jobs_per_s"), own.number("jobs_per_s")))
	r.cost = append(r.cost, relativeTo(own, bare, "cpu_server_s_per_1k"))
}

func (r *ratios) medians(cfg config) metrics {
	return metrics{
		"pairs": cfg.pairs, "mode": cfg.mode, "variant": cfg.label(),
		"ceiling_to_shardy_jobs_per_s": round(median(r.speed), 2), "shardy_to_ceiling_server_cpu": round(median(r.cost), 2),
	}
}

// number returns the named metric, or 0 if it is missing or not a float64.
func (f metrics) number(name string) float64 {
	v, _ := f[name].(float64)
	return v
}

func median(v []float64) float64 {
	v = slices.Sorted(slices.Values(v))
	if len(v) == 0 {
		return 0
	}
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}

// ceiling runs the baseline executable that -compare names, with the same load settings, and
// returns its result. The JSON output calls this baseline the "ceiling".
func ceiling(ctx context.Context, cfg config) (metrics, error) {
	cmd := exec.CommandContext(ctx, cfg.compare, "-mode", cfg.mode, "-window", strconv.Itoa(cfg.window),
		"-rate", strconv.FormatFloat(cfg.rate, 'f', -1, 64), "-warm", cfg.warm.String(), "-dur", cfg.dur.String(),
		"-commit", "group", "-coalesce", "-uniform="+strconv.FormatBool(cfg.uniform), "-data", cfg.data)
	cmd.Stderr = os.Stderr
	text, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("run %s: %w", cfg.compare, err)
	}
	for line := range bytes.Lines(text) {
		f := metrics{}
		if json.Unmarshal(line, &f) == nil && f["jobs_per_s"] != nil {
			return f, nil
		}
	}
	return nil, fmt.Errorf("%w from %s", errNoResult, cfg.compare)
}
