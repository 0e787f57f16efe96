package dispatch_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// A simTenant keeps a backlog of jobs while it is active.
type simTenant struct {
	name     string
	weight   uint32
	priority int32
	tier     uint32
	task     time.Duration // mean run time
	active   bool
	waiting  int
	used     time.Duration
}

// A simWorker has one core, and runs its tasks in order.
type simWorker struct {
	tasks []dispatch.Placement
	left  time.Duration // of the first task; 0 if it has not started
}

// simFleet runs a matcher in steps of simulated time.
type simFleet struct {
	*rand.Rand
	m       *dispatch.Matcher
	now     time.Duration
	jobs    int
	tenants map[string]*simTenant
	order   []*simTenant
	workers []*simWorker
}

const simStep = 10 * time.Millisecond

func newSimFleet(seed uint64) *simFleet {
	return &simFleet{Rand: rand.New(rand.NewPCG(seed, 0)), m: dispatch.New(dispatch.Config{}), tenants: map[string]*simTenant{}}
}

func (f *simFleet) addWorkers(n int, tier, credits uint32) {
	for range n {
		w := worker(string(rune(len(f.workers))))
		w.Tier, w.Credits, w.Cores = tier, credits, 1
		f.m.Ready(w)
		f.workers = append(f.workers, new(simWorker))
	}
}

func (f *simFleet) addTenant(t simTenant) *simTenant {
	t.name = fmt.Sprint("t", len(f.order))
	f.tenants[t.name], f.order = &t, append(f.order, &t)
	f.m.SetWeight(t.name, t.weight)
	return &t
}

func (f *simFleet) tenantOf(p dispatch.Placement) *simTenant {
	name, _, _ := strings.Cut(p.Job, "-")
	return f.tenants[name]
}

// run advances the time, and sets each tenant's used to the time for which its tasks ran.
func (f *simFleet) run(d time.Duration) {
	for _, t := range f.order {
		t.used = 0
	}
	for end := f.now + d; f.now < end; {
		for _, t := range f.order {
			for ; t.active && t.waiting < 64; t.waiting++ {
				f.jobs++
				s := seek(fmt.Sprint(t.name, "-", f.jobs), 0)
				s.Spec.Tenant, s.Spec.Priority, s.Spec.MinTier, s.Spec.Module, s.SinceUs = t.name, t.priority, t.tier, []byte("m"), f.now.Microseconds()
				f.m.Seek(s)
			}
		}
		for _, p := range f.m.Match(0, f.now.Microseconds(), math.MaxInt) {
			w := f.workers[p.Dispatch.Worker[0]]
			w.tasks = append(w.tasks, p)
			f.tenantOf(p).waiting--
		}
		f.now += simStep
		f.m.Advance(f.now.Microseconds())
		for _, w := range f.workers {
			f.compute(w)
		}
	}
}

func (f *simFleet) compute(w *simWorker) {
	if len(w.tasks) == 0 {
		return
	}
	p := w.tasks[0]
	t := f.tenantOf(p)
	if w.left == 0 {
		w.left = t.task/2 + time.Duration(f.Int64N(int64(t.task)))
	}
	t.used += simStep
	if w.left = max(w.left-simStep, 0); w.left == 0 {
		w.tasks = w.tasks[1:]
		f.m.Release(actors.Release{Job: p.Job, Holder: actors.Holder{Worker: p.Dispatch.Worker}, Returned: true})
		f.m.Forget(p.Job)
	}
}

// wantShares checks that the tenants have divided the time that they used by their weights.
func wantShares(t *testing.T, when string, tolerance float64, tenants ...*simTenant) {
	t.Helper()
	var used, weights float64
	for _, x := range tenants {
		used, weights = used+x.used.Seconds(), weights+float64(x.weight)
	}
	for _, x := range tenants {
		if got, want := x.used.Seconds()/used, float64(x.weight)/weights; !(math.Abs(got-want) <= tolerance) {
			t.Errorf("%s: %+v has %.2f of the time, want %.2f", when, *x, got, want)
		}
	}
}

// TestSharesFollowWeights varies all that must not matter: priorities, run times, credits, and how long a tenant was idle.
func TestSharesFollowWeights(t *testing.T) {
	for seed := range soaktest.Size[uint64](1, 6, 12) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			f := newSimFleet(seed)
			f.addWorkers(1+f.IntN(8), 1, 1+f.Uint32N(4))
			for range 2 + f.IntN(3) {
				f.addTenant(simTenant{weight: 1 + f.Uint32N(5), priority: f.Int32N(201) - 100, task: 20 * time.Millisecond << f.IntN(6), active: true})
			}
			late := f.order[0]
			late.active = false
			f.run(time.Minute)
			wantShares(t, "while one tenant is idle", 0.05, f.order[1:]...)
			late.active = true
			f.run(30 * time.Second)
			wantShares(t, "just after it has begun", 0.1, f.order...)
			f.run(time.Minute)
			wantShares(t, "later", 0.05, f.order...)
		})
	}
}

func TestSharesHoldBesideTenantWithOtherWorkers(t *testing.T) {
	soaktest.SkipShort(t)
	f := newSimFleet(1)
	f.addWorkers(12, 1, 2)
	f.addWorkers(2, 3, 2)
	anywhere := f.addTenant(simTenant{weight: 1, tier: 1, task: 200 * time.Millisecond, active: true})
	short := f.addTenant(simTenant{weight: 1, tier: 3, task: 20 * time.Millisecond, active: true})
	long := f.addTenant(simTenant{weight: 3, tier: 3, task: 500 * time.Millisecond, active: true})
	f.run(5 * time.Minute)
	wantShares(t, "on the workers of tier 3", 0.05, short, long)

	// What the first tenant has used of workers that the others could not use is not held against it for long.
	for i := range 12 {
		f.m.Drain([]byte{byte(i)}, true)
	}
	f.run(2 * time.Minute)
	f.run(time.Minute)
	wantShares(t, "without the other workers", 0.05, anywhere, short, long)
}

func TestTenantThatIsBusyElsewhereGetsTurnsOnScarceWorkers(t *testing.T) {
	f := newSimFleet(1)
	f.addWorkers(12, 1, 2)
	f.addWorkers(2, 3, 2)
	busy := f.addTenant(simTenant{weight: 1, tier: 1, task: 200 * time.Millisecond, active: true})
	f.addTenant(simTenant{weight: 1, tier: 3, task: 200 * time.Millisecond, active: true})
	f.run(time.Minute)
	for i := range 3 {
		s := seekFor(busy.name, 0, fmt.Sprint(busy.name, "-scarce", i), 0)
		s.Spec.MinTier, s.Spec.Module, s.SinceUs = 3, []byte("m"), f.now.Microseconds()
		f.m.Seek(s)
	}
	for want := 2; want >= 0; want-- {
		f.run(25 * time.Second)
		if left := slices.DeleteFunc(f.m.Jobs(), func(id string) bool { return !strings.Contains(id, "scarce") }); len(left) != want {
			t.Fatalf("at %v, the jobs %v are left, want %d", f.now, left, want)
		}
	}
}

func TestLongWaitDoesNotOverrideWeights(t *testing.T) {
	f := newSimFleet(1)
	f.addWorkers(1, 1, 1)
	light := f.addTenant(simTenant{weight: 1, task: 5 * time.Second, active: true})
	heavy := f.addTenant(simTenant{weight: 30, task: 5 * time.Second, active: true})
	f.run(30 * time.Minute)
	wantShares(t, "with long tasks", 0.02, light, heavy)
}

func seekFor(tenant string, priority int32, job string, slots ...uint32) actors.Seek {
	s := seek(job, slots...)
	s.Spec.Tenant, s.Spec.Priority = tenant, priority
	return s
}

func TestRingersAreNotOutweighed(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	m.SetWeight("ada", 1000)
	for i := range 3 {
		m.Seek(seekFor("ada", 100, fmt.Sprint("a", i), 0))
		m.Seek(seekFor("", 0, fmt.Sprint("r", i), 0))
	}
	m.Ready(worker("w"))
	expect(t, m, "a0/0>w r0/0>w a1/0>w r1/0>w")
}

func TestWantingIncludesEveryTenant(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	for i := range 10 {
		m.Seek(seekFor("ada", int32(i), fmt.Sprint("a", i), 0))
	}
	m.Seek(seekFor("bob", -100, "b", 0))
	var got []string
	for _, w := range m.Wanting(3) {
		got = append(got, w.Job)
	}
	if want := []string{"a9", "b", "a8"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSuspendedTenantOnlyFinishesStartedJobs(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	m.Ready(worker("w1"))
	m.Seek(seek("started", 0, 1))
	expect(t, m, "started/0>w1")
	m.Suspend("ada", "no fuel")
	m.Seek(seek("new", 0))
	m.Drain([]byte("w1"), true)
	m.Ready(worker("w2"))
	m.Seek(seekFor("bob", 0, "other", 0))
	if placed := formatPlacements(m.Match(0, 0, 9)); !strings.Contains(placed, "started/1") || !strings.Contains(placed, "other/0") || strings.Contains(placed, "new") {
		t.Errorf("placed %q", placed)
	}
	if lines, wants := m.Explain("new"), m.Wanting(9); !strings.HasSuffix(lines[0], ": no fuel") || len(wants) > 0 {
		t.Errorf("the job is explained as %q, and %d slots are wanted from other members", lines, len(wants))
	}
	m.Suspend("ada", "")
	expect(t, m, "new/0>w2")
}

func TestPauseAlsoHoldsStartedJobs(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	m.Ready(worker("w1"))
	m.Seek(seek("started", 0, 1))
	expect(t, m, "started/0>w1")
	m.Pause("no space")
	m.Ready(worker("w2"))
	expect(t, m, "")
	if lines := strings.Join(m.Explain("started"), "\n"); !strings.Contains(lines, "no space") {
		t.Errorf("the job is explained as %q", lines)
	}
	m.Pause("")
	expect(t, m, "started/1>w2")
}
