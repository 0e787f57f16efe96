package lending

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// silentHost loses every message.
type silentHost struct{}

func (silentHost) Send(string, any)         {}
func (silentHost) ShardOfJob(string) int    { return 0 }
func (silentHost) SetLender([]byte, string) {}

func (silentHost) IsMember(_ string, worker []byte) bool { return string(worker) != "revoked" }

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

func TestOnlyMembersAreBorrowedForAPool(t *testing.T) {
	matcher := dispatch.New(dispatch.Config{})
	loans := New(silentHost{}, matcher, 1, nil)
	loans.SetMembers([]string{"peer"})
	matcher.Seek(actors.Seek{Job: "job", Slots: []uint32{0}, Spec: &eventv1.JobSpec{Pool: "office"}, Policy: &eventv1.JobPolicy{}})
	for i, c := range []struct {
		worker, pool string
		want         int
	}{{"outsider", "", 0}, {"revoked", "office", 0}, {"member", "office", 1}} {
		loans.HandleLend("peer", &clusterv1.Lend{Loans: []*clusterv1.Loan{{
			Id: uint64(i + 1), Worker: []byte(c.worker), Pool: c.pool, Tier: 1, MemoryBytes: 1 << 30, ChunkBytes: 1 << 20,
		}}})
		if got := len(matcher.Match(0, 0, 1)); got != c.want {
			t.Fatalf("after the loan of %s, %d slots were placed, want %d", c.worker, got, c.want)
		}
	}
}
