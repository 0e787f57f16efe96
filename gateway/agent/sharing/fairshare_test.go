package sharing

import (
	"math"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

const (
	step      = 10 * time.Millisecond
	roundTrip = 5 * step
)

// A project is an operator that sends tasks of one length up to its limit, or none if the length is 0.
type project struct {
	share  int
	length time.Duration

	operator              *Operator
	arrivals              []time.Duration // of the tasks that have not started, some of which are on their way
	computed, longestWait time.Duration
}

// act ends and adds calls as an agent would.
func (p *project) act(t *testing.T, s *Scheduler, now time.Duration) {
	o := p.operator
	for _, c := range slices.Clone(o.calls) {
		if c.Started && !c.Runs {
			t.Fatalf("a started task is suspended at %s", now)
		}
		if c.age == step {
			p.longestWait = max(p.longestWait, now-p.arrivals[0])
			p.arrivals = p.arrivals[1:]
		}
		if c.age >= p.length {
			p.computed += p.length
			s.Remove(o, c)
		}
	}
	for {
		waiting := len(o.calls) - o.started
		o.Queued = waiting < len(p.arrivals) && p.arrivals[waiting] <= now
		if !o.Queued || len(o.calls) == s.Cores {
			return
		}
		s.Add(o, new(Call))
	}
}

func (p *project) request(cores int, now time.Duration) {
	held := len(p.arrivals)
	for _, c := range p.operator.calls {
		if c.age > 0 {
			held++
		}
	}
	for ; p.length > 0 && held < min(p.operator.Limit, cores+1+cores*int(2*roundTrip/p.length)); held++ {
		p.arrivals = append(p.arrivals, now+roundTrip)
	}
}

func TestSharesHoldAndTasksStartSoon(t *testing.T) {
	soaktest.SkipShort(t)
	const long = 4 * time.Second
	for name, projects := range map[string][]project{
		"long":      {{share: 9, length: long}, {share: 1, length: long}},
		"medium":    {{share: 3, length: 40 * step}, {share: 1, length: 70 * step}},
		"tiny":      {{share: 3, length: step}, {share: 1, length: 2 * step}},
		"mixed":     {{share: 1, length: step}, {share: 1, length: long}},
		"five":      slices.Repeat([]project{{share: 1, length: long}}, 5),
		"very long": {{share: 1}, {share: 1}, {share: 1, length: 65 * time.Second}},
		"one idle":  {{share: MaxShare}, {share: 1, length: long}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, cores := range []int{1, 2, 5} {
				checkShares(t, cores, slices.Clone(projects))
			}
		})
	}
}

func checkShares(t *testing.T, cores int, projects []project) {
	const (
		warmUp   = 2 * time.Minute
		measured = 10 * time.Minute
	)
	s := &Scheduler{Cores: cores}
	shares := 0
	for i, p := range projects {
		projects[i].operator = s.Join(p.share)
		if p.length > 0 {
			shares += p.share
		}
	}
	for now := time.Duration(0); now < warmUp+measured; now += step {
		s.Advance(step)
		for i := range projects {
			projects[i].act(t, s, now)
		}
		s.Plan()
		for i := range projects {
			projects[i].request(cores, now)
			if now == warmUp {
				projects[i].computed = 0
				projects[i].longestWait = 0
			}
		}
	}
	for i, p := range projects {
		got := p.computed.Seconds() / measured.Seconds()
		want := float64(cores*p.share) / float64(shares)
		if p.length > 0 && math.Abs(got/want-1) > 0.08 {
			t.Errorf("operator %d got %.2f of %d cores, want %.2f", i, got, cores, want)
		}
		if p.share < shares && p.longestWait > Soon {
			t.Errorf("a task of operator %d waited %s for one of %d cores", i, p.longestWait, cores)
		}
	}
}

func TestPlansStayWithinTheCoresAndSandboxes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &Scheduler{Cores: rapid.IntRange(1, 6).Draw(t, "cores"), Spare: rapid.IntRange(0, 6).Draw(t, "spare")}
		for range rapid.IntRange(1, 5).Draw(t, "operators") {
			s.Join(rapid.IntRange(1, MaxShare).Draw(t, "share"))
		}
		for range 100 {
			s.Advance(rapid.SampledFrom([]time.Duration{0, Tick, Soon, MaxTurn}).Draw(t, "elapsed"))
			o := s.operators[rapid.IntRange(0, len(s.operators)-1).Draw(t, "operator")]
			switch action := rapid.IntRange(0, 4).Draw(t, "action"); {
			case action <= int(UrgentCall):
				s.Add(o, &Call{Kind: CallKind(action)})
			case action == 2:
				o.Disconnected = !o.Disconnected
			case len(o.calls) > 0:
				s.Remove(o, o.calls[0])
			}
			s.Plan()
			for _, o := range s.operators {
				idlesCore := s.free > 0 && len(o.calls) > 0 && o.cores == 0
				if o.cores > o.started || max(o.started, 1) > o.Sandboxes || s.free < 0 || s.freeSandboxes() < 0 || idlesCore {
					t.Fatalf("impossible plan %+v with %d free cores", o, s.free)
				}
			}
		}
	})
}

func TestEndlessCallsDelayAnotherOperatorForALimitedTime(t *testing.T) {
	for kind, want := range map[CallKind]time.Duration{TaskCall: MaxTurn, UrgentCall: urgentBurst} {
		s := &Scheduler{Cores: 1}
		s.Add(s.Join(MaxShare), &Call{Kind: kind})
		s.Plan()
		honest := new(Call)
		s.Add(s.Join(1), honest)
		var waited time.Duration
		for ; !honest.Runs && waited < 2*want; waited += Tick {
			s.Advance(Tick)
			s.Plan()
		}
		if (waited - want).Abs() > time.Second {
			t.Errorf("a task waited %s for a call of kind %d, want %s", waited, kind, want)
		}
	}
}

func TestFewerCoresAbortNoCall(t *testing.T) {
	s := &Scheduler{Cores: 4}
	o := s.Join(1)
	for range 9 {
		s.Add(o, new(Call))
	}
	s.Plan()
	s.Cores = 1
	for started := 4; started > 0; started-- {
		s.Plan()
		if o.cores != 1 || o.started != started || o.Sandboxes != started {
			t.Fatalf("got %+v, want one core, and a sandbox for each started call", o)
		}
		s.Remove(o, o.calls[0])
	}
}

// A distant operator's task, or one with a large input, arrives after the usual reservation has ended.
func TestOperatorThatAnswersSlowlyGetsTurns(t *testing.T) {
	checkSlowOperator(t, 3*time.Second, 0)
	checkSlowOperator(t, Tick, 15*time.Second)
	checkSlowOperator(t, 3*time.Second, 12*time.Second)
}

func checkSlowOperator(t *testing.T, latency, transfer time.Duration) {
	const (
		handBackAfter = 10 * time.Second
		tasks         = 20
	)
	for _, length := range []time.Duration{30 * time.Second, 2 * longTask} {
		s := &Scheduler{Cores: 1}
		parties := []*struct {
			*Operator
			delay, sinceRequest time.Duration
			finished            int
		}{{Operator: s.Join(1), delay: Tick}, {Operator: s.Join(1), delay: latency + transfer}}
		for range tasks * (length + transfer) / Tick {
			s.Advance(Tick)
			for _, p := range parties {
				if p.sinceRequest > 0 || p.Limit > 0 {
					p.sinceRequest += Tick
				}
				p.Receiving = p.sinceRequest >= latency && p.sinceRequest < p.delay
				if p.sinceRequest == p.delay {
					s.Add(p.Operator, new(Call))
				}
				if len(p.calls) == 0 {
					continue
				}
				c := p.calls[0]
				if c.age >= length {
					p.finished++
				}
				if c.age >= length || !c.Started && p.sinceRequest >= p.delay+handBackAfter {
					s.Remove(p.Operator, c)
					p.sinceRequest = 0
				}
			}
			s.Plan()
		}
		for _, p := range parties {
			if p.finished < tasks/2-2 {
				t.Errorf("an operator that answers in %s finished %d of %d tasks of %s", p.delay, p.finished, tasks, length)
			}
		}
	}
}

func TestMissedTurnLeavesACoreIdleForALimitedTime(t *testing.T) {
	s := &Scheduler{Cores: 1}
	busy, late := s.Join(1), s.Join(MaxShare)
	first, missed, second := new(Call), new(Call), new(Call)
	s.Add(busy, first)
	s.Plan()
	s.Add(late, missed)
	s.Plan()
	s.Advance(3 * maxAnswerTimeout)
	s.Remove(late, missed)
	s.Remove(busy, first)
	s.Add(busy, second)
	var idle time.Duration
	for s.Plan(); !second.Runs && idle < time.Hour; s.Plan() {
		s.Advance(Tick)
		idle += Tick
	}
	if idle != maxAnswerTimeout || late.slow {
		t.Errorf("the core was reserved for %s, want %s; operator: %+v", idle, maxAnswerTimeout, late)
	}
}

func TestOutageInterruptsNoTask(t *testing.T) {
	s := &Scheduler{Cores: 4}
	other, offline := s.Join(1), s.Join(1)
	for _, o := range []*Operator{offline, other} {
		for range s.Cores {
			s.Add(o, new(Call))
		}
		s.Plan()
	}
	offline.Disconnected = true
	for range time.Minute / Tick {
		s.Advance(Tick)
		s.Plan()
		if offline.cores != s.Cores {
			t.Fatalf("%d tasks run after an outage of %s", offline.cores, offline.offline)
		}
	}
	s.Add(offline, new(Call))
	s.Remove(offline, offline.calls[0])
	s.Plan()
	if other.cores != 1 {
		t.Error("the free core did not go to the connected operator")
	}
}

func TestNoCoreIsReservedWithoutASandbox(t *testing.T) {
	for spare := range 2 {
		s := &Scheduler{Cores: 8, Spare: spare}
		long, other := s.Join(1), s.Join(1)
		for range s.Cores {
			s.Add(long, new(Call))
		}
		s.Plan()
		s.Advance(MaxTurn)
		s.Add(other, new(Call))
		s.Plan()
		if other.cores != 1 || other.reserved != spare || long.cores != s.Cores-1-spare {
			t.Errorf("with %d spare sandboxes, %d long tasks run beside %+v", spare, long.cores, other)
		}
	}
}
