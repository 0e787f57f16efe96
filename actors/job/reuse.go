package job

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// MaxReuses is the number of chunks that can take one job's verdict. It bounds the job's stream. A
// further chunk is computed, and its own verdict is reused from then on.
const MaxReuses = 256

// A ReuseKey identifies a computation of one tenant in one pool by its module, shared data and input.
// Jobs with the same key have the same result, unless one of them exceeds its limits.
type ReuseKey [16]byte

// ReuseKeyOf returns the key of a job. An index of keys only proposes a verdict for reuse. The job
// that holds the verdict compares the specs in full, so a collision cannot cause a wrong result.
func ReuseKeyOf(spec *eventv1.JobSpec) ReuseKey {
	b := make([]byte, 0, 256)
	b = append(binary.AppendUvarint(b, uint64(len(spec.GetTenant()))), spec.GetTenant()...)
	b = append(append(b, spec.GetModule()...), spec.GetInput().GetSha256()...)
	for _, ref := range spec.GetShared() {
		b = append(b, ref.GetSha256()...)
	}
	sum := sha256.Sum256(append(b, spec.GetPool()...))
	return ReuseKey(sum[:])
}

// reuse supplies the job's verdict for a chunk of a pipeline. A repeated command reports it again.
func (s State) reuse(c *eventv1.ReuseVerdict) (actors.Decision, error) {
	if err := Check(c.Spec, c.Policy); err != nil {
		return actors.Decision{}, err
	}
	if c.Spec.Pipeline == "" {
		return actors.Decision{}, malformed("pipeline: only a chunk of a pipeline can reuse a verdict")
	}
	if why := s.whyNotReusable(withOutputLimit(c.Spec, c.Policy), c.Policy); why != "" {
		return actors.Decision{}, fmt.Errorf("%w: %s", ErrNotReusable, why)
	}
	fact := &eventv1.VerdictReused{Pipeline: c.Spec.Pipeline, Stage: c.Spec.Stage, Chunk: c.Spec.Chunk}
	if isSampled(c.Spec) {
		fact.Sampled = true
		fact.Resumption = c.Spec.Resumption
	}
	switch i := slices.IndexFunc(s.Reuses, func(r *eventv1.VerdictReused) bool { return proto.Equal(r, fact) }); {
	case i >= 0:
		return actors.Decision{Effects: []actors.Effect{s.settleReuse(fact, i < s.misled)}}, nil
	case len(s.Reuses) >= MaxReuses:
		return actors.Decision{}, fmt.Errorf("%w: %d chunks have taken it", ErrNotReusable, MaxReuses)
	}
	return actors.Decision{Facts: []events.Fact{fact}}, nil
}

// whyNotReusable returns the reason why the verdict cannot stand for a job with this spec and
// policy, or "" if it can.
func (s *State) whyNotReusable(spec *eventv1.JobSpec, p *eventv1.JobPolicy) string {
	const standard = eventv1.JobKind_JOB_KIND_STANDARD
	switch {
	case s.Phase != Verified || s.Refereeing:
		return "the job is not verified, or the referee is checking it"
	case kindOf(s.Spec) != standard || kindOf(spec) != standard || s.Spec.Segment != nil:
		return "only standard jobs share verdicts"
	case s.Spec.Pool != spec.Pool:
		return "the pool differs"
	case !sameComputation(s.Spec, spec):
		return "the tenant, the module, the shared data or the input differs"
	case spec.FuelLimit < s.Spec.FuelLimit && spec.FuelLimit <= s.Verdict.Fuel:
		return "the run needed more fuel than the new job allows"
	case !allowsOutput(spec.Output, s.Spec.Output, s.Verdict.Output):
		return "the new job has other requirements for its output"
	case spec.Proof.GetSystem() != 0 && !proto.Equal(spec.Proof, s.Spec.Proof):
		return "the new job requires another proof"
	case !s.recomputed() && (s.Spec.MinTier < spec.MinTier || !atLeastAsStrict(s.Policy, p)):
		return "the new job has stricter rules"
	}
	return ""
}

// recomputed reports whether the verdict is the referee's own result. After a partial run, the result
// that was not refuted still rests on votes.
func (s *State) recomputed() bool {
	wholeRun := s.referee.request.GetWhole() || len(s.Refuted) == 0
	return s.Verdict.Basis == eventv1.VerdictBasis_VERDICT_BASIS_REFEREE && wholeRun
}

func sameComputation(a, b *eventv1.JobSpec) bool {
	return slices.Equal(a.Module, b.Module) && sameInput(a, b)
}

func sameInput(a, b *eventv1.JobSpec) bool {
	sameBlob := func(a, b *eventv1.BlobRef) bool { return proto.Equal(a, b) }
	return a.Tenant == b.Tenant && sameBlob(a.Input, b.Input) && slices.EqualFunc(a.Shared, b.Shared, sameBlob)
}

// allowsOutput reports whether an output that has passed the requirements had also passes want.
func allowsOutput(want, had *eventv1.OutputSpec, output *eventv1.BlobRef) bool {
	sameLayout := want.GetDtype() == had.GetDtype() && slices.Equal(want.GetShape(), had.GetShape())
	valuesAllowed := want.GetAllowNonFinite() || !had.GetAllowNonFinite()
	fits := output.GetSize() <= cmp.Or(want.GetMaxBytes(), defaultOutputLimit)
	return sameLayout && valuesAllowed && fits
}

// atLeastAsStrict reports whether votes under the policy had give as much certainty as under want.
func atLeastAsStrict(had, want *eventv1.JobPolicy) bool {
	if hasAllowance(want) {
		asTight := hasAllowance(had) && had.MaxWrongPerMillion <= want.MaxWrongPerMillion
		if !asTight || allowance.Value(had) < allowance.Value(want) {
			return false
		}
	}
	leastReplicas := max(firstWave(had), had.Margin)
	switch {
	case had.Margin < want.Margin,
		leastReplicas < firstWave(want),
		want.RequireAttestation && !had.RequireAttestation,
		had.KnownAlone && !want.KnownAlone,
		mayAskReferee(want) && !mayAskReferee(had):
		return false
	}
	return true
}

// settleReuse returns the effect that reports the job's outcome to a pipeline that reuses it.
func (s *State) settleReuse(r *eventv1.VerdictReused, corrected bool) actors.SettleChunk {
	end := &eventv1.SettledJob{Chunk: r.Chunk, Reused: s.ID, Corrected: corrected, Reason: s.DeadLetter.GetReason()}
	if s.Round > 1 {
		end.Round = s.Round
	}
	if s.Phase == Verified {
		end.Verified = true
		end.Output = s.Verdict.Output
	}
	if r.Sampled {
		end.Resumption = r.Resumption
		s.addVoters(end)
	}
	return actors.SettleChunk{Pipeline: r.Pipeline, Stage: r.Stage, Job: end}
}

// StandsWithout reports whether the job has a verdict that does not depend on the given workers:
// the referee has computed it, or the other results have the margin that the job's policy requires.
func (s *State) StandsWithout(distrusted func(worker []byte) bool) bool {
	if s.Phase != Verified {
		return false
	}
	if s.chain != nil {
		return s.Checked() || !slices.ContainsFunc(s.chain.Voters(), distrusted)
	}
	if s.Checked() || !slices.ContainsFunc(s.round().workers(s.Verdict.Agreeing), distrusted) {
		return true
	}
	results, failed := s.round().results(nil)
	results = slices.DeleteFunc(results, func(r quorum.Result) bool {
		// A dissenting vote still counts, because dissenting is what made its worker distrusted.
		return slices.Contains(s.Refuted, r.Slot) || slices.Contains(s.Verdict.Agreeing, r.Slot) && distrusted(r.Worker)
	})
	votes := quorum.Decide(results, failed, quorum.Rule{Margin: s.Policy.GetMargin()})
	winner := votes.Winner()
	return winner != nil && slices.Equal(winner.Checksum[:], s.Verdict.Checksum)
}
