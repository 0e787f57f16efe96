package checks

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// fuelClaimRules is the first rules version in which claims of fuel are checked.
	fuelClaimRules = 7
	// maxFuelHistories limits FuelClaims.histories. Forgetting a stage costs one more check.
	maxFuelHistories = 4096
)

// FuelClaims has the referee check the implausible claims of fuel in pipelines with a bound; see
// sample.FuelHistory. Each process keeps the histories of its own jobs, in memory only.
//
// All first results of a stage are implausible, and one check usually settles them all. The claims of a
// stage are therefore checked one at a time. The runs use the budget of samples.
type FuelClaims struct {
	host     Host
	referees *Referees
	seed     maphash.Seed // the secret from which each job's random number is derived

	// ctx ends when run returns. Jobs can be loaded before run is called.
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu        sync.Mutex // guards the fields below
	histories *lru.Cache[stageID, sample.FuelHistory]
	// waiting has an entry, which may be empty, for each stage whose goroutine is running. The jobs in it
	// are open, so the pipeline's window bounds their number.
	waiting map[stageID][]actors.Referee
}

type stageID struct {
	pipeline string
	stage    uint32
}

func stageOf(spec *eventv1.JobSpec) stageID {
	return stageID{pipeline: spec.Pipeline, stage: spec.Stage}
}

func newFuelClaims(host Host, referees *Referees) *FuelClaims {
	f := &FuelClaims{host: host, referees: referees, seed: maphash.MakeSeed(), waiting: map[stageID][]actors.Referee{}}
	f.histories, _ = lru.New[stageID, sample.FuelHistory](maxFuelHistories) // It fails only for a size below 1.
	f.ctx, f.stop = context.WithCancel(context.Background())
	return f
}

// forget discards the histories of a pipeline's stages.
func (f *FuelClaims) forget(pipeline string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, stage := range f.histories.Keys() {
		if stage.pipeline == pipeline {
			f.histories.Remove(stage)
		}
	}
}

// boundedJob returns the state of an entity if it is a job of a pipeline with a bound, and its fuel is paid for.
func boundedJob(entity actors.Entity) (*job.State, bool) {
	s, ok := entity.Look().(*job.State)
	return s, ok && s.Spec.GetSampling() == eventv1.Sampling_SAMPLING_BOUNDED && !segment.Chained(s.Spec)
}

// Prepare sets the threshold in a job's command, which is about to be decided under the given rules.
func (f *FuelClaims) Prepare(entity actors.Entity, cmd *eventv1.Command, rules uint32) {
	var threshold uint64
	if s, ok := boundedJob(entity); ok && s.Pending == 1 && rules >= fuelClaimRules {
		f.mu.Lock()
		threshold = f.threshold(stageOf(s.Spec), s.ID)
		f.mu.Unlock()
	}
	sample.SetFuelThreshold(cmd, threshold)
}

// threshold returns the least claim of a job that must be checked. The caller holds mu.
func (f *FuelClaims) threshold(stage stageID, job string) uint64 {
	history, _ := f.histories.Get(stage)
	return history.Threshold(maphash.String(f.seed, job))
}

// Appended adds a job's verdict to the history of its stage. A check for the sample that confirms a
// verdict adds nothing, because workers could otherwise notice it.
func (f *FuelClaims) Appended(entity actors.Entity, facts []events.Fact) {
	s, ok := boundedJob(entity)
	if !ok || len(facts) == 0 {
		return
	}
	verdict, ok := facts[len(facts)-1].(*eventv1.TaskVerified)
	if !ok {
		return
	}
	exaggerated := slices.ContainsFunc(s.Slots, func(slot job.Slot) bool { return slot.Result.Fuel > verdict.Fuel })
	stage := stageOf(s.Spec)
	f.mu.Lock()
	defer f.mu.Unlock()
	history, _ := f.histories.Get(stage)
	switch {
	case exaggerated && s.Checked():
		f.histories.Add(stage, history.Refute(verdict.Fuel))
	case !verdict.Corrects:
		f.histories.Add(stage, history.Accept(verdict.Fuel, s.Checked()))
	}
}

// request queues the check of a claim.
func (f *FuelClaims) request(x actors.Referee) {
	stage := stageOf(x.Spec)
	f.mu.Lock()
	defer f.mu.Unlock()
	waiting, running := f.waiting[stage]
	f.waiting[stage] = append(waiting, x)
	if !running && f.ctx.Err() == nil {
		f.wg.Go(func() { f.serve(stage) })
	}
}

// serve answers the claims of a stage until none is waiting.
func (f *FuelClaims) serve(stage stageID) {
	var q sample.Request
	for f.ctx.Err() == nil {
		plausible, next := f.take(stage)
		for _, id := range plausible {
			f.referees.record(id, &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_SPARED})
		}
		if next == nil {
			return
		}
		if !f.check(next, &q) {
			f.request(*next)
		}
	}
}

// take removes the claims that have become plausible from a stage's queue, and the oldest other one. If
// there is no other one, the stage's goroutine MUST end.
func (f *FuelClaims) take(stage stageID) (plausible []string, next *actors.Referee) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var rest []actors.Referee
	for _, x := range f.waiting[stage] {
		if x.ClaimedFuel < f.threshold(stage, x.Job) {
			plausible = append(plausible, x.Job)
		} else {
			rest = append(rest, x)
		}
	}
	if len(rest) == 0 {
		delete(f.waiting, stage)
		return plausible, nil
	}
	f.waiting[stage] = rest[1:]
	return plausible, &rest[0]
}

// check computes a chunk and passes the result to its job. It returns false if that must be tried again.
func (f *FuelClaims) check(x *actors.Referee, q *sample.Request) bool {
	to := actors.JobAddress(x.Job)
	state, _, _ := f.host.Inspect(f.ctx, to) // A job that cannot be read is assumed to need the run.
	if s, _ := state.(job.State); s.Phase > job.Open || !f.host.Near(to) {
		return true
	}
	ctx, stop := f.referees.untilCancelled(f.ctx, x.Job)
	defer stop()
	q.Spec = x.Spec
	answer := f.referees.runSample(f.ctx, ctx, *q)
	*q = answer.Next()
	if answer.Ruling == nil || ctx.Err() != nil {
		_ = ctxtime.Sleep(ctx, min(answer.Wait, maxSamplerPause)) // The caller notices a shutdown.
		return false
	}
	_, err := f.host.Perform(ctx, to, &eventv1.Command{
		Kind: &eventv1.Command_RecordReferee{RecordReferee: answer.Ruling},
	})
	erased := errors.Is(err, actors.ErrErasing) // A deletion of the same bytes has erased the output.
	if erased || answer.Ruling.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
		_ = ctxtime.Sleep(ctx, maxSamplerPause)
	}
	return !erased
}

func (f *FuelClaims) run(ctx context.Context) {
	<-ctx.Done()
	f.mu.Lock()
	f.stop()
	f.mu.Unlock()
	f.wg.Wait()
}
