package checks

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// samplerTick is the interval at which a sampler looks for catches and expired waits.
	samplerTick = 200 * time.Millisecond
	// maxSamplerPause is the pause after a failure, and the longest one for the referee's budget.
	maxSamplerPause = 2 * time.Second
	// maxRecording is the number of a pipeline's checks that may wait for their jobs' appends.
	maxRecording = 32
	// deferralInterval is the least time between two estimates of a first check, each of which reads the chunk's job.
	deferralInterval = time.Minute
)

// A sampler is the shell around the sample.Planner of one pipeline. One goroutine owns its fields.
type sampler struct {
	samples  *Samples
	pipeline actors.Address
	planner  *sample.Planner
	began    time.Time
	views    <-chan sample.View

	// Each check has a goroutine. It sends to running whenever the referee's run begins or stalls, then to computed,
	// and to recorded once the jobs have its result. A check with an early result counts as recording from the start.
	running              chan bool
	advanced             chan advance // unbuffered, so that no progress arrives after its check
	computed, recorded   chan runningCheck
	computing, recording int
	avoided              []*eventv1.Party // the workers that the dispatcher avoids

	// draw ends with the draw in which the latest check began, and is nil afterwards. It stops the checks of chunks
	// in segments, which could keep the referee from the next draw for hours.
	draw    context.Context
	endDraw context.CancelFunc
	draws   uint32

	caughtAfter events.Position // the catches up to this position are known; 0 before the first look
	checksAt    time.Duration   // no check starts before this time
	commandsAt  time.Duration   // the same for commands
	earlyAt     time.Duration   // the same for checks with early results
	deferralAt  time.Duration   // the same for estimates of the first check
	long        bool            // the latest chunk was long
	// postponed holds the flags for the next request of each chunk that must be repeated.
	postponed map[chunkstate.Ref]sample.Request
}

func newSampler(s *Samples, id string, view sample.View, views <-chan sample.View) *sampler {
	cfg := sample.Config{
		Pipeline:     id,
		Secret:       s.cfg.secret(),
		Referees:     s.referees.machines(),
		WrongResults: int(admission.QuarantineRules(s.cfg.Policy().GetAdmission().GetQuarantine()).WrongResults),
	}
	if len(cfg.Secret) == 0 {
		cfg.Secret = []byte(rand.Text())
	}
	return &sampler{
		samples:   s,
		pipeline:  actors.PipelineAddress(id),
		planner:   sample.NewPlanner(cfg, view),
		began:     time.Now(),
		views:     views,
		draws:     view.Run.Draws(),
		running:   make(chan bool, s.referees.sampleRuns()), // The sandbox need not wait for the sampler.
		postponed: map[chunkstate.Ref]sample.Request{},
		advanced:  make(chan advance),
		computed:  make(chan runningCheck),
		recorded:  make(chan runningCheck),
	}
}

func (s *sampler) now() time.Duration { return time.Since(s.began) }

func (s *sampler) run(ctx context.Context) {
	tick := time.NewTicker(samplerTick)
	defer tick.Stop()
	defer s.avoid(nil)
	for ctx.Err() == nil {
		s.sendCommands(ctx)
		s.startChecks(ctx)
		s.deferLongCheck(ctx)
		select {
		case view := <-s.views:
			s.observe(view)
		case running := <-s.running:
			if running {
				s.planner.RunBegins(s.now())
			} else {
				s.planner.RunEnds(s.now())
			}
		case a := <-s.advanced:
			s.planner.Advance(a.check, a.progress, s.now())
		case c := <-s.computed:
			s.afterRun(c)
		case c := <-s.recorded:
			s.afterRecord(c)
		case <-tick.C:
			s.samples.removeIfMoved(s.pipeline.ID)
			_ = s.learnCatches(ctx, false) // The next tick tries again, and a stage cannot complete without it.
		case <-ctx.Done():
		}
	}
}

func (s *sampler) observe(view sample.View) {
	s.planner.Observe(view, s.now())
	s.avoid(view.Run.Barred())
	if s.draw != nil && view.Run.Draws() != s.draws {
		s.endDraw()
		s.draw = nil
	}
	s.draws = view.Run.Draws()
}

func (s *sampler) avoid(workers []*eventv1.Party) {
	if !slices.Equal(workers, s.avoided) {
		s.avoided = workers
		s.samples.host.Avoid(s.pipeline.ID, workers)
	}
}

func (s *sampler) observeLatest() {
	select {
	case view := <-s.views:
		s.observe(view)
	default:
	}
}

var errNotClosed = errors.New("the pipeline has not closed the sample")

// sendCommands sends the planner's commands until it has none.
func (s *sampler) sendCommands(ctx context.Context) {
	for ctx.Err() == nil && s.now() >= s.commandsAt {
		cmd, err := s.nextCommand(ctx)
		if cmd == nil && err == nil {
			return
		}
		if err == nil {
			_, err = s.samples.host.Perform(ctx, s.pipeline, cmd)
		}
		s.samples.removeIfMoved(s.pipeline.ID)
		s.observeLatest()
		if err == nil && cmd.GetCloseSample() != nil && s.planner.Waits(cmd.GetCloseSample().Stage) {
			err = errNotClosed
		}
		if err != nil && ctx.Err() == nil {
			s.samples.cfg.Logger.Debug("cannot advance a pipeline's sample; trying again",
				"pipeline", s.pipeline.ID, "error", err)
			s.planner.Reset(s.now())
			s.commandsAt = s.now() + samplerTick
		}
	}
}

// nextCommand returns the planner's next command. It closes a sample only when all that the referee
// has found so far, for any pipeline, has been taken into account.
func (s *sampler) nextCommand(ctx context.Context) (*eventv1.Command, error) {
	cmd := s.planner.Command(s.now())
	if cmd.GetCloseSample() == nil {
		return cmd, nil
	}
	if s.recording > 0 {
		return nil, nil
	}
	if err := s.learnCatches(ctx, true); err != nil {
		return nil, err
	}
	s.observeLatest()
	return s.planner.Command(s.now()), nil
}

// learnCatches passes on the workers that were caught since the pipeline was submitted.
func (s *sampler) learnCatches(ctx context.Context, current bool) error {
	cfg := s.samples.cfg
	if cfg.Caught == nil {
		return nil
	}
	if s.caughtAfter == 0 {
		submission, _, err := logread.Required(cfg.Log, s.pipeline.Stream()).First(ctx)
		if err != nil {
			return err
		}
		s.caughtAfter = submission.Pos
	}
	workers, until, err := cfg.Caught(ctx, s.caughtAfter, current)
	if err != nil {
		return err
	}
	s.caughtAfter = max(s.caughtAfter, until)
	s.planner.Catch(workers)
	return nil
}

// startChecks starts no more checks than the referee can run at once. Further ones could overtake
// each other, and the sample counts only up to the first chunk that is missing.
func (s *sampler) startChecks(ctx context.Context) {
	for s.recording < maxRecording && s.now() >= s.earlyAt {
		check, ok := s.planner.NextEarly()
		if !ok {
			break
		}
		s.start(ctx, check)
	}
	for s.computing < s.samples.referees.sampleRuns() && s.recording < maxRecording && s.now() >= s.checksAt {
		check, ok := s.planner.Next(s.now())
		if !ok {
			return
		}
		s.start(ctx, check)
	}
}

func (s *sampler) start(ctx context.Context, check sample.Check) {
	*s.counter(check)++
	c := runningCheck{Check: check, request: s.postponed[check.Ref]}
	c.request.Long = c.request.Long || s.long
	c.request.Awaited = check.First || check.Early != nil
	if s.draw == nil {
		s.draw, s.endDraw = context.WithCancel(ctx)
	}
	c.draw = s.draw
	delete(s.postponed, check.Ref)
	s.samples.wg.Go(func() { s.runCheck(ctx, c) })
}

// counter returns the count that includes a check until it is computed.
func (s *sampler) counter(c sample.Check) *int {
	if c.Early != nil {
		return &s.recording
	}
	return &s.computing
}

// pause delays the next checks of the same kind.
func (s *sampler) pause(c sample.Check, d time.Duration) {
	s.checksAt = s.now() + d
	if c.Early != nil {
		s.earlyAt = s.checksAt
	}
}

func (s *sampler) afterRun(c runningCheck) {
	*s.counter(c.Check)--
	if c.ran {
		s.long = c.answer.Long
		s.planner.Spend(c.answer)
	}
	if c.running {
		s.planner.RunEnds(s.now())
	}
	switch {
	case c.hasResult() && c.Submission != nil:
		s.planner.Hold(c.Check, c.early())
	case c.hasResult():
		s.recording++
	case c.answer.Ruling == nil:
		s.postponed[c.Ref] = c.answer.Next()
		s.planner.Postpone(c.Check)
		s.pause(c.Check, min(c.answer.Wait, maxSamplerPause))
	default:
		s.samples.cfg.Logger.Warn("the referee cannot check a chunk", "job", c.Jobs[0], "reason", c.answer.Ruling.Detail)
		s.planner.Fail(c.Check, c.answer.Ruling.Detail)
		s.pause(c.Check, maxSamplerPause)
	}
}

func (s *sampler) afterRecord(c runningCheck) {
	s.recording--
	s.planner.Catch(c.caught)
	if c.err != nil {
		s.planner.Postpone(c.Check)
		s.pause(c.Check, samplerTick)
		return
	}
	s.planner.Done(c.Check, c.output(), s.now())
}
