package dispatch_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

const (
	longUs  = 20_000_000
	shortUs = longUs / 20
	graceUs = 1_000_000 // for which a gateway waits for a worker to reconnect
)

// A habit describes volunteers with one core and two credits. Each is replaced when it leaves.
type habit struct {
	stayUs      int64 // 0 if they never leave
	exponential bool
	returning   bool // they come back with the same key, and are not reported as gone if they had tasks
	colludes    bool // they answer long tasks as fast as short ones
	uneven      bool // their run times are exponentially distributed
	fails       bool // they fail their first task at once, and leave
}

type volunteer struct {
	habit
	key       []byte
	tasks     []churnTask
	startedUs int64
	left      bool
}

// A stream is an endless pipeline with two replicas.
type stream struct {
	lengthUs           int64
	finished, captured int
}

type churnJob struct {
	*stream
	id                   string
	results, lies        int
	failures, departures [2]int
}

type churnTask struct {
	*churnJob
	slot uint32
}

// churn simulates a fleet whose workers come and go.
type churn struct {
	*simulation
	// blind hides the modules of the jobs. The matcher then measures no lengths, which gives the reference.
	blind              bool
	volunteers         map[string]*volunteer
	jobs               map[string]*churnJob
	names              int
	usefulUs, wastedUs int64
	mostFailures       int // of one slot
}

func newChurn(blind bool) *churn {
	c := &churn{simulation: newSimulation(1, workload{}), blind: blind, volunteers: map[string]*volunteer{}, jobs: map[string]*churnJob{}}
	c.every(dispatch.StragglerInterval.Microseconds(), func() { c.Stragglers(c.nowUs, nil) })
	return c
}

func (c *churn) name() string {
	c.names++
	return fmt.Sprint(c.names)
}

// populate lets n volunteers arrive, spread over one stay.
func (c *churn) populate(n int, h habit) {
	for range n {
		c.after(c.rng.Int64N(h.stayUs+1), func() { c.connect(c.name(), h) })
	}
}

func (c *churn) connect(key string, h habit) {
	w := worker(key)
	w.Cores = 1
	w.Credits = 2
	v := &volunteer{habit: h, key: w.Key}
	c.volunteers[key] = v
	c.Ready(w)
	stayUs := float64(h.stayUs)
	if h.exponential {
		stayUs *= c.rng.ExpFloat64()
	}
	if h.stayUs > 0 {
		c.after(int64(stayUs), func() { c.leave(v) })
	}
}

func (c *churn) leave(v *volunteer) {
	v.left = true
	if len(v.tasks) > 0 {
		c.wastedUs += c.nowUs - v.startedUs
	}
	c.Credits(v.key, 0)
	c.after(graceUs, func() {
		for i, t := range v.tasks {
			c.lose(v, t, i == 0)
		}
		if !v.returning || len(v.tasks) == 0 {
			c.Gone(v.key)
		}
		if v.returning {
			c.connect(string(v.key), v.habit)
			return
		}
		c.connect(c.name(), v.habit)
	})
}

func (c *churn) lose(v *volunteer, t churnTask, started bool) {
	c.Release(actors.Release{Job: t.id, Holder: holder(t.slot, string(v.key))})
	if started {
		t.departures[t.slot]++
	}
	if v.fails {
		t.failures[t.slot]++
		c.mostFailures = max(c.mostFailures, t.failures[t.slot])
	} else if t.departures[t.slot] < 25 {
		c.Excuse(t.id, v.key)
	}
	c.seek(t.churnJob, [][]byte{v.key}, t.slot)
}

func (c *churn) seek(j *churnJob, lost [][]byte, slots ...uint32) {
	s := seek(j.id, slots...)
	if !c.blind {
		s.Spec.Module = fmt.Append(nil, j.lengthUs)
	}
	s.Policy.WaitForStragglers = true
	s.SinceUs = c.nowUs
	s.Excluded = lost
	c.Seek(s)
}

func (c *churn) startStream(lengthUs int64) *stream {
	s := &stream{lengthUs: lengthUs}
	for range 256 {
		c.addJob(s)
	}
	return s
}

func (c *churn) addJob(s *stream) {
	j := &churnJob{stream: s, id: c.name()}
	c.jobs[j.id] = j
	c.seek(j, nil, 0, 1)
}

func (c *churn) startTask(v *volunteer) {
	v.startedUs = c.nowUs
	us := v.tasks[0].lengthUs
	if v.uneven {
		us = 1000 + int64(float64(us)*c.rng.ExpFloat64())
	}
	if v.colludes {
		us = shortUs
	}
	if v.fails {
		c.after(1000, func() { c.leave(v) })
		return
	}
	c.after(us*9/10+c.rng.Int64N(us/5), func() {
		if !v.left {
			c.finishTask(v)
		}
	})
}

func (c *churn) finishTask(v *volunteer) {
	t := v.tasks[0]
	v.tasks = v.tasks[1:]
	c.usefulUs += c.nowUs - v.startedUs
	c.Release(actors.Release{Job: t.id, Holder: holder(t.slot, string(v.key)), Returned: true})
	t.results++
	if v.colludes {
		t.lies++
	}
	if t.results == 2 {
		t.finished++
		t.captured += t.lies / 2
		c.Forget(t.id)
		c.addJob(t.stream)
	}
	if len(v.tasks) > 0 {
		c.startTask(v)
	}
}

// pass advances the time by some long tasks.
func (c *churn) pass(tasks int64) {
	for endUs := c.nowUs + tasks*longUs; c.nowUs < endUs; c.step() {
		for _, p := range c.Match(c.rng.Uint64(), c.nowUs, math.MaxInt) {
			v := c.volunteers[string(p.Dispatch.Worker)]
			v.tasks = append(v.tasks, churnTask{churnJob: c.jobs[p.Job], slot: p.Slot})
			if len(v.tasks) == 1 {
				c.startTask(v)
			}
		}
	}
}

func (c *churn) wastedPercent() float64 {
	return 100 * float64(c.wastedUs) / float64(c.wastedUs+c.usefulUs)
}

// runFleet lets a fleet arrive, and then runs a stream for each length. It returns the first stream.
func runFleet(blind bool, fleet []population, lengthsUs ...int64) (*churn, *stream) {
	return runFleetFor(soaktest.Size[int64](20, 20, 40), blind, fleet, lengthsUs...)
}

// runFleetFor is like runFleet, with streams that run for the given number of long tasks.
func runFleetFor(tasks int64, blind bool, fleet []population, lengthsUs ...int64) (*churn, *stream) {
	c := newChurn(blind)
	for _, part := range fleet {
		c.populate(part.n, part.habit)
	}
	c.pass(20)
	var streams []*stream
	for _, us := range lengthsUs {
		streams = append(streams, c.startStream(us))
	}
	c.pass(tasks)
	return c, streams[0]
}

type population struct {
	n int
	habit
}

func volunteers(n int, h habit) []population { return []population{{n: n, habit: h}} }

// halfStay returns n volunteers, of which half stay for twenty long tasks and half for half of one.
func halfStay(n int, h habit) []population {
	brief := h
	brief.stayUs = longUs / 2
	h.stayUs = 20 * longUs
	return slices.Concat(volunteers(n/2, h), volunteers(n/2, brief))
}

func TestLongTasksGoToWorkersThatStay(t *testing.T) {
	soaktest.SkipShort(t)
	for name, x := range map[string]struct {
		fleet []population
		limit float64
	}{
		"fixed":                  {fleet: halfStay(100, habit{}), limit: 10},
		"exponential":            {fleet: halfStay(100, habit{exponential: true}), limit: 10},
		"fixed, returning":       {fleet: halfStay(100, habit{returning: true}), limit: 10},
		"exponential, returning": {fleet: halfStay(100, habit{exponential: true, returning: true}), limit: 10},
		"ten workers":            {fleet: halfStay(10, habit{}), limit: 10},
		"the oldest leave next":  {fleet: volunteers(100, habit{stayUs: 3 * longUs}), limit: 20},
		"uneven tasks":           {fleet: halfStay(100, habit{uneven: true}), limit: 10},
	} {
		t.Run(name, func(t *testing.T) {
			reference, before := runFleet(true, x.fleet, longUs, shortUs)
			c, long := runFleet(false, x.fleet, longUs, shortUs)
			useful := float64(c.usefulUs) / float64(reference.usefulUs)
			t.Logf("wasted %.1f%% instead of %.1f%%; %d long jobs instead of %d; %.2f times the useful work",
				c.wastedPercent(), reference.wastedPercent(), long.finished, before.finished, useful)
			if c.wastedPercent() > x.limit || useful < 1 || 5*long.finished < 3*before.finished {
				t.Error("too much is wasted, or too little is finished")
			}
		})
	}
}

func TestPreferencesLeaveNoWorkerIdle(t *testing.T) {
	soaktest.SkipShort(t)
	brief := habit{stayUs: longUs / 2, exponential: true}
	for name, fleet := range map[string][]population{
		"half stay":     halfStay(100, habit{exponential: true}),
		"a tenth stay":  slices.Concat(volunteers(10, habit{}), volunteers(90, brief)),
		"uneven tasks":  halfStay(100, habit{uneven: true}),
		"none stay":     volunteers(100, brief),
		"three workers": volunteers(3, habit{stayUs: 3 * longUs}),
		"equal stays":   volunteers(100, habit{stayUs: 5 * longUs / 2}),
	} {
		t.Run(name, func(t *testing.T) {
			_, before := runFleet(true, fleet, longUs)
			_, long := runFleet(false, fleet, longUs)
			t.Logf("%d jobs instead of %d", long.finished, before.finished)
			if 100*long.finished < 90*before.finished {
				t.Error("the fleet has lost more than a tenth of its throughput")
			}
		})
	}
}

// A tenth of the fleet colludes. Departures raise its share without any preference, because lost slots are drawn again.
func TestColludersGainLittleByStaying(t *testing.T) {
	soaktest.SkipShort(t)
	colluders := volunteers(10, habit{colludes: true})
	for name, x := range map[string]struct {
		honest []population
		limit  float64
	}{
		"none stay":   {honest: volunteers(90, habit{stayUs: longUs / 2, exponential: true}), limit: 25},
		"stable":      {honest: volunteers(90, habit{}), limit: 2},
		"fixed":       {honest: halfStay(90, habit{}), limit: 10}, // Other seeds give 6.6 to 9.3.
		"exponential": {honest: halfStay(90, habit{exponential: true}), limit: 8},
		"equal stays": {honest: volunteers(90, habit{stayUs: 3 * longUs}), limit: 8},
	} {
		for _, lengths := range soaktest.Size(nil, [][]int64{{longUs}}, [][]int64{{longUs}, {longUs, shortUs}}) {
			percent := func(blind bool) float64 {
				_, long := runFleetFor(40, blind, slices.Concat(colluders, x.honest), lengths...)
				return 100 * float64(long.captured) / float64(long.finished)
			}
			got := percent(false)
			t.Logf("%s, %d lengths: %.1f%%", name, len(lengths), got)
			if soaktest.Enabled() {
				t.Logf("without the preference: %.1f%%", percent(true))
			}
			if got > x.limit {
				t.Errorf("%s: the colluders captured more than %v%% of the long jobs", name, x.limit)
			}
		}
	}
}

func TestNewKeysCannotUseUpAttempts(t *testing.T) {
	soaktest.SkipShort(t)
	for _, x := range []struct{ honest, attackers int }{{honest: 2, attackers: 3}, {honest: 20, attackers: 20}, {honest: 10, attackers: 200}} {
		c := newChurn(false)
		c.populate(x.honest, habit{})
		c.startStream(longUs)
		c.pass(2)
		c.populate(x.attackers, habit{fails: true})
		c.pass(20)
		if busy := float64(c.usefulUs) / float64(x.honest*22*longUs); c.mostFailures > 4 || busy < 0.9 {
			t.Errorf("%+v: a slot failed %d times, and the honest workers were busy for %.2f of the time", x, c.mostFailures, busy)
		}
	}
}

func TestLostJobWaitsOnlyWhileAWorkerIsEstablished(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	old := worker("old")
	old.Credits = 1
	m.Ready(old)
	m.Seek(seek("other", 0))
	expect(t, m, "other/0>old")
	m.Advance(longUs)
	m.Ready(worker("new"))
	s := seek("j", 0)
	s.Excluded = [][]byte{{1}, {2}, {3}, {4}}
	m.Seek(s)
	expect(t, m, "")
	if line := m.Explain("j")[0]; !strings.Contains(line, "1 not established") {
		t.Errorf("the job is explained as %q", line)
	}
	m.Gone(old.Key)
	m.Advance(longUs + dispatch.StragglerInterval.Microseconds())
	expect(t, m, "j/0>new")
}

func TestShortStaysAreReported(t *testing.T) {
	soaktest.SkipShort(t)
	for name, x := range map[string]struct {
		habit
		target  time.Duration
		tooLong bool
	}{
		"stable":          {},
		"long enough":     {habit: habit{stayUs: 3 * longUs}, target: 8 * time.Second},
		"nobody finishes": {habit: habit{stayUs: longUs * 3 / 4}, target: 2 * time.Second, tooLong: true},
		"few finish":      {habit: habit{stayUs: longUs * 6 / 10, exponential: true}, target: 2 * time.Second, tooLong: true},
	} {
		c, _ := runFleet(false, volunteers(40, x.habit), longUs)
		if got := c.Stats().TaskTarget; got != x.target {
			t.Errorf("%s: the target is %v, want %v", name, got, x.target)
		}
		if text := strings.Join(c.Explain(c.Jobs()[0]), "\n"); strings.Contains(text, "\nworkers leave too early: ") != x.tooLong {
			t.Errorf("%s: a job is explained as %q", name, text)
		}
	}
}
