// Command shardy-sim simulates attacks on the orchestrator's decision code. It runs the real code
// for jobs, votes, placement, ringers and allowances, with simulated workers, a simulated referee
// and virtual time. The same seed gives the same table.
//
// It does not model the network or the event log. Keys and addresses are free for an attacker. With
// -ledger, each key has the same stake as a worker in the demo. With -stragglers, it also runs the
// slots and their timeouts, and the attackers choose when they answer.
//
// With -runs, it simulates whole pipelines under the default policy. That adds the real code for
// pipelines, samples and quarantines, and a referee of limited speed.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/shardy-network/orchestrator/cmd/internal/collusion"
)

func main() { os.Exit(command(os.Args[1:], os.Stdout, os.Stderr)) }

// config holds the flags.
type config struct {
	jobs, workers, seeds int
	seed                 uint64
	shares               []float64
	maxWrong             uint32
	rules, attacks       []string
	json, ledger         bool
	svg                  string
	stragglers           bool
	runs                 []runSetup // the rows of -runs
	parallel             int
}

var errFlag = errors.New("invalid flag")

func command(args []string, out, errs io.Writer) int {
	cfg, err := parse(args, errs)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err == nil:
		err = run(cfg, out)
	}
	if err != nil {
		_, _ = fmt.Fprintln(errs, "shardy-sim:", err)
		return 1
	}
	return 0
}

func parse(args []string, errs io.Writer) (config, error) {
	var c config
	var shares, chosenRules, chosenAttacks string
	var maxWrong uint
	f := flag.NewFlagSet("shardy-sim", flag.ContinueOnError)
	f.SetOutput(errs)
	f.IntVar(&c.jobs, "jobs", 100_000, "number of jobs per run")
	f.IntVar(&c.workers, "workers", 1000, "number of workers, each in its own identity group")
	f.IntVar(&c.seeds, "seeds", 1, "number of runs per row; the table shows their mean")
	f.Uint64Var(&c.seed, "seed", 1, "random seed of the first run")
	f.StringVar(&shares, "share", "0,0.2,1", "comma-separated fractions of the workers that attack (at most 20 values)")
	f.UintVar(&maxWrong, "max-wrong-per-million", 10_000, "the allowance's bound on wrong results per million jobs, applied over one run; with -runs, the bound that pipelines request, only if the flag is given")
	f.StringVar(&chosenRules, "rules", "", "comma-separated rules to compare (default all): "+names(rules))
	f.StringVar(&chosenAttacks, "attacks", "", "comma-separated attacks to simulate (default all): "+names(attacks)+"; with -runs: "+collusion.Names())
	f.BoolVar(&c.ledger, "ledger", false, "settle payments and slashes on a ledger with the demo's prices and stakes (ten times slower)")
	f.BoolVar(&c.stragglers, "stragglers", false, "compare runs with and without the rule for stragglers, on 100 workers; uses -jobs, -share and -seed")
	f.BoolVar(&c.json, "json", false, "print the rows as JSON")
	f.StringVar(&c.svg, "svg", "", "write a chart of accepted wrong results by share of attackers to this SVG file")
	f.IntVar(&c.parallel, "parallel", runtime.GOMAXPROCS(0), "number of concurrent runs")
	runs := f.Bool("runs", false, "simulate whole pipelines of -jobs chunks, with their samples, under the default policy")
	var setup runSetup
	setup.flags(f)
	if err := f.Parse(args); err != nil {
		return c, err
	}
	if f.NArg() > 0 {
		return c, fmt.Errorf("%w: unexpected argument %q", errFlag, f.Arg(0))
	}
	for text := range strings.SplitSeq(shares, ",") {
		share, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
		if err != nil || !(share >= 0 && share <= 1) {
			return c, fmt.Errorf("%w: -share %q: want numbers from 0 to 1", errFlag, text)
		}
		c.shares = append(c.shares, share)
	}
	slices.Sort(c.shares)
	c.shares = slices.Compact(c.shares)
	c.maxWrong = uint32(min(maxWrong, 1_000_001))
	given := map[string]bool{}
	f.Visit(func(set *flag.Flag) { given[set.Name] = true })
	err := errors.Join(c.validate(), checkMode(*runs, given))
	if err != nil {
		return c, err
	}
	if *runs {
		setup.chunks = c.jobs
		setup.workers = c.workers
		if given["max-wrong-per-million"] {
			setup.bound = c.maxWrong
		}
		c.runs, err = setup.combine(c.shares, chosenAttacks)
		return c, err
	}
	if c.rules, err = choose(rules, chosenRules); err != nil {
		return c, err
	}
	c.attacks, err = choose(attacks, chosenAttacks)
	return c, err
}

func (c *config) validate() error {
	switch {
	case c.jobs < 1 || c.jobs > 1_000_000_000:
		return fmt.Errorf("%w: -jobs: want 1 to a billion", errFlag)
	case c.workers < 3 || c.workers > 1_000_000:
		return fmt.Errorf("%w: -workers: want 3 to a million", errFlag)
	case c.seeds < 1 || c.seeds > 1000 || len(c.shares) > 20:
		return fmt.Errorf("%w: -seeds and -share: want at most 1,000 and 20", errFlag)
	case c.stragglers && (c.ledger || c.svg != ""):
		return fmt.Errorf("%w: -stragglers cannot be combined with -ledger or -svg", errFlag)
	case c.parallel < 1 || c.parallel > 1024:
		return fmt.Errorf("%w: -parallel: want 1 to 1,024", errFlag)
	case c.maxWrong < 1 || c.maxWrong > 1_000_000:
		return fmt.Errorf("%w: -max-wrong-per-million: want 1 to a million", errFlag)
	}
	return nil
}

// checkMode refuses the flags that would have no effect with or without -runs.
func checkMode(runs bool, given map[string]bool) error {
	for _, name := range runFlags {
		if given[name] && !runs {
			return fmt.Errorf("%w: -%s requires -runs", errFlag, name)
		}
	}
	for _, name := range []string{"rules", "ledger", "stragglers", "svg"} {
		if given[name] && runs {
			return fmt.Errorf("%w: -runs cannot be combined with -%s", errFlag, name)
		}
	}
	return nil
}

// named is a rule or an attack, which flags select by name.
type named interface{ label() string }

func names[T named](all []T) string {
	list := make([]string, len(all))
	for i, x := range all {
		list[i] = x.label()
	}
	return strings.Join(list, ", ")
}

func choose[T named](all []T, text string) ([]string, error) {
	if text == "" {
		text = names(all)
	}
	var chosen []string
	for name := range strings.SplitSeq(text, ",") {
		name = strings.TrimSpace(name)
		if !slices.ContainsFunc(all, func(x T) bool { return x.label() == name }) {
			return nil, fmt.Errorf("%w: %q is not one of: %s", errFlag, name, names(all))
		}
		chosen = append(chosen, name)
	}
	return chosen, nil
}

func run(c config, out io.Writer) error {
	if len(c.runs) > 0 {
		return runPipelines(c, out)
	}
	if c.stragglers {
		return runStragglers(c, out)
	}
	if c.svg != "" {
		if err := checkWritable(c.svg); err != nil {
			return err
		}
	}
	board := runAll(c)
	if c.svg != "" {
		if err := os.WriteFile(c.svg, plot(c, board), 0o644); err != nil {
			return err
		}
	}
	if c.json {
		return printJSON(out, board)
	}
	return board.print(out, c.ledger)
}

func printJSON(out io.Writer, v any) error {
	e := json.NewEncoder(out)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// inParallel calls do for 0 to n-1, with at most limit calls at a time, and waits for them.
func inParallel(n, limit int, do func(i int)) {
	var running sync.WaitGroup
	slots := make(chan struct{}, limit)
	for i := range n {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			do(i)
		})
	}
	running.Wait()
}

// checkWritable creates the file if necessary, so that an unwritable path is reported before the
// simulation runs.
func checkWritable(name string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return f.Close()
}
