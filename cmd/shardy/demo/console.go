package demo

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/shardy-network/orchestrator/cmd/shardy/process"
)

// console prints the demo's progress. On a terminal it redraws the progress bars in place.
// Otherwise it prints a line for every 10%.
type console struct {
	out      io.Writer
	terminal bool

	mu     sync.Mutex
	titles []string
	bars   map[string]bar
	drawn  int // number of bars currently drawn above the cursor
}

type bar struct{ done, total, lastTenth int }

func newConsole(out io.Writer, terminal bool) *console {
	return &console{out: out, terminal: terminal, bars: map[string]bar{}}
}

func (s *console) printf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.erase()
	fmt.Fprintf(s.out, format+"\n", args...)
	s.draw()
}

func (s *console) progress(title string, done, of int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, known := s.bars[title]
	if !known {
		s.titles = append(s.titles, title)
	}
	if known && done == b.done {
		return
	}
	b.done, b.total = done, of
	if !s.terminal && of > 0 && (done == of || done*10/of > b.lastTenth) {
		b.lastTenth = done * 10 / of
		fmt.Fprintln(s.out, formatBar(title, b))
	}
	s.bars[title] = b
	if s.terminal {
		s.erase()
		s.draw()
	}
}

func (s *console) erase() {
	if s.drawn > 0 {
		fmt.Fprintf(s.out, "\x1b[%dA\x1b[J", s.drawn)
		s.drawn = 0
	}
}

func (s *console) draw() {
	if !s.terminal {
		return
	}
	for _, title := range s.titles {
		fmt.Fprintln(s.out, formatBar(title, s.bars[title]))
	}
	s.drawn = len(s.titles)
}

func formatBar(title string, b bar) string {
	const width = 40
	full := 0
	if b.total > 0 {
		full = b.done * width / b.total
	}
	return fmt.Sprintf("%-15s [%s%s] %d/%d verified", title, strings.Repeat("#", full), strings.Repeat(".", width-full), b.done, b.total)
}

// printLogTail prints the last lines of a process's output.
func (s *console) printLogTail(g *process.Group, name string) {
	s.printf("last log lines of %s:", name)
	for _, l := range g.LastLines(name, 15) {
		s.printf("  %s", l)
	}
}

// report prints the summary as text or as one line of JSON.
func (d *session) report() error {
	if d.cfg.JSON {
		line, err := json.Marshal(d.sum)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(d.cfg.Out, "%s\n", line)
		return err
	}
	s := d.sum
	var b strings.Builder
	fmt.Fprintf(&b, "\n%d jobs, %d verified by consensus, %d dead-lettered, in %.1f s.\n", s.Jobs, s.Verified, s.DeadLettered, s.Seconds)
	if wrong := s.WrongResults; wrong == 0 {
		b.WriteString("All outputs match the reference, which was computed locally without the workers.\n")
	} else {
		fmt.Fprintf(&b, "%d outputs DIFFER from the reference.\n", wrong)
	}
	fmt.Fprintf(&b, "Neural network: %.2f %% of the images classified correctly.\nRendered image: %s\n\n", 100*s.Accuracy, s.Picture)
	if c := s.Collusion; c != nil {
		fmt.Fprintf(&b, "Colluders (%s) agreed on wrong counts of primes, which the votes accepted. The referee's sample caught them:\n%s.\n",
			strings.Join(d.names(colluder), ", "), c.Statement)
	}
	if n := len(d.names(liar)); n > 0 {
		fmt.Fprintf(&b, "Dishonest workers (%s) signed %d wrong results. These caused %d checksum mismatches, so the jobs ran on more workers\nuntil one result led by two votes. The verdicts contradicted %d dishonest and %d honest results.\n",
			strings.Join(d.names(liar), ", "), s.LiarsContradicted, s.Mismatches, s.LiarsContradicted, s.HonestContradicted)
	}
	if s.Referee > 0 {
		fmt.Fprintf(&b, "The referee decided or corrected %d jobs.\n", s.Referee)
	}
	fmt.Fprintf(&b, "%d tasks were interrupted and reassigned (dropped connections, %s killed during a task, %d acknowledgement timeouts).\n",
		s.Reassigned, s.Killed, s.AckTimeouts)
	if l := s.LongTask; l != nil {
		fmt.Fprintf(&b, "A program ran in %d segments on %d workers, which were replaced after each. Its output equals that of an uninterrupted run.\n",
			l.Segments, l.Workers)
	}
	if c := s.ClusterSummary; c != nil {
		fmt.Fprintf(&b, "Of %d processes, one was killed and one suspended. %d shards were taken over within %.1f s, and %d stale writes were refused.\n",
			c.Processes, c.Takeovers, float64(c.TakeoverMs)/1000, c.Refused)
	}
	fmt.Fprintf(&b, "The event log has %d events. Replayed its %d commands with %d divergences.\n\n", s.Events, s.Replayed, s.Divergences)
	b.WriteString(d.nextSteps())
	_, err := io.WriteString(d.cfg.Out, b.String())
	return err
}
