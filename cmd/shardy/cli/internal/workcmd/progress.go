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

	mu         sync.Mutex // of what follows: hints come from beside the watch
	last       *operatorv1.Pipeline
	first      *operatorv1.Pipeline // of the stage: what the time that is left is told by
	firstAt    time.Time            // when first was seen
	printedAt  time.Time
	advancedAt time.Time // when it was last seen that a job had ended
	lineOpen   bool      // the cursor stands in the line
}

func newProgress(a *core.App) *progress {
	now := time.Now()
	return &progress{app: a, bar: !a.JSON && core.IsTerminal(a.Err), begin: now, advancedAt: now}
}

func (p *progress) update(s *operatorv1.Pipeline) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.Stage != p.last.GetStage() || s.Settled != p.last.GetSettled() {
		p.advancedAt = time.Now()
	}
	if p.first == nil || s.Stage != p.first.Stage {
		p.first, p.firstAt = s, time.Now()
	}
	p.last = s
	ended := s.State != operatorv1.PipelineState_PIPELINE_STATE_RUNNING
	if p.app.JSON || !ended && time.Since(p.printedAt) < p.interval() {
		return nil
	}
	p.printedAt = time.Now()
	if !p.bar {
		p.app.Logf("%s", p.text())
		return nil
	}
	if err := p.draw(); err != nil || !ended {
		return err
	}
	p.lineOpen = false
	_, err := fmt.Fprintln(p.app.Err)
	return err
}

func (p *progress) text() string {
	const width = 30
	full, s := 0, p.last
	if s.Chunks > 0 {
		full = int(uint64(s.Settled) * width / uint64(s.Chunks))
	}
	estimate := ""
	if s.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING && s.Settled > p.first.Settled {
		estimate = estimateText(time.Since(p.firstAt), uint64(s.Settled-p.first.Settled), uint64(s.Chunks-min(s.Settled, s.Chunks)))
	}
	return fmt.Sprintf("stage %d/%d [%-*s] %d/%d verified, %d failed, %s%s", s.Stage+1, s.Stages, width,
		barFill[:min(full, width)], s.Settled-min(s.Failed, s.Settled), s.Chunks, s.Failed, time.Since(p.begin).Round(100*time.Millisecond), estimate)
}

func (p *progress) draw() error {
	p.lineOpen = true
	_, err := fmt.Fprintf(p.app.Err, "\r\x1b[K%s", p.text())
	return err
}

const barFill = "##############################"

func (p *progress) interval() time.Duration {
	if p.bar {
		return 100 * time.Millisecond
	}
	return 2 * time.Second
}

// idle is for how long no job has ended. The clock in the line goes on meanwhile.
func (p *progress) idle() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lineOpen {
		_ = p.draw() // the watch meets the error too
	}
	return time.Since(p.advancedAt)
}

// note says something above the line.
func (p *progress) note(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lineOpen {
		fmt.Fprint(p.app.Err, "\r\x1b[K")
	}
	p.app.Logf("%s", text)
	if p.lineOpen {
		_ = p.draw() // as above
	}
}

// leave ends the line when nobody goes on with it.
func (p *progress) finish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lineOpen {
		fmt.Fprintln(p.app.Err)
		p.lineOpen = false
	}
}

// uploading says how far an upload is, when it takes longer than a moment: in one line on a terminal, else now and then.
type uploadProgress struct {
	app   *core.App
	bar   bool
	begin time.Time
	total uint64 // bytes; 0: nobody knows

	mu        sync.Mutex // of what follows
	skipped   uint64     // bytes that need not be sent
	sent      uint64
	printedAt time.Time
	lineOpen  bool // the cursor stands in the line
}

func newUploadProgress(a *core.App) *uploadProgress {
	return &uploadProgress{app: a, bar: !a.JSON && core.IsTerminal(a.Err), begin: time.Now()}
}

func (p *uploadProgress) add(n uint64, skipped bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if skipped {
		p.skipped += n
	} else {
		p.sent += n
	}
	now, interval := time.Now(), 5*time.Second
	if p.bar {
		interval = 200 * time.Millisecond
	}
	took := now.Sub(p.begin)
	if p.app.JSON || took < 2*time.Second || now.Sub(p.printedAt) < interval {
		return
	}
	p.printedAt = now
	done := p.skipped + p.sent
	text := fmt.Sprintf("sent %s of %s%s", core.FormatBytes(done), core.FormatBytes(p.total), estimateText(took, p.sent, p.total-min(done, p.total)))
	if p.total == 0 {
		text = fmt.Sprintf("sent %s, %s a second", core.FormatBytes(done), core.FormatBytes(uint64(float64(done)/took.Seconds())))
	}
	if !p.bar {
		p.app.Logf("%s", text)
		return
	}
	p.lineOpen = true
	fmt.Fprintf(p.app.Err, "\r\x1b[K%s", text)
}

// leave takes the line away.
func (p *uploadProgress) finish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lineOpen {
		fmt.Fprint(p.app.Err, "\r\x1b[K")
		p.lineOpen = false
	}
}

// remaining says how long the rest will take if it goes on as before; nothing before that can be told.
func estimateText(took time.Duration, done, left uint64) string {
	if done == 0 || left == 0 || took < 2*time.Second {
		return ""
	}
	estimate := time.Duration(float64(took) * min(float64(left)/float64(done), 1e6))
	if estimate > 10*time.Minute {
		return ", some " + strings.TrimSuffix(estimate.Round(time.Minute).String(), "0s") + " left"
	}
	return ", some " + estimate.Round(time.Second).String() + " left"
}
