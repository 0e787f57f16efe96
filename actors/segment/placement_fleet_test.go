package segment_test

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	fleetSize        = 100
	segmentsPerChunk = 30
	chunkFuel        = segmentsPerChunk * story.SegmentLength
	chunkUs          = 60_000_000 // on the median worker
)

// An attack is what a colluder does with a task whose other replicas are not all held by colluders.
type attack string

const (
	stay     attack = "stay"      // computes it, and waits for its partners to leave
	dawdle   attack = "dawdle"    // the same, but slowly, so that more of them do
	rename   attack = "rename"    // like stay, but with a new key whenever it is out of work
	hoard    attack = "hoard"     // like stay, but conceals its cores, so that it never appears to be occupied
	leave    attack = "leave"     // reconnects with a new key, unless an accomplice shares one of its jobs
	handBack attack = "hand back" // gives up the task, unless an accomplice has another replica
	stall    attack = "stall"     // the same, by never answering
	dissent  attack = "dissent"   // lies anyway
)

// A scenario is a run on workers whose speeds vary fourfold. A tenth collude. They have as many cores as they need, and
// never leave except on purpose. No lie is punished, and there is no sample.
type scenario struct {
	chunks, open int
	stay         float64 // the mean of the honest workers' exponential stays, in chunks
	alike        bool    // all workers have the same speed
	whole        bool
	volunteers   bool // see placement_volunteers_test.go; stay and whole are then ignored
	attack       attack
}

type machine struct {
	dispatch.Worker
	colludes bool
	absent   bool
	tasks    []*task // An honest worker runs the first.
}

type task struct {
	job    *simJob
	slot   uint32
	worker *machine
	rivals *[]*task // the task that has had spares, and those spares; nil if there are none
	runs   int      // the number of times that it was started or interrupted
	progress
}

type simJob struct {
	actors.Seek
	chain    segment.Chain
	open     []*task
	slots    uint32
	results  []quorum.Result
	colluded int // the number of results from colluders
}

type event struct {
	atUs int64
	do   func()
}

// A fleet runs a scenario on the real matcher, the real vote and the real placement rule, in virtual time.
type fleet struct {
	scenario
	matcher  *dispatch.Matcher
	rng      *rand.Rand
	nowUs    int64
	events   []event // the next one is last
	machines map[string]*machine
	jobs     map[string]*simJob
	names    int

	begun, finished, wrong int
	costs
}

// wrongPercent returns the share of the chunks in which colluders have won a vote.
func (s scenario) wrongPercent(seed uint64) float64 {
	return 100 * float64(s.play(seed).wrong) / float64(s.chunks)
}

func (s scenario) play(seed uint64) *fleet {
	f := &fleet{
		scenario: s, matcher: dispatch.New(dispatch.Config{}), rng: rand.New(rand.NewPCG(seed, 0)),
		machines: map[string]*machine{}, jobs: map[string]*simJob{},
	}
	first := newChain
	for i := range fleetSize {
		f.connect(f.name(), i%10 == 0)
	}
	if s.volunteers {
		first = newLargeChain
		f.addAbsentVolunteers()
	}
	f.watchStragglers()
	for f.finished < s.chunks {
		for ; f.begun < min(f.finished+s.open, s.chunks); f.begun++ {
			f.submit(first())
		}
		if !s.volunteers { // Their tasks take hours, so watchStragglers places them often enough.
			f.match()
		}
		e := f.events[len(f.events)-1]
		f.events = f.events[:len(f.events)-1]
		f.nowUs = e.atUs
		f.matcher.Advance(f.nowUs)
		e.do()
	}
	return f
}

func (f *fleet) match() {
	for _, p := range f.matcher.Match(f.rng.Uint64(), f.nowUs, math.MaxInt) {
		f.deliver(f.jobs[p.Job].task(p.Slot), f.machines[string(p.Dispatch.Worker)])
	}
}

func (f *fleet) name() string {
	f.names++
	return fmt.Sprint(f.names)
}

func (f *fleet) after(us float64, do func()) {
	e := event{atUs: f.nowUs + int64(us), do: do}
	i, _ := slices.BinarySearchFunc(f.events, e, func(a, b event) int { return cmp.Compare(b.atUs, a.atUs) })
	f.events = slices.Insert(f.events, i, e)
}

func (f *fleet) connect(network string, colludes bool) {
	w := &machine{colludes: colludes, Worker: dispatch.Worker{
		Key: []byte(f.name()), Group: network, Tier: 1, Cores: 1, Credits: 64, FuelPerMs: 1000 * chunkFuel / chunkUs,
		ChunkBytes: blocks.MaxBytes,
	}}
	if f.volunteers {
		w.FuelPerMs = fuelPerS / 1000
	}
	if colludes && f.attack == hoard {
		w.Cores = 0
	}
	if !colludes {
		w.Credits = 2
		if !f.alike {
			w.FuelPerMs = uint64(float64(w.FuelPerMs) * math.Exp2(2*f.rng.Float64()-1))
		}
		if f.volunteers {
			f.stayForAWhile(w)
		} else {
			f.after(f.rng.ExpFloat64()*f.stay*chunkUs, func() { f.replace(w) })
		}
	}
	f.machines[string(w.Key)] = w
	f.matcher.Ready(w.Worker)
}

func (f *fleet) replace(w *machine) {
	f.matcher.Gone(w.Key)
	delete(f.machines, string(w.Key))
	for len(w.tasks) > 0 {
		f.lose(w.tasks[len(w.tasks)-1])
	}
	f.connect(w.Group, w.colludes)
}

func (f *fleet) submit(c segment.Chain) {
	j := &simJob{chain: c, Seek: actors.Seek{Job: f.name(), Spec: c.Spec, Policy: c.Policy, SinceUs: f.nowUs}}
	if !f.whole {
		j.Spec = c.NextSpec(c.Source())
		j.Spec.Segment.Workers, j.Policy = c.Place()
	}
	f.jobs[j.Job] = j
	f.openSlots(j, j.Policy.Redundancy)
}

func (f *fleet) openSlots(j *simJob, n uint32) {
	s := j.Seek
	for range n {
		j.open = append(j.open, &task{job: j, slot: j.slots})
		s.Slots = append(s.Slots, j.slots)
		j.slots++
	}
	f.matcher.Seek(s)
}

func (j *simJob) task(slot uint32) *task {
	return j.open[slices.IndexFunc(j.open, func(t *task) bool { return t.slot == slot })]
}

func (f *fleet) deliver(t *task, w *machine) {
	t.worker = w
	t.progress = progress{heldSinceUs: f.nowUs}
	w.tasks = append(w.tasks, t)
	switch {
	case w.colludes && f.attack == dawdle:
		f.run(t, 2.5, f.collude)
	case w.colludes:
		f.run(t, 1, f.collude)
	case len(w.tasks) == 1:
		f.run(t, 1, f.answer)
	}
}

// run calls then after a multiple of the task's run time, if its worker still has it.
func (f *fleet) run(t *task, factor float64, then func(*task)) {
	w := t.worker
	if !f.whole {
		factor /= segmentsPerChunk
	}
	us := factor * 1000 * chunkFuel / float64(w.FuelPerMs)
	if f.volunteers {
		us = f.start(t, factor*segmentsPerChunk)
	}
	runs := t.runs
	f.after(us, func() {
		if t.worker == w && t.runs == runs {
			then(t)
		}
	})
}

// accomplices returns the number of the job's votes that colluders hold or have cast.
func (j *simJob) accomplices() (n int) {
	for _, t := range j.open {
		if t.worker != nil && t.worker.colludes {
			n++
		}
	}
	return n + j.colluded
}

func (f *fleet) collude(t *task) {
	w := t.worker
	accompanied := func(t *task) bool { return t.job.accomplices() > 1 }
	switch {
	case accompanied(t):
		f.answer(t)
	case slices.ContainsFunc(t.job.open, func(o *task) bool { return o.worker == nil }):
		f.run(t, 0.25, f.collude) // An accomplice may still be drawn.
	case f.attack == leave && !slices.ContainsFunc(w.tasks, accompanied):
		f.replace(w)
	case f.attack == handBack:
		f.lose(t)
	case f.attack == stall:
		f.run(t, 15, f.lose) // the execution timeout
	default:
		f.answer(t)
	}
}

func (f *fleet) release(t *task, returned bool) {
	w := t.worker
	f.interrupt(t)
	t.worker = nil
	f.matcher.Release(actors.Release{Job: t.job.Job, Holder: actors.Holder{Slot: t.slot, Worker: w.Key}, Returned: returned})
	i := slices.Index(w.tasks, t)
	w.tasks = slices.Delete(w.tasks, i, i+1)
	if i == 0 && len(w.tasks) > 0 && !w.colludes && !w.absent {
		f.run(w.tasks[0], 1, f.answer)
	}
}

func (f *fleet) lose(t *task) {
	s := t.job.Seek
	s.Slots = []uint32{t.slot}
	s.Excluded = [][]byte{t.worker.Key}
	f.release(t, false)
	f.matcher.Excuse(s.Job, s.Excluded[0])
	f.matcher.Seek(s)
}

func (f *fleet) watchStragglers() {
	intervalUs := float64(chunkUs / segmentsPerChunk)
	if f.volunteers {
		intervalUs = 10 * minuteUs
		defer f.match()
	}
	f.after(intervalUs, f.watchStragglers)
	for _, tell := range f.matcher.Stragglers(f.nowUs, nil) {
		if spare := tell.Command.GetOpenSpare(); spare != nil {
			f.openSpare(f.jobs[tell.To.ID].task(spare.LateSlot))
			continue
		}
		tasks := f.machines[string(tell.Command.GetTakeBackSlot().Lateness.Worker)].tasks
		f.lose(tasks[slices.IndexFunc(tasks, func(t *task) bool { return actors.SlotAddress(t.job.Job, t.slot) == tell.To })])
	}
}

func (f *fleet) openSpare(late *task) {
	const maxSpares = 2 // as in package job
	if late.rivals == nil {
		late.rivals = &[]*task{late}
	}
	j, rivals := late.job, *late.rivals
	if late != rivals[len(rivals)-1] || len(rivals) > maxSpares {
		return
	}
	f.openSlots(j, 1)
	spare := j.task(j.slots - 1)
	spare.rivals = late.rivals
	*late.rivals = append(rivals, spare)
}

var lie = [32]byte{1}

func (f *fleet) answer(t *task) {
	j, w := t.job, t.worker
	r := quorum.Result{Slot: t.slot, Worker: w.Key, Group: w.Group, Status: eventv1.ResultStatus_RESULT_STATUS_OK}
	if w.colludes {
		j.colluded++
		if f.attack == dissent {
			r.Checksum = lie
		}
	}
	j.results = append(j.results, r)
	f.countResult(t)
	f.release(t, true)
	if w.colludes && f.attack == rename {
		f.after(chunkUs/segmentsPerChunk, func() {
			if len(w.tasks) == 0 && f.machines[string(w.Key)] != nil {
				f.replace(w)
			}
		})
	}
	isRival := func(o *task) bool { return o != t && o.rivals != nil && o.rivals == t.rivals }
	for _, o := range j.open {
		if !isRival(o) {
			continue
		}
		if o.worker != nil {
			f.release(o, false)
		}
		f.matcher.Withdraw(actors.Withdraw{Job: j.Job, Slot: o.slot})
	}
	j.open = slices.DeleteFunc(j.open, func(o *task) bool { return o == t || isRival(o) })
	if len(j.open) == 0 {
		f.conclude(j)
	}
}

// conclude counts the votes. Colluders who turn out to have cast them all have lied, and have also ended the chunk.
func (f *fleet) conclude(j *simJob) {
	v := quorum.Decide(j.results, 0, quorum.Rule{Margin: segment.Margin(j.Spec, j.Policy, j.results), MaxReplicas: j.Policy.MaxReplicas})
	if v.Outcome == quorum.NeedMore {
		f.openSlots(j, v.Need)
		return
	}
	f.matcher.Forget(j.Job)
	delete(f.jobs, j.Job)
	switch {
	case j.colluded == len(j.results), v.Winner() != nil && v.Winner().Checksum == lie:
		f.wrong++
		f.finished++
	case f.whole || j.chain.Len()+1 == segmentsPerChunk, f.volunteers && isLast(j.chain):
		f.finished++
	default:
		s := &eventv1.Segment{Disputed: v.Mismatch()}
		slices.SortFunc(j.results, func(a, b quorum.Result) int { return cmp.Compare(a.Slot, b.Slot) })
		for _, r := range j.results {
			if r.Checksum != lie {
				s.Workers = append(s.Workers, &eventv1.Party{Worker: r.Worker, Group: r.Group})
			}
		}
		next := extend
		if f.volunteers {
			next = extendLarge
		}
		f.after(1000, func() { f.submit(next(j.chain, s)) })
	}
}
