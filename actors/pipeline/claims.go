package pipeline

import (
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Claim identifies the job, and the round of that job, that is responsible for a chunk. Only that
// job's outcome is recorded for the chunk.
type Claim struct {
	Job   string // the job's ID; empty for the job that the pipeline submitted before any resumption
	Round uint32
}

// Reopened maps each chunk of a stage whose job was requeued or replaced to the job and round that
// are now responsible for it. For every other chunk, that is round 1 of the job that the pipeline
// submitted. It is derived from the chunks' records, and copied on write.
type Reopened map[uint32]Claim

// claimOf returns the job and round that a report comes from.
func claimOf(j *eventv1.SettledJob) Claim { return Claim{Job: j.Job, Round: max(j.Round, 1)} }

// claims decides which job is responsible for each chunk of one stage. It is a read-only view of the fields of
// [State] on which that depends. They do not include the pipeline's phase, so callers check whether the stage
// still accepts reports.
type claims struct {
	chunkstate.Position
	submitted uint32
	resumable bool // see State.underRules4
	results   Results
}

func (s *State) claims() claims {
	return claims{Position: s.chunkPosition(), submitted: s.Submitted, resumable: s.underRules4(), results: s.Results}
}

// of returns the job and round that are currently responsible for a chunk of the stage.
func (cl claims) of(chunk uint32) Claim {
	return Claim(cl.Responsible(chunkstate.Ref{Stage: cl.Stage, Chunk: chunk}, cl.results.table.At(chunk)))
}

// isResponsible reports whether a report comes from the job that may set its chunk's outcome. A
// chunk takes a reused verdict only while it waits for a job that no user has touched. Afterwards
// it accepts only the correction of a reused verdict.
func (cl claims) isResponsible(j *eventv1.SettledJob) bool {
	r := cl.results.table.At(j.Chunk)
	if r.Reused {
		return j.Reused != "" && j.Corrected
	}
	if j.Reused != "" {
		return !r.Claimed() && !r.Settled
	}
	return cl.of(j.Chunk) == claimOf(j)
}

// isSuccessor reports whether j comes from a successor of the claim: a later round of the same job,
// or an edited job that replaces it. Reports can be reordered, so the first report of a successor
// may be its outcome.
func (cl claims) isSuccessor(claim Claim, j *eventv1.SettledJob) bool {
	reported := claimOf(j)
	if reported.Job == claim.Job {
		return reported.Round > claim.Round
	}
	return j.ReplacedRound >= claim.Round && j.Replaces == cl.IDs.Resolve(cl.Stage, j.Chunk, claim.Job)
}

// transfer returns a fact that lists the chunks for which a later round or a replacement job
// becomes responsible. It also lists the open jobs that are not needed, because their chunk has an
// output or another job is responsible for it.
func (cl claims) transfer(jobs []*eventv1.SettledJob) *eventv1.ChunksReopened {
	next := Reopened{}
	fact := &eventv1.ChunksReopened{Stage: cl.Stage}
	for _, j := range jobs {
		if j.Chunk >= cl.submitted || j.Reused != "" {
			continue
		}
		claim, ok := next[j.Chunk]
		if !ok {
			claim = cl.of(j.Chunk)
		}
		reported := claimOf(j)
		sameOrEarlierRound := reported.Job == claim.Job && reported.Round <= claim.Round
		switch {
		case sameOrEarlierRound:
		case cl.results.Output(j.Chunk) == nil && cl.isSuccessor(claim, j):
			next[j.Chunk] = reported
		case j.Open:
			fact.Unneeded = append(fact.Unneeded, cl.IDs.Resolve(cl.Stage, j.Chunk, reported.Job))
		}
	}
	for _, chunk := range slices.Sorted(maps.Keys(next)) {
		c := next[chunk]
		fact.Chunks = append(fact.Chunks, &eventv1.ReopenedChunk{
			Chunk: chunk, Job: cl.IDs.Resolve(cl.Stage, chunk, c.Job), Round: c.Round, Hole: cl.results.Failed(chunk),
		})
	}
	return fact
}

// claimedJobs returns the IDs of the requeued and edited jobs that are responsible for a chunk without an
// outcome. If the pipeline cannot be resumed, the ranges of unclaimed include these chunks. An effect for such
// a range reaches a requeued original job, so that job is left out here.
func (cl claims) claimedJobs() []string {
	var jobs []string
	for chunk, r := range cl.results.table.All() {
		c := r.History().Claim
		reachedByRange := c.Job == "" && !cl.resumable
		if r.Claimed() && !r.Settled && !reachedByRange {
			jobs = append(jobs, cl.IDs.Resolve(cl.Stage, chunk, c.Job))
		}
	}
	return jobs
}

// unclaimed returns the ranges of submitted chunks without an outcome. For a pipeline that can be
// resumed, it leaves out the chunks of requeued and edited jobs, which may be from before a resumption.
func (cl claims) unclaimed() []Range {
	return cl.results.open(cl.submitted, func(chunk uint32) bool {
		return cl.results.table.At(chunk).Claimed() && cl.resumable
	})
}

// reopenJobs returns the effects that make the claimed jobs report their outcome again.
func (cl claims) reopenJobs() []actors.Effect {
	var effects []actors.Effect
	for _, job := range cl.claimedJobs() {
		effects = append(effects, actors.Tell{To: actors.JobAddress(job), Command: &eventv1.Command{
			Kind: &eventv1.Command_ReopenJob{ReopenJob: &eventv1.ReopenJob{}},
		}})
	}
	return effects
}
