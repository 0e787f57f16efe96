package dispatch_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
)

func member(name, pool string) dispatch.Worker {
	w := worker(name)
	w.Pool = pool
	return w
}

func seekIn(pool, job string, slots ...uint32) actors.Seek {
	s := seek(job, slots...)
	s.Spec.Pool = pool
	return s
}

func TestRestrictedJobGoesOnlyToMembers(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	m.Ready(worker("outsider"))
	m.Ready(member("neighbour", "rack"))
	s := seekIn("office", "j", 0, 1)
	m.Seek(s)
	expect(t, m, "")
	if line := m.Explain("j")[0]; !strings.Contains(line, "no worker is connected that is a member of pool office") {
		t.Errorf("the explanation is %q", line)
	}
	if m.Anyone(s.Spec, nil) {
		t.Error("Anyone accepts an outsider")
	}
	if wants := m.Wanting(1); len(wants) != 1 || wants[0].Spec.Pool != "office" {
		t.Errorf("other members of a cluster are asked for %v, want a worker of the pool", wants)
	}

	m.Ready(member("ann", "office"))
	if placed := expect(t, m, "j/0>ann"); len(placed[0].Dispatch.Candidates) != 1 {
		t.Errorf("the slot was drawn from %d candidates, want 1", len(placed[0].Dispatch.Candidates))
	}
	m.Ready(member("bob", "office"))
	expect(t, m, "j/1>bob")
}

func TestOnlyExclusivePoolsRefuseUnrestrictedJobs(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	w := member("ann", "office")
	w.Exclusive = true
	m.Ready(w)
	m.Seek(seek("open", 0))
	m.Seek(seekIn("office", "own", 0))
	expect(t, m, "own/0>ann")
	if line := m.Explain("open")[0]; !strings.Contains(line, "outside exclusive pools") {
		t.Errorf("the explanation is %q", line)
	}
	m.Ready(member("ann", "office"))
	expect(t, m, "open/0>ann")
}

func TestWorkerThatReturnsWithoutItsPoolIsAnOutsider(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	m.Ready(member("ann", "office"))
	m.Gone([]byte("ann"))
	m.Ready(worker("ann"))
	m.Seek(seekIn("office", "j", 0))
	expect(t, m, "")
}

func TestMembersBehindOneAddressAreToldOfIndependence(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	m.Ready(worker("outsider"))
	for _, name := range []string{"ann", "bob"} {
		w := member(name, "office")
		w.Group = "net"
		m.Ready(w)
	}
	m.Seek(seekIn("office", "j", 0, 1))
	m.Match(7, 0, 10)
	if line := m.Explain("j")[0]; !strings.Contains(line, "all 2 available workers share") || !strings.Contains(line, "shardy pool set office --independent") {
		t.Errorf("the explanation is %q", line)
	}
}

func TestNoSlotIsAbandonedWhileNoWorkerServesItsPool(t *testing.T) {
	for _, pool := range []string{"office", ""} {
		m := dispatch.New(dispatch.Config{})
		other := member("other", "rack")
		other.Exclusive = true
		m.Ready(other)
		s := seekIn(pool, "j", 1)
		s.Used = []actors.Holder{holder(0, "ann")}
		m.Seek(s)
		expectAbandoned(t, m, 0, "[]")
		expectAbandoned(t, m, 100*second, "[]")
		ann := member("ann", pool)
		ann.Draining, ann.Quarantined = true, true
		m.Ready(ann)
		expectAbandoned(t, m, 200*second, "[]")
		expectAbandoned(t, m, 300*second, "[]")
		m.Ready(member("ann", pool))
		expectAbandoned(t, m, 301*second, "[]")
		expectAbandoned(t, m, 331*second, "[{j 1}]")
	}
}

// Other members of a cluster must learn of slots that they can fill, however many they cannot.
func TestBacklogOfOnePoolDoesNotHideOtherWants(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	for i := range 100 {
		s := seekIn("empty", fmt.Sprint("urgent", i), 0)
		s.Spec.Priority = 5
		m.Seek(s)
	}
	m.Seek(seek("open", 0))
	for _, w := range m.Wanting(8) {
		if w.Job == "open" {
			return
		}
	}
	t.Error("the unrestricted job is not among the wants")
}

// BenchmarkBusyPoolBesideEmptyPool places jobs while the jobs of a pool without workers wait.
func BenchmarkBusyPoolBesideEmptyPool(b *testing.B) {
	for _, backlog := range []int{0, 1000, 100_000} {
		b.Run(fmt.Sprint(backlog), func(b *testing.B) {
			m := dispatch.New(dispatch.Config{})
			for i := range 100 {
				m.Ready(member(fmt.Sprint("w", i), "busy"))
			}
			for i := range backlog {
				m.Seek(seekIn("empty", fmt.Sprint("waiting", i), 0, 1))
			}
			s := seekIn("busy", "j", 0, 1)
			for b.Loop() {
				m.Seek(s)
				if placed := m.Match(7, 0, 10); len(placed) != 2 {
					b.Fatalf("placed %d slots, want 2", len(placed))
				}
				m.Drop("j")
			}
		})
	}
}
