package access

import (
	"github.com/shardy-network/orchestrator/actors/secrecy"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Record is a decoded record of the log. Fact or Envelope is nil if it could not be decoded.
type Record struct {
	Stream   string
	Fact     events.Fact
	Envelope *eventv1.Envelope
}

// Redact removes from a record what the principal may not see:
//
//   - the hashes of tokens, from everyone;
//   - the results of a job that is not final, and the answer of an open ringer, from everyone but admins;
//   - a program's standard error, from those who may not see content.
//
// It changes the fact and the envelope in place, so both MUST be private copies. If hidden is true, the record's
// stored bytes MUST NOT be shown.
//
// isFinal reports whether no further replica of a job will be computed. It is called only if the decision depends on
// that. Redact returns its error, after redacting the record as that of an open job.
func (p Principal) Redact(r Record, isFinal func(job string) (bool, error)) (hidden bool, err error) {
	if secrecy.CutTokenHashes(r.Fact, r.Envelope) {
		return true, nil
	}
	if p.SeesUndecided() {
		return false, nil
	}
	if r.Fact == nil || r.Envelope == nil { // Only a part of the record could be decoded, and that part may still be shown.
		secrecy.Cut(r.Fact, r.Envelope.GetCommand())
		return true, nil
	}
	command := r.Envelope.Command
	if secrecy.Holds(r.Fact, command) {
		final := false
		if job := secrecy.JobOf(r.Stream); job != "" {
			final, err = isFinal(job)
		}
		if !final || err != nil {
			secrecy.Cut(r.Fact, command)
			return true, err
		}
	}
	if p.SeesContent() {
		return false, nil
	}
	return secrecy.CutStderr(r.Fact, command), nil
}

// RedactFailure returns the cause and the standard error of a failed run, as far as the principal may see them.
func (p Principal) RedactFailure(cause, stderr string) (visibleCause, visibleStderr string) {
	if p.SeesContent() {
		return cause, stderr
	}
	return secrecy.WithoutPath(cause), ""
}
