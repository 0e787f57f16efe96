package pipeline

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// These constants shape the tree of a reduction.
const (
	usualGroup = 16 // the mean number of outputs in a group, if they are small
	maxGroup   = 64
)

// ReduceGroups divides outputs into the groups of consecutive ones that the next level of a reduction
// joins. A group stays within size bytes. Every group but the last has at
// least two outputs whatever their size, so each level at least halves their number.
//
// A group ends after an output with a certain hash. A changed or inserted output therefore changes few
// groups, and the verdicts of the others can be reused.
func ReduceGroups(outputs []*eventv1.BlobRef, size uint64) (groups [][]*eventv1.BlobRef) {
	first, bytes := 0, uint64(0)
	for i, output := range outputs {
		if n := i - first; n >= 2 {
			marked := len(outputs) > usualGroup && outputs[i-1].Sha256[0]%usualGroup == 0
			if marked || n == maxGroup || bytes+output.Size > size {
				groups = append(groups, outputs[first:i])
				first = i
				bytes = 0
			}
		}
		bytes += output.Size
	}
	if first < len(outputs) {
		groups = append(groups, outputs[first:])
	}
	return groups
}

// reduces reports whether the current stage is a level of a reduction.
func (s *State) reduces() bool {
	return s.Stage > 0 && s.Work.GetFeed() == eventv1.StageFeed_STAGE_FEED_REDUCE
}
