package main

import (
	"errors"
	"fmt"
	"io"
	"text/tabwriter"
)

// With -stragglers, the fleet has this many workers that compute or collude. The stalled ones are
// added, and are then one in ten.
const (
	fleetWorkers   = 90
	stalledWorkers = 10
)

// A timing is the colluders' strategy against the rule for stragglers.
type timing string

const (
	// ordinary colluders take as long as honest workers, and lie when they hold all replicas.
	ordinary timing = "ordinary"
	// instant colluders lie at once, so that the honest replica looks slow and may be replaced.
	instant timing = "instant"
	// stalls describes colluders who hold their tasks to get spares opened, and lie as soon as two of
	// them have the same job.
	stalls timing = "stalling"
)

// A workload is one pipeline stage.
type workload struct {
	name       string
	chunks     int
	heavyEvery int // one in this many chunks is heavy; 0 if none is
}

// A short stage consists mostly of its end, where the rule applies.
var workloads = []workload{{"one minute", 2700, 0}, {"short", 100, 0}, {"uneven", 100, 50}}

// A scene holds the conditions of one row.
type scene struct {
	workload
	share   float64
	timing  timing
	stalled int
	bypass  bool // the rule for stragglers is on
}

// A stragglerRow is the result of one scene, over as many runs as -jobs allows.
type stragglerRow struct {
	Workload  string  `json:"workload"`
	Share     float64 `json:"share"`
	Timing    timing  `json:"timing"`
	Stalled   int     `json:"stalled"`
	Rule      bool    `json:"rule"`
	Wrong     float64 `json:"wrong_per_million"`
	Seconds   float64 `json:"seconds_per_run"`
	Spares    float64 `json:"spares_per_thousand"`
	TakeBacks float64 `json:"take_backs_per_thousand"`
	Unpaid    float64 `json:"honest_unpaid_per_thousand"`
}

func (s scene) run(jobs int, seed uint64) (stragglerRow, error) {
	var sum fleetStats
	for ; sum.jobs < int64(jobs); sum.runs++ {
		one, err := newFleet(s, seed<<32+uint64(sum.runs)).run()
		if err != nil {
			return stragglerRow{}, fmt.Errorf("%s workload with %s colluders: %w", s.name, s.timing, err)
		}
		sum.jobs, sum.wrong, sum.us = sum.jobs+one.jobs, sum.wrong+one.wrong, sum.us+one.us
		sum.spares, sum.takeBacks, sum.unpaid = sum.spares+one.spares, sum.takeBacks+one.takeBacks, sum.unpaid+one.unpaid
	}
	perThousand := func(n int64) float64 { return 1000 * float64(n) / float64(sum.jobs) }
	return stragglerRow{
		Workload: s.name, Share: s.share, Timing: s.timing, Stalled: s.stalled, Rule: s.bypass,
		Wrong: 1000 * perThousand(sum.wrong), Seconds: float64(sum.us) / 1e6 / float64(sum.runs),
		Spares: perThousand(sum.spares), TakeBacks: perThousand(sum.takeBacks), Unpaid: perThousand(sum.unpaid),
	}, nil
}

// scenes returns every combination for the given shares of colluders. The long workload measures
// only the duration, so it runs without colluders.
func scenes(shares []float64) []scene {
	var all []scene
	for i, w := range workloads {
		for _, share := range shares {
			timings := []timing{ordinary, instant, stalls}
			if share == 0 {
				timings = []timing{"-"}
			} else if i == 0 {
				continue
			}
			for _, t := range timings {
				for _, stalled := range []int{0, stalledWorkers} {
					all = append(all, scene{w, share, t, stalled, false}, scene{w, share, t, stalled, true})
				}
			}
		}
	}
	return all
}

// runStragglers compares fleets with and without the rule for stragglers, and prints the rows.
func runStragglers(c config, out io.Writer) error {
	all := scenes(c.shares)
	rows, errs := make([]stragglerRow, len(all)), make([]error, len(all))
	inParallel(len(all), c.parallel, func(i int) { rows[i], errs[i] = all[i].run(c.jobs, c.seed) })
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if c.json {
		return printJSON(out, rows)
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	_, _ = fmt.Fprintln(t, "workload\tcolluders\ttiming\tstalled\trule\twrong in 10^6\tseconds\tspares in 1,000\ttaken back\thonest unpaid\t")
	for _, r := range rows {
		rule := "off"
		if r.Rule {
			rule = "on"
		}
		_, _ = fmt.Fprintf(t, "%s\t%.0f %%\t%s\t%d\t%s\t%.0f\t%.1f\t%.1f\t%.1f\t%.1f\t\n",
			r.Workload, 100*r.Share, r.Timing, r.Stalled, rule, r.Wrong, r.Seconds, r.Spares, r.TakeBacks, r.Unpaid)
	}
	return t.Flush()
}
