package lending

import (
	"testing"
	"time"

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

// The other member's workers may all share an owner with the first worker of a job.
func TestMemberWithFewWorkersNeedsATokenOnlyForAFirstSlot(t *testing.T) {
	matcher := dispatch.New(dispatch.Config{})
	loans := New(silentHost{}, matcher, 1, nil)
	loans.SetMembers([]string{"peer"})
	matcher.Ready(dispatch.Worker{Key: []byte("local"), Tier: 1, Credits: 512})
	for want, barred := range [][]*clusterv1.Party{nil, {{Worker: []byte("first")}}} {
		loans.HandleBorrow("peer", &clusterv1.Borrow{
			Wants:   []*clusterv1.Want{{Job: "job", Spec: &eventv1.JobSpec{}, Barred: barred}},
			Classes: []*clusterv1.WorkerClass{{Worker: &clusterv1.Loan{Tier: 1}, Networks: 20}},
		})
		loans.Tick(time.Now())
		if got := len(matcher.Match(0, 0, 1)); got != want {
			t.Errorf("with %d barred workers, %d slots were placed, want %d", len(barred), got, want)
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

// directHost delivers every message to one member at once.
type directHost struct {
	silentHost
	to *Loans
}

func (h *directHost) Send(_ string, message any) {
	switch m := message.(type) {
	case *clusterv1.Borrow:
		h.to.HandleBorrow("peer", m)
	case *clusterv1.Lend:
		h.to.HandleLend("peer", m)
	}
}

// The job's owner has only an outsider. The pool's only worker is connected to another member, and has had its slot.
func TestSlotTimesOutOnlyWhileSomeMemberServesItsPool(t *testing.T) {
	here, there := dispatch.New(dispatch.Config{}), dispatch.New(dispatch.Config{})
	toLender, toOwner := new(directHost), new(directHost)
	owner := New(toLender, here, 1, nil)
	toOwner.to, toLender.to = owner, New(toOwner, there, 1, nil)
	owner.SetMembers([]string{"peer"})
	here.Ready(dispatch.Worker{Key: []byte("outsider"), Tier: 1, Credits: 1})
	here.Seek(actors.Seek{
		Job: "job", Slots: []uint32{1}, Spec: &eventv1.JobSpec{Pool: "office"}, Policy: &eventv1.JobPolicy{},
		Used: []actors.Holder{{Worker: []byte("ann")}},
	})
	check := func(when string, want int) {
		t.Helper()
		if got := here.Abandoned(0, 0); len(got) != want {
			t.Errorf("%s, %d slots time out, want %d", when, len(got), want)
		}
	}
	owner.Tick(time.Now())
	check("before the worker connects", 0)
	there.Ready(dispatch.Worker{Key: []byte("ann"), Pool: "office", Tier: 1, Credits: 1})
	owner.Tick(time.Now().Add(announceInterval))
	check("while it is connected", 1)
	there.Gone([]byte("ann"))
	owner.Tick(time.Now().Add(2 * leaseTime))
	check("after it has left", 0)
}

func TestWorkerThatMiscompilesIsLentOnlyForPortableModules(t *testing.T) {
	worker := workerOf(loanOf(1, dispatch.Worker{Key: []byte("local"), Tier: 1, PortableOnly: true}))
	worker.Credits = 1
	for want, portable := range []bool{false, true} {
		matcher := dispatch.New(dispatch.Config{})
		loans := New(silentHost{}, matcher, 1, nil)
		borrow := &clusterv1.Borrow{Wants: []*clusterv1.Want{{Job: "job", Spec: &eventv1.JobSpec{}, Module: []byte("m")}}}
		loans.HandleBorrow("peer", borrow)
		matcher.Ready(worker)
		loans.HandleBorrow("peer", borrow)
		matcher.SetClass(matcher.Unclassified(), dispatch.ModuleClass{Portable: portable})
		if got := len(matcher.Match(0, 0, 1)); got != want {
			t.Errorf("portable is %t: %d slots were placed, want %d", portable, got, want)
		}
	}
}
