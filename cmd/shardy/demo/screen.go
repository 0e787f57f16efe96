package demo

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/shardy-network/orchestrator/cmd/shardy/process"
)

// screen tells people how far the demo is. On a terminal the bars are drawn in place, else a line every tenth.
type console struct {
	out      io.Writer
	terminal bool

	mu     sync.Mutex
	titles []string
	bars   map[string]bar
	drawn  int // lines of bars on the terminal, above the cursor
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

// trouble shows the end of a process's log.
func (s *console) printLogTail(g *process.Group, name string) {
	s.printf("the last lines of %s:", name)
	for _, l := range g.LastLines(name, 15) {
		s.printf("  %s", l)
	}
}

// report prints the summary: for people, or as one line of JSON.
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
		b.WriteString("Every output equals the reference that was computed apart from the network.\n")
	} else {
		fmt.Fprintf(&b, "%d outputs DIFFER from the reference.\n", wrong)
	}
	fmt.Fprintf(&b, "Neural network: %.2f %% of the images recognised.\nPicture: %s\n\n", 100*s.Accuracy, s.Picture)
	if n := len(d.names(liar)); n > 0 {
		fmt.Fprintf(&b, "What %s did: signed %d wrong results. Each differed from the other replica's checksum (%d mismatches), so more\n"+
			"workers were asked until one answer led by two; %d wrong results were contradicted, %d honest ones.\n",
			strings.Join(d.names(liar), ", "), s.LiarsContradicted, s.Mismatches, s.LiarsContradicted, s.HonestContradicted)
	}
	if s.Referee > 0 {
		fmt.Fprintf(&b, "The referee decided %d of them.\n", s.Referee)
	}
	fmt.Fprintf(&b, "%d tasks were lost on the way (dropped sockets, %s killed in mid-task, %d ack timeouts) and went to another worker.\n",
		s.Reassigned, s.Killed, s.AckTimeouts)
	if c := s.ClusterSummary; c != nil {
		fmt.Fprintf(&b, "%d processes: one was killed and one frozen; %d shards were taken over, within %.1f s, and %d late writes refused.\n",
			c.Processes, c.Takeovers, float64(c.TakeoverMs)/1000, c.Refused)
	}
	fmt.Fprintf(&b, "The log holds %d events; %d recorded commands were decided again from it: %d divergences.\n\n", s.Events, s.Replayed, s.Divergences)
	b.WriteString(d.nextSteps())
	_, err := io.WriteString(d.cfg.Out, b.String())
	return err
}
