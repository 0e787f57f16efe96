package leaderboard

import (
	"context"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	jobactor "github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A job holds what is needed to attribute a verdict to workers.
type job struct {
	Bounded  bool // whether a sample with a bound covers the job
	Replicas []replica

	// These are set only in a job that was read from the log.
	computation jobactor.ReuseKey
	verdict     *eventv1.TaskVerified
	chain       segment.Chain
}

type replica struct {
	Slot   uint32
	Worker []byte
}

func newJob(spec *eventv1.JobSpec) *job {
	return &job{Bounded: spec.GetSampling() == eventv1.Sampling_SAMPLING_BOUNDED}
}

func (j *job) addReplica(f *eventv1.ReplicaReturned) {
	j.Replicas = append(j.Replicas, replica{Slot: f.Slot, Worker: f.Worker})
}

// A change adds one verdict to the counts of its workers, or removes it.
type change struct {
	job     string
	workers [][]byte
	fuel    uint64
	removes bool
}

// change returns the change that adds or removes a verdict of the job.
func (j *job) change(id string, verdict *eventv1.TaskVerified, removes bool) change {
	c := change{job: id, fuel: verdict.Fuel, removes: removes}
	if verdict.Basis == eventv1.VerdictBasis_VERDICT_BASIS_SINGLE && !j.Bounded {
		return c
	}
	for _, r := range j.Replicas {
		if slices.Contains(verdict.Agreeing, r.Slot) {
			c.workers = append(c.workers, r.Worker)
		}
	}
	return c
}

// readJob returns a job as it was before a position of the log.
func (x *Index) readJob(ctx context.Context, id string, before events.Position) (*job, error) {
	j := new(job)
	for e, err := range logread.Deletable(x.log, actors.JobAddress(id).Stream()).Entries(ctx, events.Span{}) {
		if err != nil && !logread.Undecodable(err) {
			return nil, err
		}
		if e.Pos >= before {
			break
		}
		j.chain = j.chain.Apply(e.Fact)
		switch f := e.Fact.(type) {
		case *eventv1.JobSubmitted:
			j = newJob(f.Spec)
			j.chain.Spec = f.Spec
			j.computation = jobactor.ReuseKeyOf(f.Spec)
		case *eventv1.ReplicaReturned:
			j.addReplica(f)
		case *eventv1.TaskVerified:
			j.verdict = f
		case *eventv1.JobDeadLettered:
			j.verdict = nil
		}
	}
	return j, nil
}

// changesOfJob returns the job before a fact that ends, corrects or reopens it, and the changes that the fact causes.
func (x *Index) changesOfJob(
	ctx context.Context, id string, at events.Position, fact events.Fact,
) (j *job, changes []change, err error) {
	j = x.state.Open[id]
	if j == nil {
		j, err = x.readJob(ctx, id, at)
		if err != nil {
			return nil, nil, err
		}
	}
	if j.verdict != nil && !x.state.Revoked[id] {
		changes = append(changes, j.change(id, j.verdict, true))
	}
	if verdict, ok := fact.(*eventv1.TaskVerified); ok {
		changes = append(changes, j.change(id, verdict, false))
	}
	return j, changes, nil
}

// evolveJob keeps the open jobs current. earlier is the result of changesOfJob, if the fact has one.
func (s *state) evolveJob(id string, earlier *job, fact events.Fact) {
	switch f := fact.(type) {
	case *eventv1.JobSubmitted:
		s.Open[id] = newJob(f.Spec)
	case *eventv1.JobRequeued:
		s.Open[id] = earlier
	case *eventv1.ReplicaReturned:
		if j := s.Open[id]; j != nil {
			j.addReplica(f)
		}
	case *eventv1.TaskVerified, *eventv1.JobDeadLettered, *eventv1.JobCancelled:
		delete(s.Open, id)
		delete(s.Revoked, id)
	}
}
