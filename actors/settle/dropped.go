package settle

import (
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Results are numbered by counting them, so a gap in the log must say what the numbering would have learnt from its
// facts. A restore is never dropped, so no gap contains one.

// NoteDropped adds the next fact of a gap to its summary. Only facts of the NumberedTypes change it.
func NoteDropped(gap *eventv1.DroppedResults, stream string, fact events.Fact) {
	switch f := fact.(type) {
	case *eventv1.TaskVerified:
		gap.EndVerdictUs = max(gap.EndVerdictUs, f.AtUs)
	case *eventv1.AssignmentDispatched:
		gap.EndDeadlineUs = max(gap.EndDeadlineUs, f.AckDeadlineUs)
	case *eventv1.ResultReturned:
		key := keyOf(stream, f.Attestation)
		JoinDropped(gap, &eventv1.DroppedResults{Count: 1, FirstKey: key[:], LastKey: key[:]})
	}
}

// JoinDropped adds the summary of the directly following gap, which may be nil, to that of a gap.
func JoinDropped(gap, next *eventv1.DroppedResults) {
	if next.GetCount() > 0 {
		if gap.Count == 0 {
			gap.FirstKey = next.FirstKey
		}
		gap.Count += next.Count
		gap.LastKey = next.LastKey
		gap.VerdictUs = max(gap.EndVerdictUs, next.VerdictUs)
		gap.DeadlineUs = max(gap.EndDeadlineUs, next.DeadlineUs)
	}
	gap.EndVerdictUs = max(gap.EndVerdictUs, next.GetEndVerdictUs())
	gap.EndDeadlineUs = max(gap.EndDeadlineUs, next.GetEndDeadlineUs())
}
