package workcmd

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// progress draws one line on a terminal, or a line now and then elsewhere.
type progress struct {
	app   *core.App
	bar   bool
	begin time.Time

	mu    sync.Mutex // of what follows: hints come from beside the watch
	last  *operatorv1.Pipeline
	first *operatorv1.Pipeline // of the stage: what the time that is left is told by
	since time.Time            // when first was seen
	shown time.Time
	moved time.Time // when it was last seen that a job had ended
	open  bool      // the cursor stands in the line
}

func newProgress(a *core.App) *progress {
	now := time.Now()
	return &progress{app: a, bar: !a.JSON && core.IsTerminal(a.Err), begin: now, moved: now}
}

func (p *progress) show(s *operatorv1.Pipeline) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.Stage != p.last.GetStage() || s.Settled != p.last.GetSettled() {
		p.moved = time.Now()
	}
	if p.first == nil || s.Stage != p.first.Stage {
		p.first, p.since = s, time.Now()
	}
	p.last = s
	over := s.State != operatorv1.PipelineState_PIPELINE_STATE_RUNNING
	if p.app.JSON || !over && time.Since(p.shown) < p.every() {
		return nil
	}
	p.shown = time.Now()
	if !p.bar {
		p.app.Logf("%s", p.text())
		return nil
	}
	if err := p.draw(); err != nil || !over {
		return err
	}
	p.open = false
	_, err := fmt.Fprintln(p.app.Err)
	return err
}

func (p *progress) text() string {
	const width = 30
	full, s := 0, p.last
	if s.Chunks > 0 {
		full = int(uint64(s.Settled) * width / uint64(s.Chunks))
	}
	left := ""
	if s.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING && s.Settled > p.first.Settled {
		left = remaining(time.Since(p.since), uint64(s.Settled-p.first.Settled), uint64(s.Chunks-min(s.Settled, s.Chunks)))
	}
	return fmt.Sprintf("stage %d/%d [%-*s] %d/%d verified, %d failed, %s%s", s.Stage+1, s.Stages, width,
		stripes[:min(full, width)], s.Settled-min(s.Failed, s.Settled), s.Chunks, s.Failed, time.Since(p.begin).Round(100*time.Millisecond), left)
}

func (p *progress) draw() error {
	p.open = true
	_, err := fmt.Fprintf(p.app.Err, "\r\x1b[K%s", p.text())
	return err
}

const stripes = "##############################"

func (p *progress) every() time.Duration {
	if p.bar {
		return 100 * time.Millisecond
	}
	return 2 * time.Second
}

// idle is for how long no job has ended. The clock in the line goes on meanwhile.
func (p *progress) idle() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open {
		_ = p.draw() // the watch meets the error too
	}
	return time.Since(p.moved)
}

// note says something above the line.
func (p *progress) note(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open {
		fmt.Fprint(p.app.Err, "\r\x1b[K")
	}
	p.app.Logf("%s", text)
	if p.open {
		_ = p.draw() // as above
	}
}

// leave ends the line when nobody goes on with it.
func (p *progress) leave() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open {
		fmt.Fprintln(p.app.Err)
		p.open = false
	}
}

// uploading says how far an upload is, when it takes longer than a moment: in one line on a terminal, else now and then.
type uploading struct {
	app   *core.App
	bar   bool
	begin time.Time
	total uint64 // bytes; 0: nobody knows

	mu    sync.Mutex // of what follows
	there uint64     // bytes that need not be sent
	sent  uint64
	shown time.Time
	open  bool // the cursor stands in the line
}

func newUploading(a *core.App) *uploading {
	return &uploading{app: a, bar: !a.JSON && core.IsTerminal(a.Err), begin: time.Now()}
}

func (s *uploading) add(n uint64, there bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if there {
		s.there += n
	} else {
		s.sent += n
	}
	now, pause := time.Now(), 5*time.Second
	if s.bar {
		pause = 200 * time.Millisecond
	}
	took := now.Sub(s.begin)
	if s.app.JSON || took < 2*time.Second || now.Sub(s.shown) < pause {
		return
	}
	s.shown = now
	done := s.there + s.sent
	text := fmt.Sprintf("sent %s of %s%s", core.FormatBytes(done), core.FormatBytes(s.total), remaining(took, s.sent, s.total-min(done, s.total)))
	if s.total == 0 {
		text = fmt.Sprintf("sent %s, %s a second", core.FormatBytes(done), core.FormatBytes(uint64(float64(done)/took.Seconds())))
	}
	if !s.bar {
		s.app.Logf("%s", text)
		return
	}
	s.open = true
	fmt.Fprintf(s.app.Err, "\r\x1b[K%s", text)
}

// leave takes the line away.
func (s *uploading) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open {
		fmt.Fprint(s.app.Err, "\r\x1b[K")
		s.open = false
	}
}

// remaining says how long the rest will take if it goes on as before; nothing before that can be told.
func remaining(took time.Duration, done, left uint64) string {
	if done == 0 || left == 0 || took < 2*time.Second {
		return ""
	}
	rest := time.Duration(float64(took) * min(float64(left)/float64(done), 1e6))
	if rest > 10*time.Minute {
		return ", some " + strings.TrimSuffix(rest.Round(time.Minute).String(), "0s") + " left"
	}
	return ", some " + rest.Round(time.Second).String() + " left"
}
