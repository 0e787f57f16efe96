package workcmd

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Remote returns the orchestrator of api for package submit, whose progress is displayed on stderr.
func Remote(a *core.App, api *core.Client) *submit.Remote {
	return &submit.Remote{Client: api.Client, Progress: displays{app: a, api: api}}
}

// displays implements [submit.Progress].
type displays struct {
	app *core.App
	api *core.Client
}

func (d displays) Upload(total uint64) submit.UploadProgress {
	return &uploadProgress{app: d.app, bar: !d.app.JSON && core.IsTerminal(d.app.Err), begin: time.Now(), total: total}
}

func (d displays) Pipeline(id string, chunks uint32, estimate string) submit.PipelineProgress {
	bar := newProgress(d.app)
	bar.chunks = chunks
	bar.estimate = estimate
	return pipelineDisplay{api: d.api, id: id, bar: bar}
}

type pipelineDisplay struct {
	api *core.Client
	id  string
	bar *progress
}

func (d pipelineDisplay) Wait(ctx context.Context) (*operatorv1.Pipeline, error) {
	return d.watch(ctx, d.api.Wait)
}

func (d pipelineDisplay) WaitForOutput(ctx context.Context) (*operatorv1.Pipeline, error) {
	return d.watch(ctx, d.api.WaitForOutput)
}

func (d pipelineDisplay) Note(text string) { d.bar.note(text) }

func (d pipelineDisplay) AddTokens(n uint64) {
	d.bar.mu.Lock()
	defer d.bar.mu.Unlock()
	d.bar.tokens += n
}

// progress displays the progress of a pipeline. On a terminal it redraws one line; otherwise it
// prints a line periodically.
type progress struct {
	app    *core.App
	bar    bool
	begin  time.Time
	chunks uint32 // the size of the whole input, if it is known before the pipeline has all of it

	// mu guards the fields below, because explainWaits calls idle and note from its own goroutine.
	mu         sync.Mutex
	estimate   string // the cost of the pipeline's bound, as it was last printed
	warning    string // the warning about unsaved work, once it has been printed
	tokens     uint64 // computed by a language model so far
	last       *operatorv1.Pipeline
	first      *operatorv1.Pipeline // first update of the current stage, the baseline of the time estimate
	firstAt    time.Time            // arrival time of the update stored in first
	printedAt  time.Time
	advancedAt time.Time // when a chunk or a segment last finished or the stage changed
	lineOpen   bool      // the progress line is on the terminal, without a final newline
}

func newProgress(a *core.App) *progress {
	now := time.Now()
	return &progress{app: a, bar: !a.JSON && core.IsTerminal(a.Err), begin: now, advancedAt: now}
}

func (p *progress) update(s *operatorv1.Pipeline) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.Stage != p.last.GetStage() || s.Settled != p.last.GetSettled() || segmentsAdvanced(p.last, s) {
		p.advancedAt = time.Now()
	}
	if s.Rewinds > p.last.GetRewinds() && p.last != nil {
		p.noteLocked("an earlier stage had a wrong output, so the stages after it are computed again")
		p.first = nil
	}
	if s.Estimate != "" && s.Estimate != p.estimate {
		p.estimate = s.Estimate
		p.noteLocked(s.Estimate)
	}
	if s.SegmentWarning != "" && p.warning == "" {
		p.warning = s.SegmentWarning
		p.noteLocked("warning: " + p.warning)
	}
	if s.MoreChunks && p.chunks > 0 {
		s = proto.CloneOf(s)
		s.Chunks, s.MoreChunks = p.chunks, false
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
	estimate := segmentProgress(s) + refereeProgress(s)
	if p.tokens > 0 {
		estimate = fmt.Sprintf(", %.0f tokens/s%s", float64(p.tokens)/time.Since(p.begin).Seconds(), estimate)
	}
	if s.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING && s.Settled > p.first.Settled && !s.MoreChunks {
		estimate += estimateText(time.Since(p.firstAt), uint64(s.Settled-p.first.Settled), uint64(s.Chunks-min(s.Settled, s.Chunks)))
	}
	reused := ""
	if s.Reused > 0 {
		reused = fmt.Sprintf("%d reused, ", s.Reused)
	}
	counts := fmt.Sprintf("%d/%s verified, %d failed", s.Settled-min(s.Failed, s.Settled), chunkTotal(s), s.Failed)
	if s.Stage > 0 && s.Failed > 0 {
		// Failed includes the earlier stages, so it does not tell how many chunks of this stage are verified.
		counts = fmt.Sprintf("%d/%s settled, %d failed in total", s.Settled, chunkTotal(s), s.Failed)
	}
	return fmt.Sprintf("stage %d/%d [%-*s] %s, %s%s%s", s.Stage+1, s.Stages, width,
		barFill[:min(full, width)], counts, reused, time.Since(p.begin).Round(100*time.Millisecond), estimate)
}

// chunkTotal returns the number of chunks in the current stage, with a plus sign if more will follow.
func chunkTotal(p *operatorv1.Pipeline) string {
	if p.MoreChunks {
		return fmt.Sprint(p.Chunks, "+")
	}
	return fmt.Sprint(p.Chunks)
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

// idle returns the time since the pipeline last advanced. It also redraws the line, so that the
// elapsed time keeps counting.
func (p *progress) idle() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lineOpen {
		_ = p.draw() // The next update reports any write error.
	}
	return time.Since(p.advancedAt)
}

// note prints a message above the progress line.
func (p *progress) note(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.noteLocked(text)
}

func (p *progress) noteLocked(text string) {
	if p.lineOpen {
		fmt.Fprint(p.app.Err, "\r\x1b[K")
	}
	p.app.Logf("%s", text)
	if p.lineOpen {
		_ = p.draw() // The next update reports any write error.
	}
}

// finish terminates the progress line if it is still open.
func (p *progress) finish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lineOpen {
		fmt.Fprintln(p.app.Err)
		p.lineOpen = false
	}
}

// uploadProgress displays the progress of an upload that takes more than two seconds. On a terminal
// it redraws one line; otherwise it prints a line periodically.
type uploadProgress struct {
	app   *core.App
	bar   bool
	begin time.Time
	total uint64 // in bytes; 0 if unknown

	mu        sync.Mutex // guards the fields below
	skipped   uint64     // bytes that did not need to be sent
	sent      uint64
	printedAt time.Time
	lineOpen  bool // the progress line is on the terminal, without a final newline
	muted     bool // the pipeline's progress is displayed instead
}

func (p *uploadProgress) Add(n uint64, skipped bool) {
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
	if p.app.JSON || p.muted || took < 2*time.Second || now.Sub(p.printedAt) < interval {
		return
	}
	p.printedAt = now
	done := p.skipped + p.sent
	text := fmt.Sprintf("sent %s of %s", core.FormatBytes(done), core.FormatBytes(p.total))
	if !skipped && n > 0 { // While chunks are skipped, the rate of sending says nothing about the rest.
		text += estimateText(took, p.sent, p.total-min(done, p.total))
	}
	if p.total == 0 {
		text = fmt.Sprintf("sent %s, %s/s", core.FormatBytes(done), core.FormatBytes(uint64(float64(done)/took.Seconds())))
	}
	if !p.bar {
		p.app.Logf("%s", text)
		return
	}
	p.lineOpen = true
	fmt.Fprintf(p.app.Err, "\r\x1b[K%s", text)
}

func (p *uploadProgress) Mute() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.muted = true
}

// Finish erases the progress line.
func (p *uploadProgress) Finish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lineOpen {
		fmt.Fprint(p.app.Err, "\r\x1b[K")
		p.lineOpen = false
	}
}

// estimateText returns a suffix that estimates the remaining time at the rate so far. It returns ""
// if nothing is left or it is too early to estimate.
func estimateText(took time.Duration, done, left uint64) string {
	if done == 0 || left == 0 || took < 2*time.Second {
		return ""
	}
	estimate := time.Duration(float64(took) * min(float64(left)/float64(done), 1e6))
	if estimate > 10*time.Minute {
		return ", about " + strings.TrimSuffix(estimate.Round(time.Minute).String(), "0s") + " left"
	}
	return ", about " + estimate.Round(time.Second).String() + " left"
}

// refereeProgress returns a suffix for the progress of a stage that has all its results and is still being checked.
func refereeProgress(p *operatorv1.Pipeline) string {
	if p.State != operatorv1.PipelineState_PIPELINE_STATE_RUNNING || p.Sample == nil || p.Settled < p.Chunks ||
		p.MoreChunks {
		return ""
	}
	text := fmt.Sprintf(", waiting for the referee: %d checked", p.Sample.Checked)
	if p.Sample.Recomputed > 0 {
		text += fmt.Sprintf(", %d recomputed", p.Sample.Recomputed)
	}
	if left := time.Until(time.UnixMicro(p.CheckDueUs)); left > 0 {
		text += ", " + sample.Roughly(left) + " left"
	}
	if p.UncheckedOutputChanged {
		text += "; " + sample.Changed
	}
	return text
}

// A waitFunc is a method of the client that waits for a pipeline.
type waitFunc func(ctx context.Context, id string, update func(*operatorv1.Pipeline) error) (*operatorv1.Pipeline, error)

// watch returns the result of wait. Meanwhile, it displays the progress and explains long waits.
func (d pipelineDisplay) watch(ctx context.Context, wait waitFunc) (*operatorv1.Pipeline, error) {
	defer d.bar.finish()
	defer startExplainingWaits(ctx, d.bar.app, d.api, pipelineTarget(d.api, d.id, d.bar.idle, d.bar.note))()
	return wait(ctx, d.id, d.bar.update)
}
