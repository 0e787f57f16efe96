package referee

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/referee/dispute"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	traceTimeout  = 5 * time.Minute // limit for one call of trace; after it, the whole chunk must be run
	answerTimeout = time.Minute     // per request to a worker
)

var (
	errNoAnswer        = errors.New("no answer")
	errBudgetExhausted = errors.New("the referee has used up its CPU time for this minute")
)

// trace resolves a dispute about a multi-pass kernel. It asks the workers for intermediate states
// to find the pass in which they diverge, and computes a few workgroups of that pass. It returns
// nil if this fails for any reason.
func (r *Referee) trace(ctx context.Context, spec *eventv1.JobSpec, k *wgsl.Kernel, candidates []actors.Candidate) *eventv1.RecordReferee {
	ctx, cancel := context.WithTimeout(ctx, traceTimeout)
	defer cancel()
	f, err := dispute.Trace(ctx, k, candidates, traceRunner{partRunner{r, spec}})
	if err != nil {
		return nil
	}
	return &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED, RefutedSlots: f.Slots, Evidence: f.Evidence,
		Detail: describeFinding(f, len(k.Plan().Passes)),
	}
}

// describeFinding describes which part of a multi-pass kernel was computed.
func describeFinding(f dispute.Finding, passes int) string {
	if len(f.Passes) == 0 {
		return "0 workgroups: no run can produce that result"
	}
	slices.Sort(f.Passes)
	list := strings.Trim(strings.ReplaceAll(fmt.Sprint(f.Passes), " ", ", "), "[]")
	return fmt.Sprintf("%s in pass %s of %d", phrase.Count(f.Groups, "workgroup"), list, passes)
}

// traceRunner implements dispute.Court for one job. It queries a worker with a job that only that
// worker may run, which the worker cannot distinguish from an ordinary job.
type traceRunner struct{ partRunner }

func (c traceRunner) Ask(ctx context.Context, worker []byte, k *wgsl.Kernel) (said actors.Candidate, job string, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	_, module, _ := k.Twin()
	ref, err := c.r.blobs.Put(ctx, module)
	if err != nil {
		return said, "", err
	}
	if c.spec.Pool == "" { // A member of a pool fetches the module with a ticket.
		defer c.r.public.retain([32]byte(ref.Sha256))()
	}
	spec := proto.CloneOf(c.spec)
	spec.Module, spec.FuelLimit, spec.Only = ref.Sha256, k.Cost(), worker
	spec.Output = &eventv1.OutputSpec{MaxBytes: uint64(k.Output())}
	ruling, job := c.r.jobs.compute(ctx, spec, byPolicy, func() bool { return c.r.jobs.connected(worker, spec) })
	if ruling == nil {
		return said, "", errNoAnswer
	}
	return actors.Candidate{Status: ruling.Status, Fuel: ruling.Fuel, Output: ruling.Output}, job, nil
}

func (c traceRunner) Step(ctx context.Context, module []byte, fuel uint64, state []byte) ([]byte, error) {
	c.r.sandboxMu.Lock()
	defer c.r.sandboxMu.Unlock()
	if !c.r.budget.await(ctx, budgetTimeout, 0) {
		return nil, errBudgetExhausted
	}
	defer c.r.budget.meter(c.r.box)()
	return c.run(ctx, module, fuel, state)
}

// moduleSet is a reference-counted set of module hashes. The zero value is empty and ready to use.
type moduleSet struct {
	mu   sync.Mutex
	refs map[[32]byte]int // reference counts; guarded by mu
}

func (l *moduleSet) retain(module [32]byte) (release func()) {
	l.adjust(module, 1)
	return func() { l.adjust(module, -1) }
}

func (l *moduleSet) adjust(module [32]byte, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.refs == nil {
		l.refs = map[[32]byte]int{}
	}
	if l.refs[module] += n; l.refs[module] == 0 {
		delete(l.refs, module)
	}
}

func (l *moduleSet) has(module [32]byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.refs[module] > 0
}
