// Package quorum computes the verdict of a set of replicated results, independently of the order in
// which they arrived.
//
// It only counts votes. It does not know whether a wave is still open, which workers are honest, or
// the content of a result. Every identity group has a vote, so other packages must make identity
// groups costly to create.
package quorum

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/verification/attest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Result is the result of one replica. Slot and Attempt locate its signature in the log.
type Result struct {
	Slot, Attempt uint32
	Worker        []byte // ed25519 public key
	Group         string // identity group (see JoinGroup); if empty, the worker is a group of its own
	Status        eventv1.ResultStatus
	Fuel          uint64
	Output        *eventv1.BlobRef
	Checksum      [32]byte // see Checksum
	RunMs         uint32   // run time; 0 if not measured
	Misfit        eventv1.OutputMisfit
	Diagnosis     *eventv1.Diagnosis // may be nil; it has no effect on the vote
}

// emptyOutput is the SHA-256 of the empty string. A module that trapped has no output, and its
// result may either refer to an empty blob or omit the output.
var emptyOutput = [32]byte{
	0xe3, 0xb0, 0xc4, 0x42, 0x98, 0xfc, 0x1c, 0x14, 0x9a, 0xfb, 0xf4, 0xc8, 0x99, 0x6f, 0xb9, 0x24,
	0x27, 0xae, 0x41, 0xe4, 0x64, 0x9b, 0x93, 0x4c, 0xa4, 0x95, 0x99, 0x1b, 0x78, 0x52, 0xb8, 0x55,
}

// Checksum returns the value by which replicas are compared. It covers the status, the fuel and the
// output; see [attest.Checksum].
func Checksum(status eventv1.ResultStatus, fuel uint64, output *eventv1.BlobRef) [32]byte {
	sum := emptyOutput
	if len(output.GetSha256()) == len(sum) {
		copy(sum[:], output.Sha256)
	}
	return attest.Checksum(status, fuel, sum)
}

// ErrMalformed is returned for a result that cannot be compared. The wrapping error gives the
// reason.
var ErrMalformed = errors.New("result is malformed")

// Check returns an error if a result cannot be compared, because its status is unknown or its
// output has no valid SHA-256. The output may be omitted only if the module failed.
func Check(status eventv1.ResultStatus, output *eventv1.BlobRef) error {
	switch {
	case status == eventv1.ResultStatus_RESULT_STATUS_UNSPECIFIED || eventv1.ResultStatus_name[int32(status)] == "":
		return fmt.Errorf("%w: status %d is unknown", ErrMalformed, status)
	case output != nil && len(output.Sha256) != len(emptyOutput):
		return fmt.Errorf("%w: output: want a SHA-256 of %d bytes", ErrMalformed, len(emptyOutput))
	case output == nil && status == eventv1.ResultStatus_RESULT_STATUS_OK:
		return fmt.Errorf("%w: output is missing", ErrMalformed)
	}
	return nil
}

// CheckMisfit returns an error if the output violation m is unknown, or is set for a run that
// failed and thus has no output.
func CheckMisfit(status eventv1.ResultStatus, m eventv1.OutputMisfit) error {
	if eventv1.OutputMisfit_name[int32(m)] == "" || m != 0 && status != eventv1.ResultStatus_RESULT_STATUS_OK {
		return fmt.Errorf("%w: output violation %d is not valid for a run with status %v", ErrMalformed, m, status)
	}
	return nil
}

// A Rule defines when a set of results is decided.
type Rule struct {
	Margin      uint32 // identity groups by which the leader must be ahead of the runner-up; at least 1
	MaxReplicas uint32 // maximum number of results to collect
}

// An Outcome is the conclusion of a vote.
type Outcome uint8

const (
	// NeedMore means that the vote is undecided, and that at least Verdict.Need more results are
	// required to decide it.
	NeedMore Outcome = iota
	// Verified means that the leading result has the required margin and that its run succeeded.
	Verified
	// Failed means that the leading result has the required margin, and is a failure of the module
	// or an output that violates the job's constraints. The workers that returned it are not to
	// blame.
	Failed
	// Exhausted means that the vote is undecided, and that deciding it would take more than
	// MaxReplicas results.
	Exhausted
)

var outcomes = [...]string{"undecided", "verified", "failed", "undecided at the cap"}

// String returns the name of the outcome.
func (o Outcome) String() string {
	if int(o) < len(outcomes) {
		return outcomes[o]
	}
	return "unknown"
}

// A Vote is a group of identical results.
type Vote struct {
	Checksum [32]byte
	Status   eventv1.ResultStatus
	// Misfit says how the output violates the job's output spec, if it does. It is the same for all
	// of the vote's results, because it depends only on the output and the job.
	Misfit eventv1.OutputMisfit
	Fuel   uint64
	Output *eventv1.BlobRef
	Slots  []uint32 // ascending
	Groups uint32   // number of results that share neither an owner nor a network; the vote's weight
}

// succeeded reports whether the vote is for a successful run with a valid output.
func (v *Vote) succeeded() bool {
	return v.Status == eventv1.ResultStatus_RESULT_STATUS_OK && v.Misfit == 0
}

// A Verdict is the result of counting the votes.
type Verdict struct {
	Outcome Outcome
	Votes   []Vote // most groups first, then by checksum
	Lead    uint32 // groups by which the first vote is ahead of the second
	Need    uint32 // additional results that the leader needs; 0 when decided
	Failed  int    // number of slots that failed; they do not vote and are only reported
	Rule    Rule
}

// Decide counts the votes. The verdict depends only on the set of results, not on their order or on
// duplicates of a slot. Failed slots do not affect the outcome. Decide does not retain the slice.
func Decide(results []Result, failed int, rule Rule) Verdict {
	v := Verdict{Votes: groupVotes(results), Failed: failed, Rule: rule}
	slots := uint32(0)
	for i := range v.Votes {
		slots += uint32(len(v.Votes[i].Slots))
	}
	if len(v.Votes) > 0 {
		v.Lead = v.Votes[0].Groups
	}
	if len(v.Votes) > 1 {
		v.Lead -= v.Votes[1].Groups
	}
	switch {
	case len(v.Votes) > 0 && v.Lead >= rule.Margin && v.Votes[0].succeeded():
		v.Outcome = Verified
	case len(v.Votes) > 0 && v.Lead >= rule.Margin:
		v.Outcome = Failed
	default:
		v.Need = max(rule.Margin, 1) - v.Lead
		v.Outcome = NeedMore
		if uint64(slots)+uint64(v.Need) > uint64(rule.MaxReplicas) {
			v.Outcome = Exhausted
		}
	}
	return v
}

// Mismatch reports whether the results differ.
func (v *Verdict) Mismatch() bool { return len(v.Votes) > 1 }

// Winner returns the winning vote, or nil if the verdict is undecided.
func (v *Verdict) Winner() *Vote {
	if v.Outcome != Verified && v.Outcome != Failed {
		return nil
	}
	return &v.Votes[0]
}

// Contradicted returns the slots whose results differ from the winner's, in ascending order. It
// returns nil if the verdict is undecided.
func (v *Verdict) Contradicted() []uint32 {
	if v.Winner() == nil || len(v.Votes) == 1 {
		return nil
	}
	var slots []uint32
	for i := range v.Votes[1:] {
		slots = append(slots, v.Votes[1+i].Slots...)
	}
	slices.Sort(slots)
	return slots
}

// groupVotes groups results by checksum and sorts the groups. There are only about a dozen results
// at most, so it compares them pairwise instead of using a map.
func groupVotes(results []Result) []Vote {
	if len(results) == 0 {
		return nil
	}
	votes := make([]Vote, 0, 1)
	for i := range results {
		r := &results[i]
		v := findOrAddVote(&votes, r, len(results))
		if at, repeated := slices.BinarySearch(v.Slots, r.Slot); !repeated {
			v.Slots = slices.Insert(v.Slots, at, r.Slot)
			if at == 0 {
				v.Output = r.Output // Use the lowest slot, regardless of the order of arrival.
			}
		}
		if isIndependent(results, i) {
			v.Groups++
		}
	}
	slices.SortFunc(votes, func(a, b Vote) int {
		if a.Groups != b.Groups {
			return int(b.Groups) - int(a.Groups)
		}
		return bytes.Compare(a.Checksum[:], b.Checksum[:])
	})
	return votes
}

// findOrAddVote returns the vote that the result belongs to, adding a new one if necessary.
func findOrAddVote(votes *[]Vote, r *Result, capacity int) *Vote {
	for i := range *votes {
		if (*votes)[i].Checksum == r.Checksum {
			return &(*votes)[i]
		}
	}
	*votes = append(*votes, Vote{
		Checksum: r.Checksum,
		Status:   r.Status,
		Misfit:   r.Misfit,
		Fuel:     r.Fuel,
		Output:   r.Output,
		Slots:    make([]uint32, 0, capacity),
	})
	return &(*votes)[len(*votes)-1]
}

// isIndependent reports whether results[i] adds to the weight of its vote. It does not if a worker
// with the same owner or network returned the same result for a lower slot. Using slot numbers
// makes the count independent of the order of arrival.
func isIndependent(results []Result, i int) bool {
	r := &results[i]
	for k := range results {
		other := &results[k]
		earlier := other.Slot < r.Slot || other.Slot == r.Slot && k < i
		if earlier && other.Checksum == r.Checksum && SameGroup(other, r) {
			return false
		}
	}
	return true
}

// SameGroup reports whether two results come from one worker, one owner or one network.
func SameGroup(a, b *Result) bool {
	if a.Group == "" && b.Group == "" {
		return bytes.Equal(a.Worker, b.Worker)
	}
	return groupsOverlap(a.Group, b.Group)
}
