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

// withClaims returns a copy of s.Reopened with the given claims added.
func (s *State) withClaims(chunks []*eventv1.ReopenedChunk) Reopened {
	next := make(Reopened, len(s.Reopened)+len(chunks))
	maps.Copy(next, s.Reopened)
	for _, c := range chunks {
		claim := Claim{c.GetJob(), c.GetRound()}
		if claim.Job == s.ownJob(s.Stage, c.GetChunk()) {
			claim.Job = ""
		}
		next[c.GetChunk()] = claim
	}
	return next
}

// claim returns the job and round that are currently responsible for a chunk of the stage.
func (s *State) claim(chunk uint32) Claim {
	if c, ok := s.Reopened[chunk]; ok {
		return c
	}
	resumptions := s.Resumptions
	if s.Results.Settled(chunk) && !s.Results.reused(chunk) {
		resumptions = uint32(s.Results.source(chunk))
	}
	if resumptions == 0 {
		return Claim{Round: 1}
	}
	return Claim{ResumedJobID(s.ID, true, resumptions, s.Stage, chunk), 1}
}

// isResponsible reports whether a report comes from the job that may set its chunk's outcome. A
// chunk takes a reused verdict only while it waits for a job that no user has touched. Afterwards
// it accepts only the correction of a reused verdict.
func (s *State) isResponsible(j *eventv1.SettledJob) bool {
	if s.Results.reused(j.Chunk) {
		return j.Reused != "" && j.Corrected
	}
	if j.Reused != "" {
		_, claimed := s.Reopened[j.Chunk]
		return !claimed && !s.Results.Settled(j.Chunk)
	}
	return s.claim(j.Chunk) == claimOf(j)
}

// claimOf returns the job and round that a report comes from.
func claimOf(j *eventv1.SettledJob) Claim { return Claim{j.Job, max(j.Round, 1)} }

// jobOf returns the ID of a claim's job.
func (s *State) jobOf(c Claim, stage, chunk uint32) string {
	if c.Job == "" {
		return s.ownJob(stage, chunk)
	}
	return c.Job
}

// isSuccessor reports whether j comes from a successor of the claim: a later round of the same job,
// or an edited job that replaces it. Reports can be reordered, so the first report of a successor
// may be its outcome.
func (s *State) isSuccessor(claim Claim, j *eventv1.SettledJob) bool {
	reported := claimOf(j)
	if reported.Job == claim.Job {
		return reported.Round > claim.Round
	}
	return j.ReplacedRound >= claim.Round && j.Replaces == s.jobOf(claim, s.Stage, j.Chunk)
}

// transferClaims returns a fact that lists the chunks for which a later round or a replacement job
// becomes responsible. It also lists the open jobs that are not needed, because their chunk has an
// output or another job is responsible for it.
func (s *State) transferClaims(jobs []*eventv1.SettledJob) *eventv1.ChunksReopened {
	next := Reopened{}
	fact := &eventv1.ChunksReopened{Stage: s.Stage}
	for _, j := range jobs {
		if j.Chunk >= s.Submitted || j.Reused != "" {
			continue
		}
		claim, ok := next[j.Chunk]
		if !ok {
			claim = s.claim(j.Chunk)
		}
		reported := claimOf(j)
		switch {
		// The report is a duplicate or stale.
		case reported == claim || reported.Job == claim.Job && reported.Round < claim.Round:
		case s.Results.Output(j.Chunk) == nil && s.isSuccessor(claim, j):
			next[j.Chunk] = reported
		case j.Open:
			fact.Unneeded = append(fact.Unneeded, s.jobOf(reported, s.Stage, j.Chunk))
		}
	}
	for _, chunk := range slices.Sorted(maps.Keys(next)) {
		c := next[chunk]
		fact.Chunks = append(fact.Chunks, &eventv1.ReopenedChunk{
			Chunk: chunk, Job: s.jobOf(c, s.Stage, chunk), Round: c.Round, Hole: s.Results.Failed(chunk),
		})
	}
	return fact
}

// cancelSuperseded returns the effects that cancel jobs whose chunk has an output or is claimed by
// another job. The reason is recorded in each job's stream.
func cancelSuperseded(jobs []string) []actors.Effect {
	var effects []actors.Effect
	for _, job := range jobs {
		effects = append(effects, cancel(job, "the pipeline no longer needs this job for its chunk"))
	}
	return effects
}

// cancelLateJobs returns the effects that cancel open jobs of a stage that is not running.
func (s *State) cancelLateJobs(c *eventv1.SettleJobs) []actors.Effect {
	reason := "the pipeline's stage has ended"
	if s.Phase >= Completed {
		reason = "the pipeline has ended"
	}
	var effects []actors.Effect
	for _, job := range s.openJobs(c) {
		effects = append(effects, cancel(job, reason))
	}
	return effects
}

// openJobs returns the IDs of the jobs that report that they were requeued or edited.
func (s *State) openJobs(c *eventv1.SettleJobs) []string {
	var jobs []string
	for _, j := range c.Jobs {
		if j.Open {
			jobs = append(jobs, s.jobOf(claimOf(j), c.Stage, j.Chunk))
		}
	}
	return jobs
}

// acceptsOpenJobs reports whether a requeued or edited job can still fill a hole in the stage.
func (s *State) acceptsOpenJobs(stage uint32) bool {
	return stage == s.Stage && (s.Phase == Running || s.Phase == Failed && s.CheckResumable() == nil)
}

// claimedJobs returns the IDs of the requeued and edited jobs that are responsible for a chunk without
// an outcome, except those that the effects for ranges of chunks reach.
func (s *State) claimedJobs() []string {
	var jobs []string
	for _, chunk := range slices.Sorted(maps.Keys(s.Reopened)) {
		if c := s.Reopened[chunk]; (c.Job != "" || s.underRules4()) && !s.Results.Settled(chunk) {
			jobs = append(jobs, s.jobOf(c, s.Stage, chunk))
		}
	}
	return jobs
}

// unclaimed returns the ranges of submitted chunks without an outcome. For a pipeline that can be
// resumed, it leaves out the chunks of requeued and edited jobs, which may be from before a resumption.
func (s *State) unclaimed() []Range {
	return s.Results.open(s.Submitted, func(chunk uint32) bool {
		_, claimed := s.Reopened[chunk]
		return claimed && s.underRules4()
	})
}

// reopenClaimedJobs returns the effects that make the claimed jobs report their outcome again.
func (s *State) reopenClaimedJobs() []actors.Effect {
	var effects []actors.Effect
	for _, job := range s.claimedJobs() {
		effects = append(effects, actors.Tell{To: actors.JobAddress(job), Command: &eventv1.Command{
			Kind: &eventv1.Command_ReopenJob{ReopenJob: &eventv1.ReopenJob{}},
		}})
	}
	return effects
}

func cancel(job, reason string) actors.Effect {
	return actors.Tell{To: actors.JobAddress(job), Command: &eventv1.Command{
		Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "pipeline", Reason: reason}},
	}}
}
