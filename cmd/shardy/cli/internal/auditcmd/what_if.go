package auditcmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/logcmd"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/projections/audit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func auditWhatIf(a *core.App) *cobra.Command {
	var from logcmd.Flags
	var files []string
	var listed int
	c := &cobra.Command{
		Use: "what-if", Short: "Show how recorded jobs would have been decided under other policies", Args: cobra.NoArgs,
		Long: "Re-evaluate the recorded results of all decided jobs under other policies. The report shows what each policy would\n" +
			"have cost, which verdicts would differ, which would be wrong (where the correct result is known), and which workers\n" +
			"would have been rewarded or contradicted. Each policy file adds a column.\n\n" +
			"A policy file has the format that policy show prints. Settings that it omits keep each job's recorded value, so\n" +
			"{\"standard\":{\"margin\":3}} changes only the margin, which is the lead that a result needs to win.",
		Example: "  shardy audit what-if --policy strict.json --policy cheap.json --data-dir /var/lib/shardy",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			o := audit.WhatIfOptions{MaxListed: listed}
			for _, file := range files {
				p, err := readPolicy(a, file)
				if err != nil {
					return err
				}
				o.Alternatives = append(o.Alternatives, audit.Alternative{Name: strings.TrimSuffix(filepath.Base(file), ".json"), Policy: p})
			}
			r, err := whatIf(ctx, from, o)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(r)
			}
			return showWhatIf(a, r)
		}),
	}
	from.AddFlags(c)
	c.Flags().StringArrayVar(&files, "policy", nil, "policy file to evaluate, or - for stdin (may be repeated)")
	c.Flags().IntVar(&listed, "list", 20, "maximum number of changed jobs and workers to list per policy")
	if err := c.MarkFlagRequired("policy"); err != nil {
		panic(err) // the flag was defined above
	}
	return c
}

// readPolicy reads a complete or partial policy from a file.
func readPolicy(a *core.App, file string) (*eventv1.Policy, error) {
	data, err := a.Workspace().ReadInput(file, core.MaxPolicyFile)
	if err != nil {
		return nil, err
	}
	p := new(eventv1.Policy)
	if err := written.Message(data, p); err != nil {
		return nil, core.Usagef("%s: %w", file, err)
	}
	if err := audit.CheckAlternative(p); err != nil {
		return nil, core.Usagef("%s: %w", file, err)
	}
	return p, nil
}

func whatIf(ctx context.Context, from logcmd.Flags, o audit.WhatIfOptions) (r audit.Comparison, err error) {
	log, err := openForAudit(ctx, &from, backup.ReplicaConfig{})
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	r, err = audit.WhatIf(ctx, log, o)
	if errors.Is(err, audit.ErrAlternatives) {
		err = core.Usage(err)
	}
	return r, err
}

func showWhatIf(a *core.App, r audit.Comparison) error {
	columns := []audit.AltAccount{{Name: "RECORDED", Account: r.Recorded}}
	heading := []string{"OUTCOME", "RECORDED"}
	for _, p := range r.Policies {
		columns = append(columns, p)
		heading = append(heading, strings.ReplaceAll(p.Name, " ", "_"))
	}
	err := a.PrintTable(strings.Join(heading, " "), func(row func(...any)) {
		for _, line := range whatIfRows {
			cells := []any{line.name}
			for i := range columns {
				cells = append(cells, line.value(&columns[i], r.Jobs))
			}
			row(cells...)
		}
	})
	if err != nil {
		return err
	}
	a.PrintBlankLine()
	lines := []string{
		fmt.Sprintf("%d jobs compared; skipped: %d open, %d cancelled, %d unreadable", r.Jobs, r.Open, r.Cancelled, r.Unreadable),
		fmt.Sprintf("correct result known for %d jobs from the referee, %d from ringers, %d from a margin of 2 or more; unknown for %d", r.Truth.Referee, r.Truth.Known, r.Truth.Margin, r.Truth.Unknown),
	}
	if r.Horizon != nil {
		lines = append(lines, "horizon: "+r.Horizon.String())
	}
	if skipped := foreignText(r.Foreign); skipped != "" {
		lines = append(lines, "skipped: "+skipped)
	}
	lines = append(lines, retentionLines(r.Retention)...)
	for _, p := range r.Policies {
		lines = append(lines, alternativeLines(p)...)
	}
	for _, l := range r.Limits {
		lines = append(lines, "limit: "+l)
	}
	return a.PrintLines(append(lines, fmt.Sprintf("%d events read, %.0f events/s", r.Events, r.EventsPerS))...)
}

// alternativeLines lists the jobs and workers whose outcome would change under one policy.
func alternativeLines(p audit.AltAccount) (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, p.Name+": "+fmt.Sprintf(format, args...)) }
	if p.Refused > 0 {
		add("invalid for %d jobs: %s", p.Refused, p.Why)
	}
	for _, j := range p.Jobs {
		add("job %s: %s -> %s", j.Job, j.Recorded, j.Then)
	}
	if n := int(p.Changed) - len(p.Jobs); n > 0 {
		add("and %d more jobs", n)
	}
	for _, w := range p.Workers {
		add("worker %s: rewarded %d -> %d, contradicted %d -> %d", w.Worker,
			w.Rewarded[0], w.Rewarded[1], w.Contradicted[0], w.Contradicted[1])
	}
	return lines
}

// whatIfRows defines the rows of the comparison table.
var whatIfRows = []struct {
	name  string
	value func(p *audit.AltAccount, jobs uint64) any
}{
	{"executions", func(p *audit.AltAccount, _ uint64) any { return p.Executions }},
	{"executions per job", func(p *audit.AltAccount, jobs uint64) any {
		return fmt.Sprintf("%.3f", float64(p.Executions)/float64(max(jobs, 1)))
	}},
	{"fuel", func(p *audit.AltAccount, _ uint64) any { return p.Fuel }},
	{"referee runs", func(p *audit.AltAccount, _ uint64) any { return p.Referee }},
	{"verified", func(p *audit.AltAccount, _ uint64) any { return p.Verified }},
	{"module failed", func(p *audit.AltAccount, _ uint64) any { return p.Failed }},
	{"ringers failed", func(p *audit.AltAccount, _ uint64) any { return p.Ringers }},
	{"no verdict", func(p *audit.AltAccount, _ uint64) any { return p.NoVerdict }},
	{"wrong accepts", func(p *audit.AltAccount, _ uint64) any { return p.WrongAccepts }},
	{"rewarded", func(p *audit.AltAccount, _ uint64) any { return p.Rewarded }},
	{"rewarded wrongly", func(p *audit.AltAccount, _ uint64) any { return p.WronglyRewarded }},
	{"contradicted", func(p *audit.AltAccount, _ uint64) any { return p.Contradicted }},
	{"contradicted wrongly", func(p *audit.AltAccount, _ uint64) any { return p.WronglyContradicted }},
	{"changed verdicts", func(p *audit.AltAccount, _ uint64) any { return p.Changed }},
	{"same verdict, other basis", func(p *audit.AltAccount, _ uint64) any { return p.Resting }},
	{"undecidable", func(p *audit.AltAccount, _ uint64) any { return p.Wanting }},
	{"results missing", func(p *audit.AltAccount, _ uint64) any { return p.Missing }},
	{"policy invalid", func(p *audit.AltAccount, _ uint64) any { return p.Refused }},
}
