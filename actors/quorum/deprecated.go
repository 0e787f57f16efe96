// Package quorum forwards to actors/verification/quorum.
//
// Deprecated: Import github.com/shardy-network/orchestrator/actors/verification/quorum instead.
package quorum

import (
	"iter"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These are the types of package quorum.
type (
	Outcome = quorum.Outcome
	Result  = quorum.Result
	Rule    = quorum.Rule
	Verdict = quorum.Verdict
	Vote    = quorum.Vote
)

// These are the constants of package quorum.
const (
	Exhausted = quorum.Exhausted
	Failed    = quorum.Failed
	MaxCause  = quorum.MaxCause
	MaxStderr = quorum.MaxStderr
	NeedMore  = quorum.NeedMore
	Verified  = quorum.Verified
)

// These are copies of the variables of package quorum, so assigning to them has no effect there.
var (
	ErrMalformed = quorum.ErrMalformed
)

// AgreedDiagnosis calls [quorum.AgreedDiagnosis].
func AgreedDiagnosis(results []Result, agreeing []uint32) (best *eventv1.Diagnosis) {
	return quorum.AgreedDiagnosis(results, agreeing)
}

// Check calls [quorum.Check].
func Check(status eventv1.ResultStatus, output *eventv1.BlobRef) error {
	return quorum.Check(status, output)
}

// CheckDiagnosis calls [quorum.CheckDiagnosis].
func CheckDiagnosis(status eventv1.ResultStatus, d *eventv1.Diagnosis) error {
	return quorum.CheckDiagnosis(status, d)
}

// CheckMisfit calls [quorum.CheckMisfit].
func CheckMisfit(status eventv1.ResultStatus, m eventv1.OutputMisfit) error {
	return quorum.CheckMisfit(status, m)
}

// Checksum calls [quorum.Checksum].
func Checksum(status eventv1.ResultStatus, fuel uint64, output *eventv1.BlobRef) [32]byte {
	return quorum.Checksum(status, fuel, output)
}

// Decide calls [quorum.Decide].
func Decide(results []Result, failed int, rule Rule) Verdict {
	return quorum.Decide(results, failed, rule)
}

// GroupParts calls [quorum.GroupParts].
func GroupParts(group string) iter.Seq[string] {
	return quorum.GroupParts(group)
}

// JoinGroup calls [quorum.JoinGroup].
func JoinGroup(owner string, network string) string {
	return quorum.JoinGroup(owner, network)
}

// NewDiagnosis calls [quorum.NewDiagnosis].
func NewDiagnosis(status eventv1.ResultStatus, cause string, stderr string) *eventv1.Diagnosis {
	return quorum.NewDiagnosis(status, cause, stderr)
}

// PrimaryPart calls [quorum.PrimaryPart].
func PrimaryPart(group string) string {
	return quorum.PrimaryPart(group)
}

// SameGroup calls [quorum.SameGroup].
func SameGroup(a *Result, b *Result) bool {
	return quorum.SameGroup(a, b)
}
