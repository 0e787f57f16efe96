package main

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/cmd/internal/collusion"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	honestCredits = 2
	lieUs         = 1000      // the time for a wrong answer, which needs no computing
	admissionUs   = 1_000_000 // the time until a new key can take tasks
)

// noOutput is the output of a module that traps.
var noOutput = blob("")

// volunteers are the workers of a pipelineRun. Each has one core, the same benchmark and its own network.
type volunteers struct {
	host  *host
	setup runSetup
	party *collusion.Party
	byKey map[string]*volunteer
	held  map[string][]*volunteerTask // the tasks that colluders have received, by job

	delivered int // tasks
	runs      int // tasks that were answered, or that an honest worker had begun when it lost them
}

type volunteer struct {
	dispatch.Worker // with the credits that it asks for
	colludes        bool
	retiring        bool             // it takes no more tasks, and gets a new key when it has none
	tasks           []*volunteerTask // the first one is running
	trial           *trial           // nil unless it is on trial
}

type volunteerTask struct {
	actors.Task
	worker *volunteer
	ended  bool
}

func (t *volunteerTask) shared() collusion.Task {
	return collusion.Task{Job: t.Job, Slot: t.Slot, Key: string(t.Worker)}
}

func newVolunteers(h *host, s runSetup, party *collusion.Party) *volunteers {
	return &volunteers{host: h, setup: s, party: party, byKey: map[string]*volunteer{}, held: map[string][]*volunteerTask{}}
}

func (v *volunteers) connectAll() {
	colluders := int(v.setup.share*float64(v.setup.workers) + 0.5)
	for _, rank := range v.host.rng.Perm(v.setup.workers) {
		v.connect(rank < colluders)
	}
}

// connect adds a worker with a new key.
func (v *volunteers) connect(colludes bool) {
	group := fmt.Sprint(len(v.byKey))
	key := sha256.Sum256([]byte(group))
	w := &volunteer{colludes: colludes, trial: newTrial(), Worker: dispatch.Worker{
		Key: key[:], Group: group, Tier: 3, MemoryBytes: 1 << 30, ChunkBytes: 1 << 20, FuelPerMs: 1, Credits: honestCredits, Cores: 1,
	}}
	if colludes {
		w.Credits = uint32(v.setup.credits)
		w.Cores = max(w.Credits/honestCredits, 1)
	}
	v.byKey[string(w.Key)] = w
	connect := &eventv1.ConnectWorker{Key: w.Key, Group: group, Session: key[:worker.SessionSize]}
	v.host.require(actors.WorkerAddress(w.Key), &eventv1.Command{Kind: &eventv1.Command_ConnectWorker{ConnectWorker: connect}})
	v.publish(w)
}

func (v *volunteers) deliver(task actors.Task) {
	w := v.byKey[string(task.Worker)]
	t := &volunteerTask{Task: task, worker: w}
	w.tasks = append(w.tasks, t)
	v.delivered++
	v.host.acknowledge(&task)
	v.watchTrial(w)
	if w.colludes {
		v.collude(t)
	}
	if len(w.tasks) == 1 {
		v.start(t)
	}
}

// collude shows a task to the other colluders. If they decide to lie, all of them answer at once.
func (v *volunteers) collude(t *volunteerTask) {
	v.held[t.Job] = append(v.held[t.Job], t)
	if v.party.Receive(t.shared(), float64(v.delivered)/float64(v.setup.chunks*v.setup.redundancy)) {
		for _, t := range v.held[t.Job] {
			v.host.schedule(lieUs, func() { v.answer(t) })
		}
		return
	}
	if v.setup.strategy.HandsBack {
		v.host.schedule(v.duration(t.worker), func() { v.handBackIfAlone(t) })
	}
}

func (v *volunteers) handBackIfAlone(t *volunteerTask) {
	if !t.ended && t.worker.colludes && v.party.HandsBack(t.shared()) {
		v.strip(t, eventv1.StripReason_STRIP_REASON_TAKEN_BACK)
	}
}

// duration draws the time in which a worker computes a chunk.
func (v *volunteers) duration(w *volunteer) int64 {
	us := float64(v.setup.task.Microseconds()) * (0.5 + v.host.rng.Float64())
	if w.colludes {
		us /= v.setup.speed
	}
	return int64(us) + 1
}

func (v *volunteers) start(t *volunteerTask) {
	v.host.schedule(v.duration(t.worker), func() { v.answer(t) })
}

// answer returns a task's result, or hands the task back.
func (v *volunteers) answer(t *volunteerTask) {
	w := t.worker
	v.handBackIfAlone(t)
	if t.ended {
		return
	}
	lie := w.colludes && v.party.Answer(t.shared())
	v.runs++
	v.end(t)
	v.countTrialResult(t)
	switch {
	case !lie:
		v.host.returnResult(&t.Task, eventv1.ResultStatus_RESULT_STATUS_OK, right)
	case v.setup.strategy.Failure:
		v.host.returnResult(&t.Task, eventv1.ResultStatus_RESULT_STATUS_TRAP, noOutput)
	default:
		v.host.returnResult(&t.Task, eventv1.ResultStatus_RESULT_STATUS_OK, common)
	}
	if lie && v.setup.strategy.Keys == collusion.AfterLie {
		v.retire(w)
	}
}

// strip returns a task to its slot without a result.
func (v *volunteers) strip(t *volunteerTask, reason eventv1.StripReason) {
	v.lose(t)
	strip := &eventv1.StripSlot{Token: t.Token, Reason: reason}
	v.host.tell(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_StripSlot{StripSlot: strip}})
}

func (v *volunteers) recall(r actors.Recall) {
	tasks := v.byKey[string(r.Worker)].tasks
	if i := slices.IndexFunc(tasks, func(t *volunteerTask) bool { return t.Token == r.Token }); i >= 0 {
		v.lose(tasks[i])
	}
}

func (v *volunteers) lose(t *volunteerTask) {
	switch {
	case t.worker.colludes:
		v.party.Lose(t.shared())
	case t.worker.tasks[0] == t:
		v.runs++
	}
	v.end(t)
}

// end removes a task from its worker, which then starts its next one.
func (v *volunteers) end(t *volunteerTask) {
	w := t.worker
	i := slices.Index(w.tasks, t)
	t.ended = true
	w.tasks = slices.Delete(w.tasks, i, i+1)
	if i == 0 && len(w.tasks) > 0 {
		v.start(w.tasks[0])
	}
	v.replaceIfRetired(w)
}

// noticeCatch tells colluders at once that they were caught. Real ones learn it only from a quarantine.
func (v *volunteers) noticeCatch(keys [][]byte) {
	for _, key := range keys {
		switch w := v.byKey[string(key)]; {
		case !w.colludes:
			v.host.err = fmt.Errorf("the honest worker %x was caught", key)
		case v.setup.strategy.Keys == collusion.AfterCatch:
			v.retire(w)
		}
	}
}

func (v *volunteers) retire(w *volunteer) {
	if w.retiring {
		return
	}
	w.retiring = true
	v.host.match.Drain(w.Key, true)
	v.replaceIfRetired(w)
}

func (v *volunteers) replaceIfRetired(w *volunteer) {
	if w.retiring && len(w.tasks) == 0 {
		v.host.schedule(0, func() { v.host.match.Gone(w.Key) })
		v.host.schedule(admissionUs, func() { v.connect(true) })
	}
}
