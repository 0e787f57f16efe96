package dispatch_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
)

// A stage is a matcher with similar jobs of one slot each, and a clock in milliseconds.
type stage struct {
	*dispatch.Matcher
	t     *testing.T
	nowMs int64
	jobs  int
	held  map[string][]string // by worker, its jobs in the order of placement
	edit  func(*actors.Seek)
}

// newStage connects workers that have one core and two credits.
func newStage(t *testing.T, workers string) *stage {
	s := &stage{Matcher: dispatch.New(dispatch.Config{}), t: t, held: map[string][]string{}, edit: func(*actors.Seek) {}}
	for _, name := range workers {
		s.connect(string(name), 1000)
	}
	return s
}

func (s *stage) connect(name string, fuelPerMs uint64) {
	w := worker(name)
	w.Cores, w.Credits, w.FuelPerMs = 1, 2, fuelPerMs
	s.Ready(w)
}

func (s *stage) submit(n int) {
	for range n {
		s.jobs++
		x := seek(fmt.Sprint("j", s.jobs), 0)
		x.Spec.Module, x.Spec.Input.Size = []byte("module"), 100
		s.edit(&x)
		s.Seek(x)
	}
	s.match()
}

func (s *stage) match() {
	for _, p := range s.Match(7, s.nowMs*1000, 1<<20) {
		s.held[string(p.Dispatch.Worker)] = append(s.held[string(p.Dispatch.Worker)], p.Job)
	}
}

// end ends the oldest task of each of the workers at the given time.
func (s *stage) end(atMs int64, workers string, returned bool) {
	s.nowMs = atMs
	s.Advance(atMs * 1000)
	for _, r := range workers {
		name := string(r)
		s.Release(actors.Release{Job: s.held[name][0], Holder: holder(0, name), Returned: returned})
		s.Forget(s.held[name][0])
		s.held[name] = s.held[name][1:]
	}
	s.match()
}

// expectLate checks for stragglers at the given time.
func (s *stage) expectLate(atMs int64, want string) {
	s.t.Helper()
	s.nowMs = atMs
	var got []string
	for _, tell := range s.Stragglers(atMs*1000, nil) {
		if c := tell.Command.GetOpenSpare(); c != nil {
			got = append(got, "spare "+string(c.Lateness.Worker))
		} else {
			got = append(got, "take back "+string(tell.Command.GetTakeBackSlot().Lateness.Worker))
		}
	}
	s.match()
	slices.Sort(got)
	if text := strings.Join(got, ", "); text != want {
		s.t.Fatalf("after %d ms: %q, want %q", atMs, text, want)
	}
}

func (s *stage) expectHeld(name string, want int) {
	s.t.Helper()
	if got := len(s.held[name]); got != want {
		s.t.Fatalf("after %d ms, worker %s holds %d tasks, want %d", s.nowMs, name, got, want)
	}
}

// stalledStage returns a stage in which a and b have each finished two tasks of a second, and c
// none.
func stalledStage(t *testing.T, edit func(*actors.Seek)) *stage {
	s := newStage(t, "abc")
	if edit != nil {
		s.edit = edit
	}
	s.submit(6)
	s.end(1000, "ab", true)
	s.end(2000, "ab", true)
	return s
}

func TestStalledWorkerIsBypassedAndRests(t *testing.T) {
	s := stalledStage(t, nil)
	s.expectLate(2999, "")
	s.expectLate(3000, "spare c, take back c")
	s.expectLate(3500, "")
	s.end(4000, "cc", false)
	s.submit(6)
	s.expectHeld("c", 0)
	if text := strings.Join(s.Explain("j12"), "\n"); !strings.Contains(text, "1 held back after a task was late") {
		t.Errorf("explanation: %s", text)
	}
	s.expectLate(33_999, "")
	s.expectHeld("c", 0)
	s.expectLate(34_000, "")
	s.expectHeld("c", 1)
	s.submit(2)
	s.end(35_000, "c", true)
	s.expectHeld("c", 2)
}

func TestRestEndsWhenWorkerIsNeededOrAdmittedAgain(t *testing.T) {
	for name, wake := range map[string]func(*stage){
		"needed":   func(s *stage) { s.Gone([]byte("a")); s.Gone([]byte("b")); s.expectLate(4500, "") },
		"admitted": func(s *stage) { s.Pardon([]byte("c")); s.match() },
	} {
		t.Run(name, func(t *testing.T) {
			s := stalledStage(t, nil)
			s.expectLate(3000, "spare c, take back c")
			s.end(4000, "cc", false)
			s.submit(5)
			s.expectHeld("c", 0)
			wake(s)
			s.expectHeld("c", 1)
		})
	}
}

func TestPolicyCanWaitForStragglers(t *testing.T) {
	stalledStage(t, func(x *actors.Seek) { x.Policy.WaitForStragglers = true }).expectLate(60_000, "")
}

func TestSparesUseOnlyIdleCapacity(t *testing.T) {
	s := stalledStage(t, nil)
	s.submit(5)
	s.expectLate(3000, "take back c")
	s.end(3000, "ab", true)
	s.expectLate(3500, "spare c")
}

// Workers that answer instantly set the usual time only if they are two thirds of the groups,
// however many results they return.
func TestInstantMinorityMakesNoWorkerLate(t *testing.T) {
	s := newStage(t, "abcde")
	s.submit(10)
	for i := range int64(100) {
		s.end(i, "abc", true)
		s.submit(3)
	}
	s.end(100, "aabbcc", true)
	s.expectLate(60_000, "")
}

// Idle keys at one address must not make a busy fleet look idle, or a late task would move while only
// they can take it.
func TestIdleKeysOfOneGroupCountOnce(t *testing.T) {
	s := newStage(t, "abcdef")
	s.submit(12)
	s.end(1000, "abcde", true)
	s.end(2000, "abcde", true)
	s.submit(10)
	for i := range 64 {
		w := worker(fmt.Sprint("key", i))
		w.Group, w.Cores = "one address", 1
		s.Ready(w)
	}
	s.expectLate(3000, "take back f")
	s.end(3000, "abcde", true)
	s.expectLate(3500, "spare f")
}

// Two inputs of 1 MiB share a link of 1 Mbit/s. At half of that rate they need 33.8 s.
func TestMeasuredLinkGetsTimeForItsInputs(t *testing.T) {
	s := newStage(t, "ab")
	w := worker("c")
	w.Cores, w.Credits = 2, 2
	s.Ready(w)
	s.edit = func(x *actors.Seek) { x.Spec.Input.Size = mib }
	s.submit(6)
	s.Transferred([]byte("c"), 125_000, false)
	s.end(100, "aabb", true)
	s.expectLate(18_500, "")
	s.expectLate(19_000, "spare c")
	s.expectLate(35_500, "")
	s.expectLate(36_000, "spare c")
}

func TestTransferInProgressIsNoStall(t *testing.T) {
	for _, c := range []struct{ lostMs, wantHeld int }{{4000, 2}, {6000, 0}} {
		s := stalledStage(t, nil)
		s.Advance(2900 * 1000)
		s.Transferred([]byte("c"), 0, true)
		s.expectLate(3000, "spare c, take back c")
		s.end(int64(c.lostMs), "cc", false)
		s.submit(6)
		s.expectHeld("c", c.wantHeld)
	}
}

func TestAnnouncedDownloadIsNoStall(t *testing.T) {
	for lostMs, wantHeld := range map[int64]int{10_000: 2, 20_000: 0} {
		s := stalledStage(t, nil)
		s.Downloading([]byte("c"), 15_000_000)
		s.expectLate(3000, "spare c, take back c")
		s.end(lostMs, "cc", false)
		s.submit(6)
		s.expectHeld("c", wantHeld)
	}
}

func TestFewResultsInLargeFleetMakeNoWorkerLate(t *testing.T) {
	s := newStage(t, "abcdefghijklmnopqrst")
	s.submit(3)
	var busy []string
	for name, jobs := range s.held {
		busy = append(busy, slices.Repeat([]string{name}, len(jobs))...)
	}
	s.end(1, strings.Join(busy[:2], ""), true)
	s.expectLate(60_000, "")
}

func TestTasksThatGrowForAllWorkersAreNotLate(t *testing.T) {
	s := newStage(t, "abc")
	s.submit(6)
	s.end(10, "aabbcc", true)
	s.submit(6)
	s.end(20, "aa", true)
	s.expectLate(60_000, "")
}

// A worker that its benchmark shows to be slow keeps the task that it computes, but loses its queue
// to idle workers.
func TestSlowWorkerKeepsItsRunningTask(t *testing.T) {
	s := newStage(t, "ab")
	s.connect("c", 100)
	s.submit(6)
	s.end(1000, "ab", true)
	s.end(2000, "ab", true)
	s.expectLate(3000, "take back c")
	s.expectLate(29_999, "")
	s.expectLate(30_000, "spare c")
}

// A worker that is slower than its benchmark gets more time after it has lost a task, and is judged
// by its own run time once it has finished one.
func TestWorkerSlowerThanItsBenchmarkKeepsWorking(t *testing.T) {
	s := stalledStage(t, nil)
	s.expectLate(3000, "spare c, take back c")
	s.end(4000, "cc", false)
	s.expectLate(34_000, "")
	s.submit(5)
	s.end(35_000, "ab", true)
	s.end(36_000, "ab", true)
	s.expectLate(39_000, "")
	s.end(39_000, "c", true)
	s.submit(6)
	s.end(40_000, "ab", true)
	s.end(41_000, "ab", true)
	s.expectLate(53_000, "take back c")
}

func TestLargerInputGetsMoreTime(t *testing.T) {
	s := newStage(t, "abc")
	s.submit(6)
	s.end(1000, "abc", true)
	s.end(2000, "abc", true)
	s.edit = func(x *actors.Seek) { x.Spec.Input.Size = 240 } // twice the new average
	s.submit(1)
	s.expectLate(7999, "")
	if late := s.Stragglers(8000*1000, nil); len(late) != 1 {
		t.Errorf("%d commands after twice the usual limit, want 1", len(late))
	}
}

func TestWithdrawnSlotNeitherWaitsNorExcludes(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	m.Ready(worker("a"))
	m.Seek(seek("j", 0, 1))
	expect(t, m, "j/0>a")
	m.Release(actors.Release{Job: "j", Holder: holder(0, "a")})
	m.Withdraw(actors.Withdraw{Job: "j", Slot: 0})
	m.Withdraw(actors.Withdraw{Job: "j", Slot: 1})
	expect(t, m, "")
	m.Seek(seek("j", 2))
	expect(t, m, "j/2>a")
}

func TestChecksAreRarerWithManyTasks(t *testing.T) {
	s := stalledStage(t, nil)
	for i := range 20_000 {
		s.Hold(actors.Hold{Job: fmt.Sprint("other", i), Holder: holder(0, "d")})
	}
	s.expectLate(2500, "")
	s.expectLate(3000, "")
	s.expectLate(4000, "spare c, take back c")
}

// BenchmarkStragglers checks 10,000 workers with five tasks each, none of which is late.
func BenchmarkStragglers(b *testing.B) {
	s := newStage(nil, "")
	for i := range 10_000 {
		w := worker(fmt.Sprint(i))
		w.Cores, w.Credits = 4, 5
		s.Ready(w)
	}
	s.submit(50_000)
	for b.Loop() {
		s.nowMs += 5000
		s.Stragglers(s.nowMs*1000, nil)
	}
}

func TestSingleChunkGetsASpareByItsFuelLimit(t *testing.T) {
	s := newStage(t, "a")
	s.edit = func(x *actors.Seek) {
		x.Spec.Pipeline = "p"
		x.Spec.FuelLimit = 10_000 * 1000 // ten seconds
		x.Used = []actors.Holder{holder(1, "z")}
	}
	s.submit(1)
	s.connect("b", 1000)
	s.expectLate(29_000, "")
	s.expectLate(35_000, "spare a")
}
