// Package secrecy defines which data of a job must stay hidden until the job is decided, and
// redacts it from facts and commands. The entity types declare which of their fields hold such data.
//
// A redacted fact or command reveals neither a result nor the expected answer of a ringer, so the
// second replica of a job cannot copy the first. The package does not know the reader; the API
// endpoints decide which callers may see unredacted data. A redacted message no longer encodes to
// the recorded bytes, so an endpoint sends those bytes only if nothing was redacted.
package secrecy

import (
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Ends reports whether the results of a job in this state may be revealed, which is the case when
// no more replicas will be computed. It is false for a dead letter, which may be requeued.
func Ends(s operatorv1.JobState) bool {
	return s == operatorv1.JobState_JOB_STATE_VERIFIED || s == operatorv1.JobState_JOB_STATE_CANCELLED ||
		s == operatorv1.JobState_JOB_STATE_DISCARDED
}

// JobOf returns the ID of the job that must be decided before the stream's results may be revealed.
// It returns "" unless the stream belongs to a job or to a slot.
func JobOf(stream string) string {
	if id, ok := strings.CutPrefix(stream, actors.JobType+"-"); ok {
		return id
	}
	if id, ok := strings.CutPrefix(stream, actors.AssignmentType+"-"); ok {
		if job, _, err := actors.ParseSlotID(id); err == nil {
			return job
		}
	}
	return ""
}

// Holds reports whether a fact, or the command that caused it, contains a result or a ringer's
// answer. Either argument may be nil.
func Holds(f events.Fact, c *eventv1.Command) bool {
	for _, s := range catalog.Secrets(f, c) {
		hasAnswer := s.Spec != nil && len((*s.Spec).GetKnownChecksum()) > 0
		if s.Output != nil || s.Proof != nil || s.Diagnosis != nil || hasAnswer {
			return true
		}
	}
	return false
}

// CutStderr redacts a program's standard error, and the path that the cause of its failure may name,
// from a fact and its command in place. It reports whether there was any. Both are the tenant's
// content, so they stay hidden from callers who may not read content even after the job is decided.
// Either argument may be nil, and both MUST be private copies.
func CutStderr(f events.Fact, c *eventv1.Command) (cut bool) {
	// The API's views of jobs and replicas are not facts, but may be passed as f too.
	if view, ok := f.(interface{ GetDiagnosis() *eventv1.Diagnosis }); ok {
		cut = cutDiagnosis(view.GetDiagnosis())
	}
	for _, s := range catalog.Secrets(f, c) {
		cut = cutDiagnosis(s.Diagnosis) || cut
	}
	return cut
}

func cutDiagnosis(d *eventv1.Diagnosis) (cut bool) {
	cause := WithoutPath(d.GetCause())
	if cause == d.GetCause() && d.GetStderr() == "" {
		return false
	}
	d.Cause = cause
	d.Stderr = ""
	return true
}

// WithoutPath returns the cause of a failure without the path that the program could not write to
// (see note_path in package link's host/failure.c). The path may contain any text, so everything
// after its beginning is removed.
func WithoutPath(cause string) string {
	if before, _, ok := strings.Cut(cause, ", after writing to "); ok {
		return before + ", after a write failed"
	}
	return cause
}

// Cut redacts results, standard error and ringer answers from a fact and its command in place. Both
// MUST be private copies that were decoded for a single client.
func Cut(f events.Fact, c *eventv1.Command) {
	CutStderr(f, c)
	for _, s := range catalog.Secrets(f, c) {
		if s.Output != nil {
			*s.Output = nil
		}
		if s.Proof != nil {
			*s.Proof = nil
		}
		if s.Spec != nil {
			*s.Spec = WithoutAnswer(*s.Spec)
		}
	}
}

// WithoutAnswer returns the spec without a ringer's expected answer. It returns spec itself if
// there is no answer, and otherwise a copy.
func WithoutAnswer(spec *eventv1.JobSpec) *eventv1.JobSpec {
	if len(spec.GetKnownChecksum()) == 0 {
		return spec
	}
	out := proto.CloneOf(spec)
	out.KnownChecksum = nil
	return out
}
