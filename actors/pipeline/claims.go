package pipeline

import (
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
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
// submitted. The map is copied on write.
type Reopened map[uint32]Claim

// claimOf returns the job and round that a report comes from.
func claimOf(j *eventv1.SettledJob) Claim { return Claim{Job: j.Job, Round: max(j.Round, 1)} }

// claims decides which job is responsible for each chunk of one stage. It is a read-only view of the fields of
// [State] on which that depends. They do not include the pipeline's phase, so callers check whether the stage
// still accepts reports.
type claims struct {
	ids         jobIDs
	stage       uint32
	submitted   uint32
	resumptions uint32
	resumable   bool // see State.underRules4
	results     Results
	reopened    Reopened
}

func (s *State) claims() claims {
	return claims{
		ids:         s.jobIDs(),
		stage:       s.Stage,
		submitted:   s.Submitted,
		resumptions: s.Resumptions,
		resumable:   s.underRules4(),
		results:     s.Results,
		reopened:    s.Reopened,
	}
}

// with returns a copy of the reopened chunks with the given claims added.
func (cl claims) with(chunks []*eventv1.ReopenedChunk) Reopened {
	next := make(Reopened, len(cl.reopened)+len(chunks))
	maps.Copy(next, cl.reopened)
	for _, c := range chunks {
		claim := Claim{Job: c.GetJob(), Round: c.GetRound()}
		if claim.Job == cl.ids.original(cl.stage, c.GetChunk()) {
			claim.Job = ""
		}
		next[c.GetChunk()] = claim
	}
	return next
}

// of returns the job and round that are currently responsible for a chunk of the stage.
func (cl claims) of(chunk uint32) Claim {
	if c, ok := cl.reopened[chunk]; ok {
		return c
	}
	resumptions := cl.resumptions
	if cl.results.Settled(chunk) && !cl.results.reused(chunk) {
		resumptions = uint32(cl.results.source(chunk))
	}
	if resumptions == 0 {
		return Claim{Round: 1}
	}
	return Claim{Job: cl.ids.resumed(resumptions, cl.stage, chunk), Round: 1}
}

// isResponsible reports whether a report comes from the job that may set its chunk's outcome. A
// chunk takes a reused verdict only while it waits for a job that no user has touched. Afterwards
// it accepts only the correction of a reused verdict.
func (cl claims) isResponsible(j *eventv1.SettledJob) bool {
	if cl.results.reused(j.Chunk) {
		return j.Reused != "" && j.Corrected
	}
	if j.Reused != "" {
		_, claimed := cl.reopened[j.Chunk]
		return !claimed && !cl.results.Settled(j.Chunk)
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
	return j.ReplacedRound >= claim.Round && j.Replaces == cl.ids.resolve(cl.stage, j.Chunk, claim.Job)
}

// transfer returns a fact that lists the chunks for which a later round or a replacement job
// becomes responsible. It also lists the open jobs that are not needed, because their chunk has an
// output or another job is responsible for it.
func (cl claims) transfer(jobs []*eventv1.SettledJob) *eventv1.ChunksReopened {
	next := Reopened{}
	fact := &eventv1.ChunksReopened{Stage: cl.stage}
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
			fact.Unneeded = append(fact.Unneeded, cl.ids.resolve(cl.stage, j.Chunk, reported.Job))
		}
	}
	for _, chunk := range slices.Sorted(maps.Keys(next)) {
		c := next[chunk]
		fact.Chunks = append(fact.Chunks, &eventv1.ReopenedChunk{
			Chunk: chunk, Job: cl.ids.resolve(cl.stage, chunk, c.Job), Round: c.Round, Hole: cl.results.Failed(chunk),
		})
	}
	return fact
}

// claimedJobs returns the IDs of the requeued and edited jobs that are responsible for a chunk without an
// outcome. If the pipeline cannot be resumed, the ranges of unclaimed include these chunks. An effect for such
// a range reaches a requeued original job, so that job is left out here.
func (cl claims) claimedJobs() []string {
	var jobs []string
	for _, chunk := range slices.Sorted(maps.Keys(cl.reopened)) {
		c := cl.reopened[chunk]
		reachedByRange := c.Job == "" && !cl.resumable
		if !reachedByRange && !cl.results.Settled(chunk) {
			jobs = append(jobs, cl.ids.resolve(cl.stage, chunk, c.Job))
		}
	}
	return jobs
}

// unclaimed returns the ranges of submitted chunks without an outcome. For a pipeline that can be
// resumed, it leaves out the chunks of requeued and edited jobs, which may be from before a resumption.
func (cl claims) unclaimed() []Range {
	return cl.results.open(cl.submitted, func(chunk uint32) bool {
		_, claimed := cl.reopened[chunk]
		return claimed && cl.resumable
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
