package dispatch_test

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
)

func TestSharedIdentityIsNamedWithItsRemedy(t *testing.T) {
	for _, c := range []struct {
		groups        [2]string
		owned         bool
		cause, remedy string
	}{
		{[2]string{"net", "net"}, false, "all 2 available workers share one address prefix", "--trusted-proxy"},
		{[2]string{"ann+net", "bob+net"}, true, "all 2 available workers share one address prefix", "another network"},
		{[2]string{"ann", "ann+net"}, true, "all 2 available workers share one owner key,", "--owner-key-file"},
		{[2]string{"ann+net", "ann+net"}, true, "one owner key and one address prefix", "another owner from another network"},
	} {
		m := dispatch.New(dispatch.Config{})
		for i, group := range c.groups {
			w := worker(strings.Repeat("w", i+1))
			w.Group, w.HasOwner = group, c.owned
			m.Ready(w)
		}
		m.Seek(seek("j", 0, 1))
		m.Match(7, 0, 10)
		if line := m.Explain("j")[0]; !strings.HasPrefix(line, "waiting for 1 of 2") || !strings.Contains(line, c.cause) || !strings.Contains(line, c.remedy) {
			t.Errorf("%v: %s", c.groups, line)
		}
	}
}

func TestTimeoutIsServedOnceWhileWorkersAreDependent(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	for _, name := range []string{"ann", "bob"} {
		w := worker(name)
		w.Group = "net"
		m.Ready(w)
	}
	strand := func(job string) {
		s := seek(job, 1)
		s.Used = []actors.Holder{{Worker: []byte("ann"), Group: "net"}}
		m.Seek(s)
	}
	strand("first")
	expectAbandoned(t, m, 0, "[]")
	expectAbandoned(t, m, 30*second, "[{first 1}]")
	m.Forget("first")
	expectAbandoned(t, m, 31*second, "[]")
	strand("second")
	expectAbandoned(t, m, 32*second, "[{second 1}]")
	m.Forget("second")

	m.Ready(worker("cat"))
	expectAbandoned(t, m, 33*second, "[]")
	m.Gone([]byte("cat")) // It may be restarting.
	strand("third")
	expectAbandoned(t, m, 34*second, "[]")
	expectAbandoned(t, m, 64*second, "[{third 1}]")
}

func TestQuarantinedWorkersAreExplained(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	w := worker("ann")
	w.Draining, w.Quarantined = true, true
	m.Ready(w)
	m.Seek(seek("j", 0))
	expectExplanation(t, m, "waiting for 1 of 1 worker: 1 connected worker is of tier 2 or higher: 1 quarantined")
}

// A quarantined worker that stays connected does not turn an outage of all others into a shortage.
func TestNoSlotIsAbandonedWhileOnlyQuarantinedWorkersAreConnected(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	liar := worker("liar")
	liar.Draining, liar.Quarantined = true, true
	m.Ready(liar)
	s := seek("j", 1)
	s.Used = []actors.Holder{{Worker: []byte("ann"), Group: "ann"}}
	m.Seek(s)
	expectAbandoned(t, m, 0, "[]")
	expectAbandoned(t, m, 30*second, "[]")
	m.Ready(worker("ann"))
	expectAbandoned(t, m, 31*second, "[]")
	expectAbandoned(t, m, 61*second, "[{j 1}]")
}
