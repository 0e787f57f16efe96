package main

import (
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"text/tabwriter"
	"time"
)

// scoreboard is the result of a simulation. The rows depend only on the flags; the timings vary.
type scoreboard struct {
	Rows      []row   `json:"rows"`
	Seconds   float64 `json:"seconds"`
	JobsPerS  float64 `json:"jobs_per_s"` // per CPU core
	TotalJobs int64   `json:"jobs"`
	cpus      int
}

// row is the result of one rule against one attack, averaged over the seeds.
type row struct {
	Rule       string  `json:"rule"`
	Share      float64 `json:"share"`
	Attack     string  `json:"attack"`
	Wrong      float64 `json:"wrong_per_million"` // accepted wrong results, weighted by value
	Worst      float64 `json:"worst_per_million"` // value of Wrong for the worst seed
	Undecided  float64 `json:"undecided_per_million"`
	Executions float64 `json:"executions_per_job"`
	Referee    float64 `json:"referee_per_job"`
	Caught     float64 `json:"caught_per_million"`
	// correct results of honest workers that were contradicted, over all seeds
	Blamed int64 `json:"honest_contradicted"`
	// With a ledger, HonestEarn and AttackEarn are the net income per returned result, after
	// penalties, in units of the replica price.
	HonestEarn float64 `json:"honest_earn,omitempty"`
	AttackEarn float64 `json:"attack_earn,omitempty"`
	Fault      string  `json:"fault,omitempty"`
}

// runAll runs every configured combination of rule, share and attack, c.parallel at a time.
func runAll(c config) scoreboard {
	var board scoreboard
	for _, r := range c.rules {
		for _, share := range c.shares {
			for _, a := range c.attacks {
				if share == 0 && a != c.attacks[0] {
					continue // Without attackers, all attacks are equivalent.
				}
				board.Rows = append(board.Rows, row{Rule: r, Share: share, Attack: a})
			}
		}
	}
	begun := time.Now()
	var jobs atomic.Int64
	inParallel(len(board.Rows), c.parallel, func(i int) { jobs.Add(board.Rows[i].run(c)) })
	board.TotalJobs = jobs.Load()
	board.Seconds = time.Since(begun).Seconds()
	board.cpus = min(c.parallel, len(board.Rows))
	board.JobsPerS = float64(board.TotalJobs) / board.Seconds / float64(board.cpus)
	return board
}

func (r *row) run(c config) (jobs int64) {
	if r.Share == 0 {
		r.Attack = "-"
	}
	for seed := range uint64(c.seeds) {
		s, err := newWorld(c, r.Rule, attackOf(r.Attack), r.Share, c.seed+seed).run()
		if err != nil {
			r.Fault = err.Error()
			return jobs
		}
		jobs += s.Jobs
		million := 1e6 / float64(s.Jobs)
		r.Wrong += float64(s.Wrong) * million
		r.Worst = max(r.Worst, float64(s.Wrong)*million)
		r.Undecided += float64(s.Undecided) * million
		r.Caught += float64(s.Caught) * million
		r.Executions += float64(s.Executions) / float64(s.Jobs)
		r.Referee += float64(s.Referee) / float64(s.Jobs)
		r.Blamed += s.HonestBlame
		r.HonestEarn += s.Income[0] / float64(max(s.Given[0], 1))
		r.AttackEarn += s.Income[1] / float64(max(s.Given[1], 1))
	}
	for _, x := range []*float64{&r.Wrong, &r.Undecided, &r.Caught, &r.Executions, &r.Referee, &r.HonestEarn, &r.AttackEarn} {
		*x /= float64(c.seeds)
	}
	return jobs
}

// worst returns the row with the most wrong results for each rule and share.
func (b *scoreboard) worst() []row {
	var out []row
	for _, r := range b.Rows {
		last := len(out) - 1
		if last < 0 || out[last].Rule != r.Rule || out[last].Share != r.Share {
			out = append(out, r)
		} else if r.Wrong > out[last].Wrong {
			out[last] = r
		}
	}
	return out
}

func (b *scoreboard) print(out io.Writer, paid bool) error {
	heads, earned := "", func(*row) string { return "" }
	if paid {
		heads = "honest earn\tattackers earn\t"
		earned = func(r *row) string { return fmt.Sprintf("%.2f\t%.2f\t", r.HonestEarn, r.AttackEarn) }
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	_, _ = fmt.Fprintln(t, "rule\tattackers\tattack\twrong in 10^6\tworst seed\tno verdict\texecutions\treferee\tcaught\thonest blamed\t"+heads)
	for _, r := range b.Rows {
		if r.Fault != "" {
			_, _ = fmt.Fprintf(t, "%s\t%.0f %%\t%s\t%s\t\n", r.Rule, 100*r.Share, r.Attack, r.Fault)
			continue
		}
		_, _ = fmt.Fprintf(t, "%s\t%.0f %%\t%s\t%.0f\t%.0f\t%.0f\t%.2f\t%.1f %%\t%.0f\t%d\t%s\n",
			r.Rule, 100*r.Share, r.Attack, r.Wrong, r.Worst, r.Undecided, r.Executions, 100*r.Referee, r.Caught, r.Blamed, earned(&r))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if i := slices.IndexFunc(b.Rows, func(r row) bool { return r.Fault != "" }); i >= 0 {
		return fmt.Errorf("%s against %s: %s", b.Rows[i].Rule, b.Rows[i].Attack, b.Rows[i].Fault)
	}
	_, err := fmt.Fprintf(out, "\n%d jobs in %.0f s, %.0f jobs/s per core\n", b.TotalJobs, b.Seconds, b.JobsPerS)
	return err
}
