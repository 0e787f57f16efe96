package admission

import (
	"cmp"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TrialResults is the number of consecutive agreed results that ends a worker's trial.
const TrialResults = 4

// QuarantineRules returns p with the defaults in place of its zero fields. p may be nil, as it is
// in a policy that was stored before quarantines existed.
func QuarantineRules(p *eventv1.QuarantinePolicy) *eventv1.QuarantinePolicy {
	return &eventv1.QuarantinePolicy{
		Disabled:     p.GetDisabled(),
		WrongResults: cmp.Or(p.GetWrongResults(), 3),
		FailedTasks:  cmp.Or(p.GetFailedTasks(), 10),
		FirstS:       cmp.Or(p.GetFirstS(), 600),
		LongestS:     cmp.Or(p.GetLongestS(), max(p.GetFirstS(), 24*3600)),
	}
}

// DescribeQuarantine returns the end and the cause of a quarantine, for operators and for the
// worker's owner.
func DescribeQuarantine(q *eventv1.WorkerQuarantined) string {
	cause := "the referee found " + phrase.Count(int64(q.GetCount()), "wrong result")
	if q.GetCause() == eventv1.QuarantineCause_QUARANTINE_CAUSE_FAILED_TASKS {
		cause = "it failed " + phrase.Count(int64(q.GetCount()), "task") + " in a row that other workers completed"
	}
	return fmt.Sprintf("quarantined until %s because %s", time.UnixMicro(q.GetUntilUs()).UTC().Format("2006-01-02 15:04:05 UTC"), cause)
}
