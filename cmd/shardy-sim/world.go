package main

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/verification/ringer"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	inFlight   = 64      // number of concurrently open jobs
	faultEvery = 100_000 // one in this many honest results is wrong by accident
	taskUs     = 100_000 // mean duration of a task or a check, in µs
	highValue  = 100
)

// simWorker is a simulated worker.
type simWorker struct {
	key     []byte
	group   string
	attacks bool
	checks  uint64 // consecutive results that the referee confirmed
}

// known reports whether the worker has passed at least allowance.KnownAt checks in a row.
func (w *world) known(worker []byte) bool {
	return w.workers[string(worker)].checks >= allowance.KnownAt
}

// simJob is an open job.
type simJob struct {
	state   job.State
	value   int64
	ringer  bool
	cheated bool // the colluders return their common wrong result for this job
	holders []*simWorker
}

// world is the state of one run: the orchestrator's decision code without its runtime, and the
// simulated workers and referee. It is used by one goroutine.
type world struct {
	rng             *rand.Rand
	attack          attack
	policy          *eventv1.Policy
	normalPolicy    *eventv1.JobPolicy // policy of a job of value 1
	highValuePolicy *eventv1.JobPolicy
	total           int

	match    *dispatch.Matcher
	workers  map[string]*simWorker
	jobs     map[string]*simJob
	accounts *allowance.Book
	draws    job.Sampler
	ringers  *ringer.Key
	ledger   *simLedger // nil without -ledger

	clock
	submitted int
	err       error
	Stats
}

// Stats holds the counters of one run.
type Stats struct {
	Jobs        int64 `json:"jobs"`
	Wrong       int64 `json:"wrong"`        // accepted wrong results, weighted by value
	Undecided   int64 `json:"undecided"`    // dead letters
	Executions  int64 `json:"executions"`   // runs on workers, including ringers
	Referee     int64 `json:"referee"`      // runs of the referee
	Caught      int64 `json:"caught"`       // contradicted results of attackers
	HonestBlame int64 `json:"honest_blame"` // correct results of honest workers that were contradicted

	// net income of honest workers and of attackers, as a multiple of the price of one replica
	Income [2]float64 `json:"income"`
	Given  [2]int64   `json:"given"` // results returned by honest workers and by attackers
}

func newWorld(c config, ruleName string, a attack, share float64, seed uint64) *world {
	w := &world{
		rng: rand.New(rand.NewPCG(seed, 1)), attack: a, policy: policyFor(ruleName, c.maxWrong, c.jobs), total: c.jobs,
		match: dispatch.New(dispatch.Config{}), workers: map[string]*simWorker{}, jobs: map[string]*simJob{},
	}
	secret := binary.BigEndian.AppendUint64(nil, seed)
	w.accounts, w.ringers = allowance.NewBook(w.full), ringer.NewKey(secret)
	w.draws = job.Sampler{
		Book: w.accounts, Key: allowance.KeyOf(secret, "sim", 1), Opening: 1, Caution: allowance.Caution(w.policy.Allowance), Known: w.known,
	}
	w.match.UseKey(w.draws.Key, 1)
	w.normalPolicy, w.highValuePolicy = w.policy.Standard, proto.CloneOf(w.policy.Standard)
	w.highValuePolicy.Value = highValue
	attackers := int(share*float64(c.workers) + 0.5)
	order := w.rng.Perm(c.workers)
	var keys []ed25519.PrivateKey
	for i, at := range order {
		key := sha256.Sum256(binary.BigEndian.AppendUint64(secret, uint64(i)))
		if c.ledger {
			keys = append(keys, keyOf(secret, uint64(i)))
			key = [32]byte(keys[i].Public().(ed25519.PublicKey))
		}
		m := &simWorker{key: key[:], group: fmt.Sprint(i), attacks: at < attackers}
		w.workers[string(m.key)] = m
		w.match.Ready(dispatch.Worker{
			Key: m.key, Group: m.group, Tier: 3, MemoryBytes: 1 << 30, ChunkBytes: 1 << 20, MFlops: 1, FuelPerMs: 1, Credits: 1,
		})
	}
	if c.ledger {
		w.ledger, w.err = newSimLedger(secret, keys)
	}
	return w
}

func (w *world) full(of allowance.Name) allowance.Accounts {
	return allowance.Promise(of.MaxWrong, w.policy.Allowance, 1, 1)
}

func nameOf(g *simJob) allowance.Name { return allowance.NameOf(g.state.Spec, g.state.Policy) }

// run simulates until all jobs are decided.
func (w *world) run() (Stats, error) {
	for w.submitted < min(inFlight, w.total) {
		w.submit()
	}
	w.dispatchSlots()
	for len(w.queue) > 0 && w.err == nil {
		w.next()()
		w.dispatchSlots()
		if w.ledger != nil && w.nowUs >= w.ledger.nextUs && w.err == nil {
			w.settle(w.ledger.block)
		}
	}
	if w.ledger != nil && w.err == nil {
		w.settle(w.ledger.finish)
		for _, m := range w.workers {
			w.Income[side(m)] += w.ledger.gain(m.key)
		}
	}
	if w.err == nil && w.Jobs < int64(w.total) {
		w.err = fmt.Errorf("simulation stalled with %d of %d jobs undecided", int64(w.total)-w.Jobs, w.total)
	}
	return w.Stats, w.err
}

func (w *world) settle(how func(int64) (int64, error)) {
	refereed, err := how(w.nowUs)
	w.Referee += refereed
	if err != nil {
		w.err = err
	}
}

// side returns the worker's index in Stats.Income and Stats.Given: 1 for an attacker, and otherwise
// 0.
func side(m *simWorker) int {
	if m.attacks {
		return 1
	}
	return 0
}

// submit submits the next job.
func (w *world) submit() {
	w.submitted++
	g := &simJob{value: 1}
	rules := w.normalPolicy
	if w.attack.onlyHighValue && w.rng.IntN(highValue) == 0 {
		g.value, rules = highValue, w.highValuePolicy
	}
	id := fmt.Sprintf("%026d", w.submitted)
	g.state = job.EntityType.Zero(id)
	w.jobs[id] = g
	w.execute(g, &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: work, Policy: rules}}})
}

// execute stands in for the actor runtime. It decides a command, applies the facts and performs the
// effects.
func (w *world) execute(g *simJob, cmd *eventv1.Command) {
	cmd.AtUs = w.nowUs + 1
	if closing, closes := g.state.Closes(cmd); closes {
		job.SetDraw(cmd, g.state.Draw(closing, &w.draws))
	}
	d, err := job.Decide(g.state, cmd)
	for _, f := range d.Facts {
		if err == nil {
			g.state, err = job.Evolve(g.state, f)
		}
	}
	if err != nil {
		w.err = fmt.Errorf("job %s: %w", g.state.ID, err)
		return
	}
	g.state.Book(w.accounts, d.Facts)
	w.ledger.observe(actors.JobAddress(g.state.ID), d.Facts...)
	for _, e := range append(job.React(g.state, d.Facts), d.Effects...) {
		w.perform(g, e)
	}
	if g.state.Phase > job.Open {
		w.finishJob(g)
	}
}

func (w *world) perform(g *simJob, e actors.Effect) {
	switch e := e.(type) {
	case actors.Seek:
		w.match.Seek(e)
	case actors.Forget:
		w.match.Forget(e.Job)
	case actors.CountWork:
		m := w.workers[string(e.Worker)]
		m.checks += e.Delta.GetChecksPassed()
		if e.Delta.GetContradicted() > 0 {
			m.checks = 0
		}
	case actors.Referee:
		w.Referee++
		if e.Check != nil {
			w.accounts.Hold(e.Job, nameOf(g), e.Check.Price, e.Check.Backing)
		}
		w.schedule(taskUs, func() { w.execute(g, recordReferee(rightRuling)) })
	}
}

// dispatchSlots assigns waiting slots to workers and schedules their results.
func (w *world) dispatchSlots() {
	for _, p := range w.match.Match(uint64(w.nowUs), w.nowUs, 1<<20) {
		g, m := w.jobs[p.Job], w.workers[string(p.Dispatch.Worker)]
		g.holders = append(g.holders, m)
		w.schedule(taskUs/2+w.rng.Int64N(taskUs), func() { w.finishTask(g, p.Slot, m) })
	}
}

// finishTask records a worker's result, or requests another worker if the task was dropped.
func (w *world) finishTask(g *simJob, slot uint32, m *simWorker) {
	drops := m.attacks && w.attack.drops > 0 && w.rng.Float64() < w.attack.drops
	w.match.Release(actors.Release{Job: g.state.ID, Holder: actors.Holder{Slot: slot, Worker: m.key, Group: m.group}, Returned: !drops})
	if g.state.Phase != job.Open {
		return
	}
	if drops {
		g.holders = slices.DeleteFunc(g.holders, func(x *simWorker) bool { return x == m })
		w.execute(g, &eventv1.Command{Kind: &eventv1.Command_ReseekSlot{ReseekSlot: &eventv1.ReseekSlot{Slot: slot, Excluded: [][]byte{m.key}}}})
		return
	}
	w.Executions++
	w.Given[side(m)]++
	output := w.output(g, m)
	w.ledger.recordResult(g.state.ID, slot, m.key, output)
	w.execute(g, &eventv1.Command{Kind: &eventv1.Command_RecordReplica{RecordReplica: &eventv1.RecordReplica{
		Slot: slot, Attempt: 1, Worker: m.key, Group: m.group, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Output: output, Fuel: 1,
	}}})
}

func (w *world) output(g *simJob, m *simWorker) *eventv1.BlobRef {
	switch {
	case m.attacks && w.attack.collude:
		if w.shouldCheat(g, m) {
			g.cheated = true
			return common
		}
	case m.attacks && w.rng.Float64() < w.attack.wrong:
		if w.attack.lazy {
			return common
		}
		return w.unique()
	}
	if w.rng.IntN(faultEvery) == 0 {
		return w.unique()
	}
	return right
}

func (w *world) unique() *eventv1.BlobRef {
	w.sequence++
	return blob(fmt.Sprint("wrong ", w.sequence))
}

// finishJob counts a job's outcome, issues a ringer if the job is selected for one, and submits the
// next job.
func (w *world) finishJob(g *simJob) {
	delete(w.jobs, g.state.ID)
	for _, n := range contradicted(&g.state) {
		r := &g.state.Slots[n-g.state.First].Result
		switch attacks := w.workers[string(r.Worker)].attacks; {
		case attacks && r.Output != right:
			w.Caught++
		case !attacks && r.Output == right:
			w.HonestBlame++
		}
	}
	if g.ringer {
		return
	}
	w.Jobs++
	switch v := g.state.Verdict; {
	case v == nil:
		w.Undecided++
	case v.Output != right:
		w.Wrong += g.value
	}
	if ringer.Fits(&g.state) && w.ringers.Chooses(g.state.ID, w.policy.RingerPerMillion) {
		w.issueRinger(g)
	}
	if w.submitted < w.total {
		w.submit()
	}
}

func contradicted(s *job.State) []uint32 {
	if s.Verdict != nil {
		return s.Verdict.Contradicted
	}
	return s.DeadLetter.GetContradicted()
}

// issueRinger submits a verified job again as a ringer.
func (w *world) issueRinger(g *simJob) {
	again, err := w.ringers.Of(&g.state, w.policy)
	if err != nil {
		w.err = err
		return
	}
	t := &simJob{state: job.EntityType.Zero(again.ID), value: 1, ringer: true}
	w.jobs[again.ID] = t
	w.execute(t, &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: again.Submit}})
}

// The correct result, the wrong result on which colluders agree, and the spec of every job.
var (
	right  = blob("right")
	common = blob("wrong")
	work   = &eventv1.JobSpec{Module: right.Sha256, Input: right, FuelLimit: 1, Kind: eventv1.JobKind_JOB_KIND_STANDARD, MinTier: 1}
)

func blob(text string) *eventv1.BlobRef {
	sum := sha256.Sum256([]byte(text))
	return &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(text))}
}
