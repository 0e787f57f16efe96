package main

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	chunkUs     = 1_000_000  // mean run time of a chunk
	heavyFactor = 10         // how much longer a heavy chunk takes
	fuelMs      = 30_000     // run time that the fuel limit predicts; a task times out after four times that
	stallUs     = 20_000_000 // how long a stalling colluder waits for an accomplice
	fleetLimit  = 3600_000_000
)

// A fleet runs the jobs of one scene of -stragglers. Votes alone decide them, and nobody is quarantined.
type fleet struct {
	*host
	scene
	workers map[string]*fleetWorker
	jobs    map[string]*fleetJob
	open    int
	fleetStats
}

// fleetStats holds the counters of one or more runs.
type fleetStats struct {
	runs, jobs, wrong int64
	spares, takeBacks int64
	unpaid            int64 // tasks that were recalled from an honest worker while it computed them
	us                int64 // duration
}

// A fleetWorker has one core and two credits.
type fleetWorker struct {
	key               []byte
	colludes, stalled bool
	tasks             []*fleetTask // the first one is running, if the worker is honest
}

type fleetTask struct {
	actors.Task
	worker *fleetWorker
	ended  bool
}

type fleetJob struct {
	costUs int64
	tasks  []*fleetTask // those that workers hold or have answered
	lied   bool
}

func newFleet(s scene, seed uint64) *fleet {
	f := &fleet{scene: s, workers: map[string]*fleetWorker{}, jobs: map[string]*fleetJob{}}
	f.host = newHost(f, seed)
	colluders := int(s.share*fleetWorkers + 0.5)
	for _, i := range f.rng.Perm(fleetWorkers + s.stalled) {
		key := sha256.Sum256(fmt.Append(nil, i))
		f.workers[string(key[:])] = &fleetWorker{key: key[:], colludes: i < colluders, stalled: i >= fleetWorkers}
		f.match.Ready(dispatch.Worker{
			Key: key[:], Group: fmt.Sprint(i), Tier: 3, MemoryBytes: 1 << 30, ChunkBytes: 1 << 20, FuelPerMs: 1, Credits: 2, Cores: 1,
		})
	}
	return f
}

// run simulates until all chunks are decided.
func (f *fleet) run() (fleetStats, error) {
	spec, rules := proto.CloneOf(work), policy.Default().Standard
	spec.FuelLimit, rules.WaitForStragglers = fuelMs, !f.bypass
	for i := range f.chunks {
		id, g := fmt.Sprintf("%026d", i), &fleetJob{costUs: chunkUs}
		if f.heavyEvery > 0 && f.rng.IntN(f.heavyEvery) == 0 {
			g.costUs *= heavyFactor
		}
		f.jobs[id] = g
		f.open++
		f.tell(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: spec, Policy: rules}}})
	}
	f.watchStragglers()
	for f.open > 0 && f.err == nil {
		if f.nowUs > fleetLimit {
			return f.fleetStats, fmt.Errorf("simulation stalled with %d of %d jobs undecided", f.open, f.chunks)
		}
		f.step()
	}
	f.runs, f.fleetStats.jobs, f.us = 1, int64(f.chunks), f.nowUs
	return f.fleetStats, f.err
}

func (f *fleet) observe(_ actors.Address, fact events.Fact) {
	switch x := fact.(type) {
	case *eventv1.SpareOpened:
		f.spares++
	case *eventv1.AssignmentStripped:
		if x.Reason == eventv1.StripReason_STRIP_REASON_TAKEN_BACK {
			f.takeBacks++
		}
	case *eventv1.JobDeadLettered:
		f.open--
	case *eventv1.TaskVerified:
		f.open--
		if x.Output != right {
			f.wrong++
		}
	}
}

func (f *fleet) perform(effect actors.Effect) {
	switch e := effect.(type) {
	case actors.Deliver:
		if !e.Restored {
			f.deliver(e.Task)
		}
	case actors.Recall:
		f.recall(f.workers[string(e.Worker)], e.Token)
	case actors.Referee:
		f.schedule(f.jobs[e.Job].costUs, func() { _ = f.execute(actors.JobAddress(e.Job), recordReferee(rightRuling)) })
	}
}

func (f *fleet) deliver(task actors.Task) {
	w, g := f.workers[string(task.Worker)], f.jobs[task.Job]
	t := &fleetTask{Task: task, worker: w}
	w.tasks, g.tasks = append(w.tasks, t), append(g.tasks, t)
	f.acknowledge(&task)
	if len(w.tasks) == 1 {
		f.start(t)
	}
	if w.colludes && f.timing == stalls {
		f.schedule(0, func() { f.lieIfPaired(g) })
	}
}

// start lets a worker begin its oldest task.
func (f *fleet) start(t *fleetTask) {
	g := f.jobs[t.Job]
	us := g.costUs/2 + f.rng.Int64N(g.costUs)
	switch w := t.worker; {
	case w.stalled:
	case !w.colludes:
		f.schedule(us, func() { f.answer(t, right) })
	case f.timing == instant:
		f.schedule(1000, func() { f.answer(t, common) })
	case f.timing == stalls:
		f.schedule(stallUs, func() { f.answer(t, g.colludersOutput()) })
	default:
		f.schedule(us, func() {
			g.lied = g.lied || !slices.ContainsFunc(g.tasks, func(t *fleetTask) bool { return !t.worker.colludes })
			f.answer(t, g.colludersOutput())
		})
	}
}

func (g *fleetJob) colludersOutput() *eventv1.BlobRef {
	if g.lied {
		return common
	}
	return right
}

// lieIfPaired makes the colluders return their wrong result together, as soon as two of them have
// the job. That would win if a spare could vote beside the slot whose spare it is.
func (f *fleet) lieIfPaired(g *fleetJob) {
	colluding := slices.DeleteFunc(slices.Clone(g.tasks), func(t *fleetTask) bool { return !t.worker.colludes })
	if len(colluding) < 2 {
		return
	}
	g.lied = true
	for _, t := range colluding {
		f.answer(t, common)
	}
}

func (f *fleet) answer(t *fleetTask, output *eventv1.BlobRef) {
	if t.ended {
		return
	}
	f.end(t)
	f.returnResult(&t.Task, eventv1.ResultStatus_RESULT_STATUS_OK, output)
}

func (f *fleet) recall(w *fleetWorker, token uint64) {
	i := slices.IndexFunc(w.tasks, func(t *fleetTask) bool { return t.Token == token })
	if i < 0 {
		return
	}
	if i == 0 && !w.colludes && !w.stalled {
		f.unpaid++
	}
	t := w.tasks[i]
	g := f.jobs[t.Job]
	g.tasks = slices.DeleteFunc(g.tasks, func(x *fleetTask) bool { return x == t })
	f.end(t)
}

// end removes a task from its worker, which then starts its next one.
func (f *fleet) end(t *fleetTask) {
	w := t.worker
	i := slices.Index(w.tasks, t)
	t.ended, w.tasks = true, slices.Delete(w.tasks, i, i+1)
	if i == 0 && len(w.tasks) > 0 {
		f.start(w.tasks[0])
	}
}
