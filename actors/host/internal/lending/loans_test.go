package lending

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors/dispatch"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// silentHost loses every message.
type silentHost struct{}

func (silentHost) Send(string, any)         {}
func (silentHost) ShardOfJob(string) int    { return 0 }
func (silentHost) SetLender([]byte, string) {}

// A worker is barred while it holds another slot of the job, and is eligible again once it has lost
// that slot.
func TestAnnouncedSlotFollowsItsBarredWorkers(t *testing.T) {
	matcher := dispatch.New(dispatch.Config{})
	loans := New(silentHost{}, matcher, 1, nil)
	matcher.Ready(dispatch.Worker{Key: []byte("local"), Tier: 1, MemoryBytes: 1 << 30, ChunkBytes: 1 << 20, Credits: 1})
	for _, c := range []struct {
		barred string
		want   int
	}{{"local", 0}, {"local", 0}, {"other", 1}} {
		loans.HandleBorrow("peer", &clusterv1.Borrow{Wants: []*clusterv1.Want{{
			Job: "job", Slot: 3, Spec: &eventv1.JobSpec{}, Barred: []*clusterv1.Party{{Worker: []byte(c.barred)}},
		}}})
		if got := len(matcher.Match(0, 0, 1)); got != c.want {
			t.Fatalf("with worker %q barred, %d slots were placed, want %d", c.barred, got, c.want)
		}
	}
}
