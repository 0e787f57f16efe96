// Package dispatch matches waiting slots with idle workers. It guarantees the following:
//
//   - No two slots of a job go to the same worker, owner or network.
//   - No worker holds more slots than it has credits.
//   - A network's share of the slots follows from its measured weight (weights.go). A job's first slot needs a turn
//     (quota.go), and its other slots are drawn among all networks, busy or not (lottery.go). The page
//     docs/explanation/placement.md states the bound and its exceptions.
//   - The slots of a segment wait for the workers that its spec names, while those are available (continuation.go).
//   - A worker whose cores all have long segments with large states has no free credit (largestate.go).
//   - Apart from that, a slot does not wait while an eligible worker is idle, unless its tenant is suspended or the
//     matcher is paused.
//   - The same calls in the same order produce the same placements, and each placement contains the
//     data that an auditor needs to repeat the choice among its candidates.
//
// A [Matcher] must be used by one goroutine at a time. It keeps no state across restarts; Seek and
// Hold rebuild it. A worker's memory and chunk size are rounded down to a power of two, so that
// jobs can be queued by requirement class. Priorities are clamped to the range from MinPriority to
// MaxPriority. Every Placement must eventually be followed by a Release, even if the slot refuses
// it.
//
// # Order
//
// Tenants share the workers' time in proportion to their weights, however long their tasks are (see
// shares.go). Within a tenant, higher priorities are served first, and then the oldest job.
// All waiting slots of a job are placed together if there are enough workers. Jobs that no worker
// can take now are skipped; this happens if their class has no idle worker, or if the idle workers
// already had a slot of the job. If a job has results and no connected worker is eligible for its
// waiting slots, [Matcher.Abandoned] reports them after a timeout. A job without results waits
// indefinitely.
//
// # Eligibility
//
// A worker can take a slot if it is connected, is not draining, has free credits, meets the job's
// tier, memory and chunk size, and supports shared data if the job has any. A job with a pool goes
// only to members of that pool, and a member of an exclusive pool takes no other jobs.
//
// Workers that hold a slot of the job, have returned one (Seek.Used) or must not get one
// (Seek.Barred) are permanently excluded, as are all workers that share an owner or a network with
// them. A worker that lost a slot of the job (Seek.Excluded) is excluded only while another worker,
// busy or not, is eligible. A deployment with two workers can thus finish its jobs after one of
// them has lost its connection.
//
// For the first slot of a job with shared data, the matcher prefers a worker that has the data
// cached, if one is lightly loaded and near the front of the round-robin order.
//
// Long tasks wait for workers that are likely to stay, and a job that several workers have lost
// waits for an established one (preference.go). The other workers are then not eligible.
//
// # Stragglers
//
// The matcher measures how long tasks take, and [Matcher.Stragglers] reports those that are late. A
// worker with a late task is not eligible until it has caught up, and one that lost such a task
// rests for a while, unless a slot has no other eligible worker.
//
// Tasks are similar if they belong to one pipeline stage or, outside pipelines, have the same tenant, module,
// shared data and requirements. The usual time is that within which two thirds of the identity groups finish them,
// so colluders who answer instantly cannot shorten it unless they are two thirds of the groups. It is unknown until
// two thirds of the groups with such a task have finished one, and also eight groups or two thirds of the fleet. A
// task is late after three times the usual time, with allowances for a slow benchmark, a large input and downloads.
// In a stage with too few tasks for that, the time of the fuel limit stands in once the job has another result.
// For a segment, a quarter of that time does, which is its usual length.
// Workers do not report when a task starts, so a worker's oldest tasks, one for each core, count as running.
//
// A late task that is queued is taken back if its worker has stalled or two thirds of the groups have a free core,
// at most three times per slot. A running one gets a spare if half of the groups have a credit that no waiting slot
// can use, at most twice per slot. A worker's rest lasts ten times the task's limit, and doubles with each stall up
// to an hour. A task that only a download keeps from timing out is late too, and needs no free credit (overdue.go).
//
// # The bound on collusion
//
// Each placement divides 1.25 tokens between the eligible networks by weight, and each slot costs one. While the
// others keep up, networks with a share f of the weight thus get at most 1.25 f of the slots, plus one each. The
// draw for a job's second slot does not depend on who has the first, so they hold both replicas of at most about
// (1.25 f)² of the jobs. Slow workers must not hold up the fleet, so all networks earn more while a third have a
// free credit but no token. Colluders with a third of the networks can therefore lift the bound.
//
// Tokens and draws apply among the workers that a job prefers. A task's length may narrow these to a quarter of the
// eligible networks, so colluders who choose their connection times can raise f up to fourfold. Priorities and the
// shares of tenants likewise apply only among the jobs that wait for the same workers.
//
// # Departures
//
// The matcher estimates from the ages of connections which workers will stay for a task (stays.go). A job that four
// workers have lost, not counting ordinary departures, waits for one that has been connected for relatively long and
// returns results. A worker that returns and is drawn for a job again gets its own slot if that is still free. One that
// has saved its task keeps the slot, and idle workers compute spares meanwhile (absence.go).
//
// Each spare adds a download, so only four similar tasks that wait for downloads have one at a time, unless finished
// tasks show that they are late.
package dispatch

import (
	"cmp"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
)

// Priorities are clamped to this range.
const (
	MinPriority = -100
	MaxPriority = 100
)

// Config holds the matcher's limits. Zero fields use the defaults.
type Config struct {
	MaxCredits         uint32 // upper limit on a worker's credits; default 2,048
	Candidates         int    // length of the shortlist from which a worker is drawn, 1 to 4; default 4
	TransferBytesPerMs uint64 // speed of the slowest link that timeouts allow for; default 250 (2 Mbit/s)
}

const (
	defaultMaxCredits = 2048
	maxCandidates     = 4
	defaultTransfer   = 250
	maxExcluded       = 64 // per job, the number of most recent workers remembered as having lost a slot
)

func (c Config) resolved() Config {
	if c.MaxCredits == 0 {
		c.MaxCredits = defaultMaxCredits
	}
	if c.Candidates <= 0 || c.Candidates > maxCandidates {
		c.Candidates = maxCandidates
	}
	if c.TransferBytesPerMs == 0 {
		c.TransferBytesPerMs = defaultTransfer
	}
	return c
}

// A Matcher assigns slots to workers. It is not safe for concurrent use.
type Matcher struct {
	// The matcher itself owns the jobs and the states of their slots.
	jobs    map[string]*job
	avoided map[string][]string // by pipeline; see Avoid
	arrived uint64              // the number of jobs added so far; the source of job.seq, which orders jobs of equal age
	placed  uint64              // the number of placements so far

	// These parts use no other part.
	clock     *clock
	fleet     *fleet  // the weights of networks
	shares    *shares // the accounts of tenants
	stays     *stays  // how long workers stay
	watch     *watch  // how long tasks take
	dataCache *dataCache
	terms     termsTable
	random    randomSource

	continuations *continuations

	// Each of these parts uses only parts above it. None of them refers to the matcher.
	timeouts    timeouts
	shortlister shortlister
	index       *classIndex
	preferences *preferences
	backlog     *backlog
	roster      *roster
	abandonment abandonment
}

// A clock holds the latest time that the matcher's caller has reported. Only [Matcher.Advance] sets it.
type clock struct{ nowUs int64 }

// New returns an empty matcher.
func New(cfg Config) *Matcher {
	cfg = cfg.resolved()
	m := &Matcher{
		jobs:      make(map[string]*job),
		clock:     new(clock),
		fleet:     newFleet(),
		shares:    newShares(),
		stays:     newStays(),
		watch:     &watch{workers: make(map[string]*progress), cohorts: make(map[cohortKey]*cohort)},
		dataCache: newDataCache(),
		terms:     newTermsTable(),
	}
	m.timeouts = timeouts{bytesPerMs: cfg.TransferBytesPerMs, dataCache: m.dataCache}
	m.shortlister = shortlister{length: cfg.Candidates, dataCache: m.dataCache}
	m.continuations = newContinuations()
	m.index = newClassIndex(m.fleet)
	m.preferences = &preferences{clock: m.clock, stays: m.stays, watch: m.watch, index: m.index, fleet: m.fleet}
	m.backlog = &backlog{clock: m.clock, index: m.index, shares: m.shares, preferences: m.preferences}
	m.roster = &roster{
		clock:         m.clock,
		index:         m.index,
		fleet:         m.fleet,
		stays:         m.stays,
		backlog:       m.backlog,
		continuations: m.continuations,
		maxCredits:    cfg.MaxCredits,
		workers:       make(map[string]*worker),
	}
	m.abandonment = abandonment{clock: m.clock, index: m.index, roster: m.roster}
	return m
}

// job is the matcher's state for a job, kept from its first Seek or Hold until Forget.
type job struct {
	id    string
	terms *terms
	input uint64      // size in bytes
	slots []slot      // sorted by number
	hist  *jobHistory // nil if empty, as it is for most waiting jobs
	since int64
	seq   uint64
	// The set of similar waiting jobs that it is queued in; nil if no slot is waiting, or it has a reservation.
	flow        *flow
	reservation *reservation
	traits      traits // those that its queue requires
	at          int32  // index in flow.jobs
	waiting     int32  // number of waiting slots
	held        int32  // number of slots that workers hold
	// longestMs is the longest run time of its results. It shows whether the chunk is heavier than
	// similar ones.
	longestMs uint32
	anyWorker bool // it does not wait for a worker that is suited to its length; see openToAll
	outgrown  bool // see ExpectLargeOutput
	foreign   bool // see SeekForeign
	hasSpec   bool // whether a Seek has supplied the spec
	decided   bool // Forget was called while slots were held; the last Release deletes the job
	returned  bool // at least one replica was returned in this round
}

// jobHistory records the workers that a job excludes, and how long it has been stranded without an
// eligible worker.
type jobHistory struct {
	used     []identity // workers that returned a slot or must not get one
	avoided  []string   // see Matcher.Avoid; shared with other jobs
	excluded []string   // keys of workers that lost a slot, most recent last
	excused  []string   // see Matcher.Excuse
	givenUp  []string   // keys of workers for which a slot was reserved in vain
	lost     []lostSlot // most recent last
	reserved int        // number of slots in the state slotReserved, which job.waiting does not count
	// strandedSinceUs is when the job was first found to have no eligible worker; valid if
	// strandedSweep equals abandonment.sweep.
	strandedSinceUs int64
	// strandedSweep is the value of abandonment.sweep when Abandoned last found no eligible worker; 0
	// if it has not.
	strandedSweep uint64
}

// history returns a copy of the job's history, for reading.
func (j *job) history() jobHistory {
	if j.hist == nil {
		return jobHistory{}
	}
	return *j.hist
}

// mutableHistory returns the job's history for modification, allocating it if necessary.
func (j *job) mutableHistory() *jobHistory {
	if j.hist == nil {
		j.hist = new(jobHistory)
	}
	return j.hist
}

type slotState uint8

const (
	slotIdle     slotState = iota // not requested
	slotWaiting                   // requested, and waiting for a worker
	slotHeld                      // held by a worker
	slotReleased                  // returned, or lost and not yet requested again
	slotReserved                  // requested, and waiting for the worker of an earlier segment
)

type slot struct {
	number uint32
	placed uint32 // number of placements so far; an input to the seed
	state  slotState
	done   bool // released with a result, so it must never be placed again
	*lease
}

// A lease records a slot's assignment to a worker. Held, released and reserved slots have one; waiting slots
// do not.
type lease struct {
	holder identity
	worker *worker // nil once the slot is released
	runMs  uint64  // predicted run time
	fromUs int64   // time of the placement; 0 if it was before a restart
	task   task
	usage  usage

	continuation *continuation // of a reserved slot
	absence      *absence      // of a held slot whose worker has left with a save
}

// An identity is a worker's key together with its identity group.
type identity struct{ key, group string }

// findSlot returns the slot with the given number, or nil if there is none.
func (j *job) findSlot(number uint32) *slot {
	i, ok := slices.BinarySearchFunc(j.slots, number, compareSlotNumber)
	if !ok {
		return nil
	}
	return &j.slots[i]
}

func compareSlotNumber(s slot, number uint32) int { return cmp.Compare(s.number, number) }

// slot returns the slot with the given number, creating it if necessary.
func (j *job) slot(number uint32) *slot {
	i, ok := slices.BinarySearchFunc(j.slots, number, compareSlotNumber)
	if !ok {
		j.slots = slices.Insert(j.slots, i, slot{number: number})
	}
	return &j.slots[i]
}

func (m *Matcher) job(id string) *job {
	j := m.jobs[id]
	if j == nil {
		m.arrived++
		j = &job{id: id, seq: m.arrived, terms: unknownTerms}
		m.jobs[id] = j
	}
	return j
}

// Seek requests workers for slots of a job. It does not change slots that are already waiting, are
// held by a worker or have been returned.
func (m *Matcher) Seek(s actors.Seek) {
	j := m.job(s.Job)
	j.decided = false
	if !j.hasSpec { // The terms select a job's queue. They may change here, because this job is in none yet.
		j.hasSpec = true
		j.terms = m.terms.termsOf(s.Spec, s.Policy)
		j.input = s.Spec.GetInput().GetSize()
		j.since = s.SinceUs
	}
	m.backlog.noteDemand(j.terms.tenant)
	m.backlog.dequeue(j)
	j.returned = j.returned || len(s.Used) > 0
	for _, list := range [...][]actors.Holder{s.Used, s.Barred} {
		for _, h := range list {
			if p := (identity{key: string(h.Worker), group: h.Group}); !slices.Contains(j.history().used, p) {
				j.mutableHistory().used = append(j.mutableHistory().used, p)
			}
		}
	}
	for _, key := range s.Excluded {
		h := j.mutableHistory()
		h.excluded = appendRecent(h.excluded, string(key))
	}
	if keys := m.avoided[j.terms.pipeline]; keys != nil {
		j.mutableHistory().avoided = keys
	}
	if j.endangered() {
		m.stays.needEstablished(m.clock.nowUs)
		m.backlog.unreserve(j) // The drawn group may not be established.
	}
	j.slots = slices.Grow(j.slots, len(s.Slots))
	for _, number := range s.Slots {
		sl := j.slot(number)
		if sl.state == slotWaiting || sl.state == slotReserved || sl.state == slotHeld || sl.done { // The request may be a late duplicate.
			continue
		}
		// A released slot that is requested again was lost, not returned. Its last holder is no
		// longer excluded, unless the request excludes it.
		if sl.state == slotReleased {
			j.rememberHolder(sl)
		}
		sl.state = slotWaiting
		sl.lease = nil
		m.backlog.addWaiting(j, 1)
	}
	m.reserveFor(j, s.Spec.GetSegment().GetWorkers())
	m.backlog.enqueue(j)
}

// appendRecent moves or adds a key to the end of a list, and keeps the last maxExcluded.
func appendRecent(keys []string, key string) []string {
	if i := slices.Index(keys, key); i >= 0 {
		keys = slices.Delete(keys, i, i+1)
	}
	keys = append(keys, key)
	return slices.Delete(keys, 0, max(len(keys)-maxExcluded, 0))
}

// Hold records that a worker holds a slot, whether or not the worker is connected.
func (m *Matcher) Hold(h actors.Hold) {
	j := m.job(h.Job)
	m.backlog.dequeue(j)
	if j.terms == unknownTerms && h.Spec != nil {
		j.terms = m.terms.termsOf(h.Spec, h.Policy)
		j.input = h.Spec.GetInput().GetSize()
	}
	sl := j.slot(h.Holder.Slot)
	key := string(h.Holder.Worker)
	m.endContinuation(sl)
	switch sl.state {
	case slotHeld:
		if sl.holder.key == key {
			if sl.task.progress == nil && sl.absence == nil { // The earlier Hold may have lacked the spec.
				m.track(j, sl, sl.worker, true)
			}
			m.backlog.enqueue(j)
			return
		}
		m.unassign(j, sl, false)
	case slotWaiting:
		m.backlog.addWaiting(j, -1)
	}
	w := m.roster.worker(key, m.watch.workers[key])
	m.assign(j, sl, w, h.Holder.Group, 0)
	m.track(j, sl, w, true)
	m.backlog.enqueue(j)
}

// assign records that w holds the slot.
func (m *Matcher) assign(j *job, sl *slot, w *worker, group string, atUs int64) {
	sl.state = slotHeld
	sl.done = false
	sl.lease = &lease{
		holder: identity{key: w.key, group: group},
		worker: w,
		runMs:  queuedMs(j.terms.fuel, w.fuelPerMs),
		fromUs: atUs,
	}
	j.held++
	m.roster.useCredit(w, sl.runMs)
}

// unassign marks a held slot as released and frees its worker's credit.
func (m *Matcher) unassign(j *job, sl *slot, returned bool) {
	sl.usage.end(returned && !sl.task.restored, m.clock.nowUs)
	m.untrack(&sl.task, returned)
	w := sl.worker
	sl.state = slotReleased
	sl.worker = nil
	j.held--
	m.roster.freeCredit(w, sl.runMs)
}

// Release records that a worker no longer holds a slot, with or without a result. It does nothing
// if the worker does not hold that slot.
func (m *Matcher) Release(r actors.Release) {
	j := m.jobs[r.Job]
	if j == nil {
		return
	}
	sl := j.findSlot(r.Holder.Slot)
	if sl == nil || sl.state != slotHeld || sl.holder.key != string(r.Holder.Worker) {
		return
	}
	// A decided job may be requeued, and a result that arrives after its decision is no part of the next round.
	counts := r.Returned && !j.decided
	j.returned = j.returned || counts
	sl.done = counts
	switch {
	case j.terms.data == dataset{}:
	case r.Returned:
		m.dataCache.add(sl.holder.key, j.terms.data, j.terms.bytes)
	default:
		m.dataCache.invalidate(sl.holder.key)
	}
	// A decided job recalls its remaining tasks, which says nothing about their workers.
	recalled := j.decided && !r.Returned
	if j.terms.segment && !r.Returned && !recalled && !sl.task.asked {
		m.preferences.bookDropOut(j, sl.worker)
	}
	if l := sl.lease; !l.worker.gone && !recalled {
		m.stays.noteRelease(l, r.Returned, m.clock.nowUs)
		defer m.roster.updateTraits(l.worker)
	}
	if !r.Returned {
		j.noteLoss(sl.holder.key)
	}
	m.unassign(j, sl, r.Returned) // The job's exclusions do not change, because they cover released slots too.
	if j.decided && j.held == 0 {
		delete(m.jobs, j.id)
	}
}

// Forget records that a job is decided and removes its waiting slots. Workers that still hold one
// of its slots regain the credit on Release.
func (m *Matcher) Forget(id string) {
	j := m.jobs[id]
	if j == nil {
		return
	}
	m.backlog.dequeue(j)
	m.backlog.unreserve(j)
	for i := range j.slots {
		m.endContinuation(&j.slots[i])
		if j.slots[i].state == slotWaiting {
			j.slots[i].state = slotIdle
		}
		j.slots[i].done = false
	}
	m.backlog.addWaiting(j, -j.waiting)
	j.hist = nil
	j.hasSpec = false
	j.decided = true
	j.returned = false
	if j.held == 0 {
		delete(m.jobs, id)
	}
}
