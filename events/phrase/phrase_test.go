package phrase

import (
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestEnumsAndCounts(t *testing.T) {
	reason := eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM
	for got, want := range map[string]string{
		Of(reason):                                    "no quorum",
		Of(eventv1.DeadLetterReason(0)):               "unspecified",
		Of(eventv1.DeadLetterReason(99)):              "unknown (99)",
		Name(reason.Descriptor(), reason.Number()):    "no_quorum",
		Name(reason.Descriptor(), 99):                 "99",
		Count(1, "delivery") + Count(0, "delivery"):   "1 delivery0 deliveries",
		Count(2, "day"):                               "2 days",
		Count(int64(1), "vote") + Count(22, "worker"): "1 vote22 workers",
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
