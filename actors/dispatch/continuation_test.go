package dispatch_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// nextSegment requests one slot of a one-minute segment for each of the workers that should continue.
func nextSegment(job string, workers ...string) actors.Seek {
	s := seek(job)
	s.Spec.Module = []byte("module")
	s.Spec.Pipeline = "run"
	s.Spec.Kind = eventv1.JobKind_JOB_KIND_STANDARD
	s.Spec.FuelLimit = 4 * 60_000_000
	s.Spec.Segment = &eventv1.SegmentOf{Index: 1}
	for i, name := range workers {
		s.Slots = append(s.Slots, uint32(i))
		s.Spec.Segment.Workers = append(s.Spec.Segment.Workers, &eventv1.Party{Worker: []byte(name), Group: name})
	}
	return s
}

func oneCredit(name string) dispatch.Worker {
	w := worker(name)
	w.Group = name
	w.Credits = 1
	return w
}

func matcherWith(names ...string) *dispatch.Matcher {
	m := dispatch.New(dispatch.Config{})
	for _, name := range names {
		m.Ready(oneCredit(name))
	}
	return m
}

func expectAfter(t *testing.T, m *dispatch.Matcher, d time.Duration, want string) {
	t.Helper()
	m.Advance(d.Microseconds())
	expect(t, m, want)
}

func TestSegmentWaitsOnlyForAvailableWorkers(t *testing.T) {
	a := []byte("a")
	change := func(edit func(*dispatch.Worker)) func(*dispatch.Matcher) {
		w := oneCredit("a")
		edit(&w)
		return func(m *dispatch.Matcher) { m.Ready(w) }
	}
	for name, c := range map[string]struct {
		event       func(*dispatch.Matcher)
		soon, later string
	}{
		"busy":      {event: func(*dispatch.Matcher) {}},
		"free":      {event: func(m *dispatch.Matcher) { m.Drop("other") }, soon: "j/0>a"},
		"gone":      {event: func(m *dispatch.Matcher) { m.Gone(a) }, soon: "j/0>c"},
		"draining":  {event: func(m *dispatch.Matcher) { m.Drain(a, true) }, soon: "j/0>c"},
		"paused":    {event: func(m *dispatch.Matcher) { m.Credits(a, 0) }, later: "j/0>c"},
		"avoided":   {event: func(m *dispatch.Matcher) { m.Avoid("run", []*eventv1.Party{{Worker: a}}) }, soon: "j/0>c"},
		"demoted":   {event: change(func(w *dispatch.Worker) { w.Tier = 1 }), soon: "j/0>c"},
		"dependent": {event: change(func(w *dispatch.Worker) { w.Group = "b" }), soon: "j/0>c"},
	} {
		t.Run(name, func(t *testing.T) {
			m := matcherWith("a", "b", "c")
			m.Hold(actors.Hold{Job: "other", Holder: holder(0, "a")})
			m.Seek(nextSegment("j", "a", "b"))
			expect(t, m, "j/1>b")
			if text := m.Explain("j")[0]; !strings.Contains(text, "previous segment") {
				t.Errorf("the explanation is %q", text)
			}
			c.event(m)
			expectAfter(t, m, time.Second, c.soon)
			expectAfter(t, m, time.Minute, "")
			expectAfter(t, m, 3*time.Minute, c.later)
			m.Forget("j")
			if m.HasContinuations() || m.Stats().WaitingSlots != 0 {
				t.Error("a slot of the forgotten job still waits")
			}
		})
	}
}

func TestReplacementLeavesTheOtherWorkerItsSlot(t *testing.T) {
	m := matcherWith("a", "b")
	neighbour := oneCredit("neighbour")
	neighbour.Group = "b"
	m.Ready(neighbour)
	m.Credits([]byte("b"), 0)
	s := nextSegment("j", "a", "b")
	s.Barred = []actors.Holder{holder(0, "a")}
	m.Seek(s)
	expect(t, m, "")
	m.Ready(oneCredit("c"))
	expect(t, m, "j/1>c")
	m.Credits([]byte("b"), 1)
	expect(t, m, "j/0>b")
}

func TestSegmentWaitsForItsWorkersAfterARestart(t *testing.T) {
	m := matcherWith("c")
	m.ExpectWorkers(true)
	m.Seek(nextSegment("j", "a", "b"))
	expectAfter(t, m, 10*time.Second, "")
	m.Ready(oneCredit("a"))
	expect(t, m, "j/0>a")
	m.ExpectWorkers(false)
	expectAfter(t, m, 15*time.Second, "j/1>c")
}

func TestSuspendedTenantStartsNoSegment(t *testing.T) {
	m := matcherWith("a")
	m.Suspend("ada", "over its quota")
	m.Seek(nextSegment("j", "a"))
	expect(t, m, "")
	m.Suspend("ada", "")
	expectAfter(t, m, time.Second, "j/0>a")
}

// One tenant has enough chunks to keep their workers busy for ever, and the other has ordinary jobs.
func TestSegmentsKeepToTheTenantsShare(t *testing.T) {
	soaktest.SkipShort(t)
	for _, weights := range [][2]uint32{{1, 3}, {1, 1}, {3, 1}} {
		m := matcherWith(strings.Split("abcdefghijkl", "")...)
		m.SetWeight("ada", weights[0])
		m.SetWeight("bob", weights[1])
		teams := map[string][]string{}
		submit := func(team []string) {
			s := nextSegment(fmt.Sprint(len(teams)), team...)
			if team == nil {
				s = seek(s.Job, 0, 1)
				s.Spec.Tenant = "bob"
			}
			teams[s.Job] = team
			m.Seek(s)
		}
		for i := range rune(36) {
			submit([]string{string('a' + i%12), string('a' + (i+1)%12)})
			submit(nil)
		}
		results := map[string]int{}
		var segments, all float64
		for minute := range int64(300) {
			for _, p := range m.Match(uint64(minute), minute*60e6, 100) {
				m.Advance((minute + 1) * 60e6)
				m.Release(actors.Release{Job: p.Job, Holder: holder(p.Slot, string(p.Dispatch.Worker)), Returned: true})
				all++
				if teams[p.Job] != nil {
					segments++
				}
				results[p.Job]++
				if results[p.Job] == 2 {
					m.Forget(p.Job)
					submit(teams[p.Job])
				}
			}
		}
		want := float64(weights[0]) / float64(weights[0]+weights[1])
		if got := segments / all; got < want-0.05 || got > want+0.05 || all < 0.9*12*300 {
			t.Errorf("weights %v: segments had %.2f of %v tasks, want %.2f", weights, got, all, want)
		}
	}
}

// The two workers of a single chunk are too few for a usual time, however many segments they compute.
func TestStalledSegmentGetsASpareAfterThreeLengths(t *testing.T) {
	m := matcherWith(strings.Split("abcdefghijkl", "")...)
	const segments = 10
	for i := range int64(segments) {
		job := fmt.Sprint(i)
		m.Seek(nextSegment(job, "a", "b"))
		m.Match(7, i*60e6, 100)
		m.Advance((i + 1) * 60e6)
		m.Release(actors.Release{Job: job, Holder: holder(0, "a"), Returned: true})
		if i < segments-1 {
			m.Release(actors.Release{Job: job, Holder: holder(1, "b"), Returned: true})
			m.Forget(job)
		}
	}
	if early := m.Stragglers(segments*60e6+110e6, nil); len(early) != 0 {
		t.Errorf("after 170 s: %v", early)
	}
	if late := m.Stragglers(segments*60e6+130e6, nil); len(late) != 1 || late[0].Command.GetOpenSpare().GetLateSlot() != 1 {
		t.Errorf("after 190 s: %v", late)
	}
	m.Seek(nextSegment("another chunk", "b"))
	if placed := m.Match(7, 0, 100); len(placed) != 1 {
		t.Error("another chunk waits for the late worker")
	}
}

func TestThirdReplicaDoesNotWaitForAPausedWorker(t *testing.T) {
	m := matcherWith("a", "b", "c")
	m.Credits([]byte("c"), 0)
	s := nextSegment("j", "a", "b")
	s.Slots = append(s.Slots, 2)
	m.Seek(s)
	m.Match(7, 0, 100)
	m.Release(actors.Release{Job: "j", Holder: holder(0, "a"), Returned: true})
	m.Abandoned(0, time.Second)
	if got := m.Abandoned(1e6, time.Second); len(got) != 1 {
		t.Errorf("abandoned %v, want the third slot", got)
	}
}

func TestSegmentLeavesABusyWorkerOfASmallFleet(t *testing.T) {
	m := matcherWith("a", "b")
	m.Hold(actors.Hold{Job: "other", Holder: holder(0, "a")})
	m.Seek(nextSegment("j", "a"))
	expectAfter(t, m, 3*time.Minute, "")
	expectAfter(t, m, 10*time.Minute, "j/0>b")
}

func TestSegmentAtTheLimitMayUseAllItsFuel(t *testing.T) {
	m := matcherWith(strings.Split("abcdefghijkl", "")...)
	s := nextSegment("j", "a", "b")
	s.Spec.Segment.AtLimit = true
	m.Seek(s)
	m.Match(7, 0, 100)
	m.Release(actors.Release{Job: "j", Holder: holder(0, "a"), Returned: true})
	if late := m.Stragglers(240e6, nil); len(late) != 0 {
		t.Errorf("late within the fuel limit: %v", late)
	}
}

func TestWaitsForAPauseAndForAnotherMemberAreSeparate(t *testing.T) {
	paused := oneCredit("a")
	paused.Credits = 0
	start := func() *dispatch.Matcher {
		m := matcherWith("c")
		m.SetClassesElsewhere(1, nil)
		m.Seek(nextSegment("j", "a"))
		return m
	}
	t.Run("a worker that arrives paused gets the whole pause", func(t *testing.T) {
		m := start()
		m.AskElsewhere(1)
		m.Ready(paused)
		expectAfter(t, m, time.Second, "")
		expectAfter(t, m, time.Minute, "")
		expectAfter(t, m, 3*time.Minute, "j/0>c")
	})
	t.Run("a paused worker that leaves is soon replaced", func(t *testing.T) {
		m := start()
		m.Ready(paused)
		expect(t, m, "")
		m.Gone(paused.Key)
		m.AskElsewhere(1)
		expectAfter(t, m, time.Second, "")
		expectAfter(t, m, 10*time.Second, "j/0>c")
	})
}
