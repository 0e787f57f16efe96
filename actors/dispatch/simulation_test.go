package dispatch_test

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const taskUs = 1_000_000 // the mean run time of a task at speed 1

// A machine is a simulated worker.
type machine struct {
	dispatch.Worker
	speed    float64 // of each core; 0 if it never finishes a task
	colludes bool
	running  uint32
	queued   []replica
}

type replica struct {
	*chunk
	slot uint32
}

type chunk struct {
	id       string
	cost     float64 // in mean tasks
	holders  [2]*machine
	returned int
}

// captured reports whether colluders have all of the chunk's replicas.
func (c *chunk) captured(replicas int) bool {
	return !slices.ContainsFunc(c.holders[:replicas], func(w *machine) bool { return w == nil || !w.colludes })
}

// A workload describes a run.
type workload struct {
	chunks, replicas int
	inTurn           bool
	window           int // the most open jobs; 0 follows the credits, as a pipeline does
	kind             eventv1.JobKind
	heavyEvery       int // one in so many chunks takes ten times as long
}

// A simulation runs a workload on a matcher in virtual time.
type simulation struct {
	*dispatch.Matcher
	workload
	rng      *rand.Rand
	machines []*machine
	byKey    map[string]*machine
	open     map[string]*chunk
	events   []timedEvent // the next one is last
	nowUs    int64
	credits  int
	// onTask receives the tasks of colluders.
	onTask func(*simulation, *machine, replica)

	submitted, finished, captured int
}

type timedEvent struct {
	atUs int64
	do   func()
}

func newSimulation(seed uint64, w workload) *simulation {
	return &simulation{
		Matcher: dispatch.New(dispatch.Config{}), workload: w, rng: rand.New(rand.NewPCG(seed, 0)),
		byKey: map[string]*machine{}, open: map[string]*chunk{},
	}
}

// add connects n machines, each on its own network, with one core and two credits unless edit changes that.
func (s *simulation) add(n int, edit func(*machine)) {
	for range n {
		name := fmt.Sprint("w", len(s.machines))
		w := &machine{Worker: worker(name), speed: 1}
		w.Group = name
		w.Cores = 1
		w.Credits = 2
		if edit != nil {
			edit(w)
		}
		s.machines = append(s.machines, w)
		s.byKey[name] = w
		s.credits += int(w.Credits)
		s.Ready(w.Worker)
	}
}

func (s *simulation) after(us int64, do func()) {
	e := timedEvent{atUs: s.nowUs + us, do: do}
	i, _ := slices.BinarySearchFunc(s.events, e, func(a, b timedEvent) int { return cmp.Compare(b.atUs, a.atUs) })
	s.events = slices.Insert(s.events, i, e)
}

func (s *simulation) every(us int64, do func()) {
	s.after(us, func() {
		do()
		s.every(us, do)
	})
}

func (s *simulation) request(c *chunk, lost [][]byte, slots ...uint32) {
	x := seek(c.id, slots...)
	x.Spec.Kind = s.kind
	x.Spec.Module = []byte("module")
	x.SinceUs = s.nowUs
	x.Excluded = lost
	s.Seek(x)
}

// run continues until the workload is complete or the time is over.
func (s *simulation) run(untilUs int64) {
	s.every(dispatch.StragglerInterval.Microseconds(), func() {})
	for s.finished < s.chunks && s.nowUs < untilUs {
		s.submit()
		s.match()
		s.step()
	}
}

// step runs the next event.
func (s *simulation) step() {
	e := s.events[len(s.events)-1]
	s.events = s.events[:len(s.events)-1]
	s.nowUs = e.atUs
	s.Advance(s.nowUs)
	e.do()
}

func (s *simulation) submit() {
	wave := []uint32{0, 1}[:s.replicas]
	if s.inTurn {
		wave = wave[:1]
	}
	window := cmp.Or(s.window, max((s.credits/len(wave)+min(s.Reserved(), s.credits))*5/4, 256))
	for ; s.submitted < s.chunks && len(s.open) < window; s.submitted++ {
		c := &chunk{id: fmt.Sprint("j", s.submitted), cost: 0.75 + s.rng.Float64()/2}
		if s.heavyEvery > 0 && s.submitted%s.heavyEvery == 0 {
			c.cost *= 10
		}
		s.open[c.id] = c
		s.request(c, nil, wave...)
	}
}

func (s *simulation) match() {
	for _, p := range s.Match(s.rng.Uint64(), s.nowUs, math.MaxInt) {
		w := s.byKey[string(p.Dispatch.Worker)]
		r := replica{chunk: s.open[p.Job], slot: p.Slot}
		r.holders[r.slot] = w
		if w.colludes {
			s.after(1000, func() { s.onTask(s, w, r) })
			continue
		}
		w.queued = append(w.queued, r)
		s.compute(w)
	}
}

func (s *simulation) compute(w *machine) {
	if w.running == w.Cores || len(w.queued) == 0 || w.speed == 0 {
		return
	}
	r := w.queued[0]
	w.queued = w.queued[1:]
	w.running++
	s.after(int64(r.cost*taskUs/w.speed), func() {
		w.running--
		s.answer(w, r)
		s.compute(w)
	})
}

func (s *simulation) answer(w *machine, r replica) {
	s.Release(actors.Release{Job: r.id, Holder: holder(r.slot, string(w.Key)), Returned: true})
	r.returned++
	if r.returned < s.replicas {
		if s.inTurn {
			s.request(r.chunk, nil, 1)
		}
		return
	}
	s.Forget(r.id)
	delete(s.open, r.id)
	s.finished++
	if r.captured(s.replicas) {
		s.captured++
	}
}

func (s *simulation) handBack(w *machine, r replica) {
	r.holders[r.slot] = nil
	s.Release(actors.Release{Job: r.id, Holder: holder(r.slot, string(w.Key))})
	s.request(r.chunk, [][]byte{w.Key}, r.slot)
}
