package host

import (
	"context"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/host/internal/checks"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Referee runs chunks in the orchestrator's own sandbox. It may also implement [LongRunner], [Refuter] and [Spotter].
type Referee interface {
	// Run computes a chunk. It returns early when ctx is done.
	//
	// check is true if the run only verifies a result that the votes have already decided. Such a
	// run does not wait for the referee's CPU budget, and leaves a part of the budget for disputes.
	// If too little is left, the outcome is NO_BUDGET and the job asks again later.
	Run(ctx context.Context, spec *eventv1.JobSpec, check bool) *eventv1.RecordReferee
}

// LongRunner is an optional interface of a [Referee] that computes long chunks apart from short ones. The host then
// gives long chunks their own queue, and calls these methods instead of Run for disputes, checks and reviews.
type LongRunner interface {
	// RunShort is like Run, but soon gives up on a long chunk, and then returns nil.
	RunShort(ctx context.Context, spec *eventv1.JobSpec, check bool) *eventv1.RecordReferee
	// RunLong computes a chunk for which RunShort returned nil. It may wait for CPU budget without a time limit, but
	// returns early when ctx is done. The host makes one call at a time.
	RunLong(ctx context.Context, spec *eventv1.JobSpec) *eventv1.RecordReferee
}

// Refuter is an optional interface of a [Referee] that can compute a part of a chunk.
type Refuter interface {
	// Refute computes a part of a disputed chunk to separate the wrong results from those that may be right. It returns
	// nil if the whole chunk has to be run. It may be called concurrently, and MUST return soon after ctx is done.
	Refute(ctx context.Context, spec *eventv1.JobSpec, candidates []actors.Candidate) *eventv1.RecordReferee
}

// Spotter is an optional interface of a [Referee] that can run spot checks: it computes the parts of a chunk that a
// seed selects, and compares them with the accepted result.
type Spotter interface {
	// HasSpots reports whether the job's module has parts that can be computed separately.
	HasSpots(ctx context.Context, spec *eventv1.JobSpec) bool
	// Spot recomputes the parts of the chunk that seed selects. The outcome is PART_RIGHT if they
	// match the accepted result, and REFUTED, with that result's slots, if they do not. Any other
	// outcome gives the reason why the check did not run. Spot never waits for the referee's CPU
	// budget.
	Spot(ctx context.Context, spec *eventv1.JobSpec, accepted actors.Candidate, seed []byte) *eventv1.RecordReferee
}

// Package checks finds the optional interfaces by type assertions to its own declarations, which must match these.
var (
	_ checks.LongRunner = LongRunner(nil)
	_ checks.Refuter    = Refuter(nil)
	_ checks.Spotter    = Spotter(nil)
)

func newChecks(h *Host) *checks.Checks {
	c := &h.cfg
	return checks.New(checks.Config{
		Log: c.Log, Node: c.Node, Logger: c.Logger, Policy: c.Policy, Referee: c.Referee, RefereeQueue: c.RefereeQueue,
		RefereeRuns: c.RefereeRuns, RingerKey: c.RingerKey, Agreed: c.Agreed, Caught: c.Caught, Paid: c.Paid, Blobs: c.Blobs,
		Restores:  c.Restores,
		Confirmed: func(x actors.CountWork) { h.workCounts.count(x) },
	}, checksHost{h})
}

// checksHost implements checks.Host.
type checksHost struct{ *Host }

func (h checksHost) Perform(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	return h.perform(ctx, to, cmd)
}

func (h checksHost) OwnedShards() (owned, total int) {
	for _, s := range h.shards {
		if s.isOwned() {
			owned++
		}
	}
	return owned, len(h.shards)
}

func (h checksHost) UseKey(key allowance.Key, opening uint32) {
	h.toDispatcher(&newDrawKey{key: key, opening: opening})
}

func (h checksHost) HasEligibleWorker(
	ctx context.Context, spec *eventv1.JobSpec, barred []actors.Holder,
) (bool, error) {
	return query(ctx, h.Host, func(d *dispatcher) bool { return d.matcher.Anyone(spec, barred) })
}

func (h checksHost) ChunkSpec(x actors.SubmitChunks) (*eventv1.JobSpec, error) {
	manifest, err := h.chunks.manifest(x.Manifest)
	if err != nil {
		return nil, err
	}
	inputs, err := chunksOf(manifest, x.From-x.First, x.To-x.First)
	if err != nil {
		return nil, err
	}
	return sample.ChunkSpec(x, x.From, inputs[0]), nil
}

// avoidWorkers is the dispatcher's message for dispatch.Matcher.Avoid.
type avoidWorkers struct {
	pipeline string
	workers  []*eventv1.Party
}

func (h checksHost) Avoid(pipeline string, workers []*eventv1.Party) {
	h.toDispatcher(&avoidWorkers{pipeline: pipeline, workers: workers})
}
