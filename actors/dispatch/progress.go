package dispatch

import (
	"math"

	"github.com/shardy-network/orchestrator/actors/policy"
)

// progress tracks the tasks of one worker. Workers do not report when a task starts, but they start
// their tasks in order, each as soon as a core is free. The oldest tasks, one per core, thus count
// as running, and the others as queued.
//
// It is kept by key and outlives a session, because a worker that reconnects keeps its tasks, and
// because a cluster member sees a borrowed worker only for the duration of a loan.
type progress struct {
	key             string
	cores           int // see plausibleCores; 0 if unknown, in which case every task counts as running
	fuelPerMs       uint64
	running, queued taskList
	long            int   // the number of those tasks that are long
	resultUs        int64 // when it last returned a result

	runningBytes uint64 // total size of the inputs of the running tasks
	linkRate     uint64 // measured throughput to the worker in bytes per second; 0 if unknown
	transferUs   int64  // when an unfinished transfer last made progress, or until when it is assumed to

	// behind is set while the worker is not expected to start another task soon. The next result
	// clears it, as does the end of the last task.
	behind bool
	// stalls is the number of times since its last result that the worker lost a late task. While it
	// is not 0, the worker gets one task at a time.
	stalls uint8
	// restUntilUs is the end of the pause that follows a stall; 0 if there is none.
	restUntilUs int64
	// wantedSinceUs is the time since which the resting worker has been the only one in this matcher
	// that could take some waiting slot; 0 if it is not.
	wantedSinceUs int64
}

// A task is the part of a lease that measures its progress.
type task struct {
	job        *job
	slot       uint32
	progress   *progress // nil if the task is not tracked
	cohort     *cohort
	times      *groupTimes
	usage      *usage
	prev, next *task
	sinceUs    int64 // when it started or, while it is queued, when it was placed
	dueUs      int64 // its original deadline if a download has extended that, and otherwise 0
	started    bool
	long       bool   // see job.isLong
	restored   bool   // it was placed before a restart, so its run time is unknown
	asked      bool   // Stragglers has reported it in its current state
	bytes      uint64 // size of its input
	bytesAhead uint64 // total size of the inputs of the tasks that were running when it started
	lateMs     uint64 // the limit that its run time has exceeded; 0 if it has not
}

// A taskList holds tasks, oldest first.
type taskList struct {
	first, last *task
	len         int
}

func (l *taskList) push(t *task) {
	t.prev = l.last
	t.next = nil
	if l.last == nil {
		l.first = t
	} else {
		l.last.next = t
	}
	l.last = t
	l.len++
}

func (l *taskList) remove(t *task) {
	if t.prev == nil {
		l.first = t.next
	} else {
		t.prev.next = t.next
	}
	if t.next == nil {
		l.last = t.prev
	} else {
		t.next.prev = t.prev
	}
	t.prev = nil
	t.next = nil
	l.len--
}

const (
	// restFactor is the length of the pause after a first stall, as a multiple of the time that it
	// took to detect the stall. It bounds the share of a run for which a stalled worker holds a task.
	restFactor = 10
	// maxRestDoublings and maxRestUs limit the growth of the pause with further stalls.
	maxRestDoublings = 5
	maxRestUs        = 3600 * 1_000_000
)

// heldBack reports whether the worker must not get a task now. p may be nil.
func (p *progress) heldBack() bool { return p != nil && (p.behind || p.restUntilUs != 0) }

// onTrial reports whether the worker may hold only one task. p may be nil.
func (p *progress) onTrial() bool { return p != nil && p.stalls > 0 }

// occupied reports whether the worker has a long task for each of its cores. p may be nil.
func (p *progress) occupied() bool { return p != nil && p.cores > 0 && p.long >= p.cores }

// hasFreeCore reports whether the worker would start another task at once. p may be nil.
func (p *progress) hasFreeCore() bool { return p == nil || p.running.len < max(p.cores, 1) }

// track starts to measure a slot that w has received. The placeholder for a credit that a cluster
// member has lent is only charged to its tenant, as a fixed part of the worker.
func (m *Matcher) track(j *job, sl *slot, w *worker, restored bool) {
	sl.usage.end(false, m.clock.nowUs)
	if j.terms != unknownTerms {
		sl.usage.begin(m.shares.account(j.terms.tenant, m.clock.nowUs))
	}
	if j.foreign || j.terms.module == "" || w.gone {
		sl.usage.start(w.creditRate(), m.clock.nowUs)
		return
	}
	if w.progress == nil {
		w.progress = &progress{key: w.key, fuelPerMs: w.fuelPerMs}
		m.watch.workers[w.key] = w.progress
	}
	p, t := w.progress, &sl.task
	p.cores = m.fleet.plausibleCores(w)
	p.fillCores(m.clock.nowUs)
	*t = task{
		job:      j,
		slot:     sl.number,
		progress: p,
		usage:    &sl.usage,
		sinceUs:  m.clock.nowUs,
		restored: restored,
		bytes:    j.input,
	}
	t.cohort = m.watch.cohortOf(j.terms)
	t.times = t.cohort.add(sl.holder, j.input)
	// The order of restored tasks is unknown, so any of them may be running.
	if restored || p.cores == 0 || p.running.len < p.cores {
		p.start(t, m.clock.nowUs)
	} else {
		p.queued.push(t)
	}
	t.long = j.isLong(t.cohort)
	if t.long {
		p.long++
	}
	if p.long > 0 {
		m.roster.progressChanged(p)
	}
}

// untrack ends the measurement of a task, and starts that of the worker's next one.
func (m *Matcher) untrack(t *task, returned bool) {
	p := t.progress
	if p == nil {
		return
	}
	if t.started {
		p.running.remove(t)
		p.runningBytes -= t.bytes
	} else {
		p.queued.remove(t)
	}
	p.fillCores(m.clock.nowUs)
	elapsedMs := t.elapsedMs(m.clock.nowUs)
	t.times.tasks--
	t.times.usedUs = m.clock.nowUs
	if returned && !t.restored {
		t.times.record(elapsedMs, p.fuelPerMs)
		t.job.longestMs = max(t.job.longestMs, uint32(min(elapsedMs, math.MaxUint32)))
	}
	t.cohort.returned = t.cohort.returned || returned
	if t.long {
		p.long--
	}
	changed := t.long || p.heldBack() || p.onTrial() || t.lateMs > 0
	switch {
	case returned:
		p.resultUs = m.clock.nowUs
		p.behind = false
		p.stalls = 0
		p.restUntilUs = 0
	case t.stalled(m.clock.nowUs) && p.restUntilUs == 0 && elapsedMs >= policy.LateAfterMs(uint64(t.job.longestMs)):
		// A heavy chunk is slow everywhere, so the worker rests only if it was also late by the job's own results.
		rest := int64(t.lateMs) * 1000 * restFactor << p.stalls
		p.restUntilUs = m.clock.nowUs + min(rest, maxRestUs)
		p.wantedSinceUs = 0
		p.stalls = min(p.stalls+1, maxRestDoublings)
	}
	p.behind = p.behind && p.running.len > 0
	*t = task{}
	if changed {
		m.roster.progressChanged(p)
	}
}

// fillCores counts queued tasks as running while the worker has cores for them.
func (p *progress) fillCores(nowUs int64) {
	for p.queued.first != nil && (p.cores == 0 || p.running.len < p.cores) {
		t := p.queued.first
		p.queued.remove(t)
		p.start(t, nowUs)
	}
}

// start counts a task as running.
func (p *progress) start(t *task, nowUs int64) {
	t.started = true
	t.sinceUs = nowUs
	t.asked = false
	t.bytesAhead = p.runningBytes
	t.usage.start(wholeCore, nowUs)
	p.runningBytes += t.bytes
	p.running.push(t)
}

func (t *task) elapsedMs(nowUs int64) uint64 { return uint64(nowUs-t.sinceUs) / 1000 }

// stalled reports whether the task is late, its worker has returned nothing since it started, and no
// transfer has made progress for as long as the task's limit.
func (t *task) stalled(nowUs int64) bool {
	p := t.progress
	returnedNothing := p.resultUs <= t.sinceUs
	sinceTransferMs := uint64(max(nowUs-p.transferUs, 0)) / 1000
	return t.lateMs > 0 && returnedNothing && sinceTransferMs >= t.lateMs
}

// Pardon ends the pause and the trial of a worker that has stalled. Call it when the worker has been
// admitted again, because its owner may have repaired it.
func (m *Matcher) Pardon(key []byte) {
	if p := m.watch.workers[string(key)]; p != nil {
		p.stalls = 0
		p.restUntilUs = 0
		m.roster.progressChanged(p)
	}
}

// Advance sets the matcher's time, by which it measures run times. Call it before Hold and Release.
// As for Match, nowUs must come from a monotonic clock.
func (m *Matcher) Advance(nowUs int64) { m.clock.nowUs = max(m.clock.nowUs, nowUs) }

// Transferred records the measured throughput to a worker, which is 0 if unknown, and whether an
// unfinished transfer of an input or a result is making progress. Call Advance first.
func (m *Matcher) Transferred(key []byte, bytesPerSecond uint64, moving bool) {
	p := m.watch.workers[string(key)]
	if p == nil {
		return
	}
	p.linkRate = bytesPerSecond
	if moving {
		p.transferUs = max(p.transferUs, m.clock.nowUs)
	}
}

// Downloading assumes that a worker's transfer makes progress for the given time. Call Advance first.
func (m *Matcher) Downloading(key []byte, forUs int64) {
	if p := m.watch.workers[string(key)]; p != nil {
		p.transferUs = max(p.transferUs, m.clock.nowUs+forUs)
	}
}
