package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/cmd/internal/collusion"
)

// A runSetup holds the conditions of one row of -runs.
type runSetup struct {
	chunks, workers int
	task            time.Duration
	redundancy      int
	bound           uint32 // the requested wrong chunks per million, or 0
	referees        int

	strategy collusion.Strategy
	share    float64
	credits  int
	speed    float64
}

// runFlags are the flags that apply only with -runs.
var runFlags = []string{"task", "redundancy", "referees", "credits", "speed"}

func (s *runSetup) flags(f *flag.FlagSet) {
	f.DurationVar(&s.task, "task", time.Second, "mean time in which an honest worker or the referee computes a chunk (with -runs)")
	f.IntVar(&s.redundancy, "redundancy", 2, "number of replicas; 1 requires -max-wrong-per-million (with -runs)")
	f.IntVar(&s.referees, "referees", 0, "number of trusted cores that replace the referee's default CPU budget (with -runs)")
	f.IntVar(&s.credits, "credits", 512, "number of tasks that each attacker asks for; honest workers ask for 2 (with -runs)")
	f.Float64Var(&s.speed, "speed", 1, "speed of the attackers' right answers, as a multiple of their benchmark; lies take 1 ms (with -runs)")
}

func (s *runSetup) validate() error {
	switch {
	case s.chunks > pipeline.MaxChunks:
		return fmt.Errorf("%w: -jobs: want at most %d with -runs", errFlag, pipeline.MaxChunks)
	case s.task < time.Millisecond || s.task > 10*time.Second:
		return fmt.Errorf("%w: -task: want 1ms to 10s", errFlag)
	case s.redundancy < 1 || s.redundancy > 3 || s.redundancy == 1 && s.bound == 0:
		return fmt.Errorf("%w: -redundancy: want 2 or 3, or 1 with -max-wrong-per-million", errFlag)
	case s.referees < 0 || s.referees > 64:
		return fmt.Errorf("%w: -referees: want 0 to 64", errFlag)
	case s.credits < 1 || s.credits > 2048:
		return fmt.Errorf("%w: -credits: want 1 to 2,048", errFlag)
	case !(s.speed >= 0.1 && s.speed <= 1000):
		return fmt.Errorf("%w: -speed: want 0.1 to 1,000", errFlag)
	}
	return nil
}

// combine returns a setup for each share and each of the comma-separated attacks.
func (s runSetup) combine(shares []float64, attacks string) (all []runSetup, err error) {
	if shares[0] == 0 {
		all = append(all, s)
		shares = shares[1:]
	}
	for name := range strings.SplitSeq(cmp.Or(attacks, collusion.Names()), ",") {
		s.strategy, err = collusion.Find(strings.TrimSpace(name))
		if err != nil {
			return nil, fmt.Errorf("%w: -attacks: %w", errFlag, err)
		}
		for _, share := range shares {
			s.share = share
			all = append(all, s)
		}
	}
	return all, s.validate()
}

// A runRow summarises the runs of one setup.
type runRow struct {
	Attack string  `json:"attack"`
	Share  float64 `json:"share"`
	Held   float64 `json:"held_share"` // of the jobs of all runs, those in which the attackers had every replica

	// These fields count runs.
	Completed   int `json:"completed"`
	Failed      int `json:"failed"`
	Quarantined int `json:"all_quarantined"` // The run was waiting, because no worker was left.
	WithWrong   int `json:"with_wrong_chunks"`
	Refuted     int `json:"worse_than_stated"`
	VotesAlone  int `json:"votes_alone"`

	// These fields are means over the completed runs.
	Wrong        float64 `json:"wrong_chunks"`
	Sampled      float64 `json:"sampled_chunks"`
	Stated       float64 `json:"stated_per_million"`
	Computations float64 `json:"computations_per_chunk"` // including the referee's
	Referee      float64 `json:"referee_per_chunk"`
	Seconds      float64 `json:"seconds"`
	Added        float64 `json:"added_seconds"` // the part of Seconds after every chunk had an outcome
}

func (s runSetup) run(seed uint64, seeds int) (runRow, error) {
	row := runRow{Attack: cmp.Or(s.strategy.Name, "-"), Share: s.share}
	expected, err := s.expectedBound(seed + uint64(seeds))
	if err != nil {
		return row, err
	}
	for i := range uint64(seeds) {
		r, err := simulateRun(s, expected, seed+i)
		if err != nil {
			return row, fmt.Errorf("attack %q with -share %v -seed %d: %w", row.Attack, s.share, seed+i, err)
		}
		row.Held += float64(r.held) / float64(r.jobs) / float64(seeds)
		row.add(r)
	}
	for _, sum := range []*float64{&row.Wrong, &row.Sampled, &row.Stated, &row.Computations, &row.Referee, &row.Seconds, &row.Added} {
		*sum /= float64(max(row.Completed, 1))
	}
	return row, nil
}

// expectedBound returns the bound at which attackers aim. Unless one is requested, they take it from a run without lies.
func (s runSetup) expectedBound(seed uint64) (uint32, error) {
	if s.bound > 0 || s.strategy.Aim == collusion.Unlimited {
		return s.bound, nil
	}
	s.strategy = collusion.Strategy{}
	r, err := simulateRun(s, 0, seed)
	return r.report.GetMaxWrongPerMillion(), err
}

func (row *runRow) add(r runResult) {
	switch r.phase {
	case pipeline.Running:
		row.Quarantined++
		return
	case pipeline.Failed:
		row.Failed++
		return
	}
	row.Completed++
	row.WithWrong += min(r.wrong, 1)
	if collusion.Refutes(r.report, r.wrong) {
		row.Refuted++
	}
	if r.report.Sampled == 0 {
		row.VotesAlone++
	}
	row.Wrong += float64(r.wrong)
	row.Sampled += float64(r.report.Sampled)
	row.Stated += float64(r.report.MaxWrongPerMillion)
	row.Computations += float64(r.workerRuns+r.refereeRuns) / float64(r.report.Chunks)
	row.Referee += float64(r.refereeRuns) / float64(r.report.Chunks)
	row.Seconds += float64(r.us) / 1e6
	row.Added += float64(r.us-r.settledUs) / 1e6
}

// runPipelines simulates whole runs, and prints a row for each setup.
func runPipelines(c config, out io.Writer) error {
	rows := make([]runRow, len(c.runs))
	errs := make([]error, len(c.runs))
	inParallel(len(rows), c.parallel, func(i int) { rows[i], errs[i] = c.runs[i].run(c.seed, c.seeds) })
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if c.json {
		return printJSON(out, rows)
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	_, _ = fmt.Fprintln(t, "\t\tjobs\truns\truns\tno worker\truns with\tworse than\tvotes\twrong\tsampled\tstated\tcomputations\tby the\t\tadded\t")
	_, _ = fmt.Fprintln(t, "attack\tattackers\theld\tcompleted\tfailed\tleft\twrong\tstated\talone\tchunks\tchunks\tbound\tper chunk\treferee\tseconds\tseconds\t")
	for _, r := range rows {
		means := strings.Repeat("-\t", 7)
		if r.Completed > 0 {
			means = fmt.Sprintf("%.1f\t%.0f\t%.2f %%\t%.3f\t%.3f\t%.1f\t%.1f\t", r.Wrong, r.Sampled, r.Stated/1e4, r.Computations, r.Referee, r.Seconds, r.Added)
		}
		_, _ = fmt.Fprintf(t, "%s\t%.0f %%\t%.2f %%\t%d\t%d\t%d\t%d\t%d\t%d\t%s\n",
			r.Attack, 100*r.Share, 100*r.Held, r.Completed, r.Failed, r.Quarantined, r.WithWrong, r.Refuted, r.VotesAlone, means)
	}
	return t.Flush()
}
