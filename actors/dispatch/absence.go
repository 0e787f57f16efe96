package dispatch

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A worker that leaves with a save of its task keeps the slot for a while; see package assignment. The slot then uses
// no credit and costs its tenant nothing, and the job still excludes the worker's identity group.
//
// If workers are idle, the slot gets a spare, under the same condition as that of a straggler. Only the absent worker's
// own vote is drawn again, so a colluder cannot get rid of an honest partner by leaving. Colluders are always idle, so
// there is no draw unless half of the groups have a free credit.
//
// A slot has two spares at most, which limits the draws. If all workers of a job are absent nevertheless, the slot with
// the least progress is taken back when the job has stood still for as long as the most progress took.
//
// A segment with a large state waits longer for its workers; see largestate.go.
//
// Other tenants can keep a fleet busy for ever. A job that has stood still for that long therefore needs no idle worker if
// its own tenant has nothing else waiting, or if it has a raised priority.

const (
	// A slot gets a spare after an absence of one part in spareDivisor of its progress, and of maxSpareDelayUs at most.
	// A reboot thus causes no draw for a long task, and delays its job by little.
	spareDivisor    = 10
	maxSpareDelayUs = 600_000_000
	// minStandstillUs is the time for which a job may take to request a worker for a spare.
	minStandstillUs = 5_000_000
)

// An absence is the part of a lease that describes a held slot whose worker has left.
type absence struct {
	job        *job
	slot       uint32
	sinceUs    int64
	progressUs int64 // the time for which the worker had computed the task
	similarUs  int64 // see watch.longestUs; a cohort forgets that while all its workers are absent
	askedUs    int64 // when Stragglers last returned a command for it; 0 if it has not
}

// current reports whether the absence has not ended.
func (a *absence) current() bool {
	sl := a.job.findSlot(a.slot)
	return sl.state == slotHeld && sl.absence == a
}

// SuspendSlot records that the worker of a held slot has been absent for absentUs, after computing the task for progressUs.
// It may be repeated. Call Advance first.
func (m *Matcher) SuspendSlot(s Slot, absentUs, progressUs int64) {
	j, sl := m.heldSlot(s)
	if sl == nil || sl.absence != nil {
		return
	}
	sl.usage.end(false, m.clock.nowUs)
	sl.task.lateMs = 0 // A departure is no stall.
	m.untrack(&sl.task, false)
	m.roster.freeCredit(sl.worker, sl.runMs)
	sl.worker = &worker{key: sl.holder.key, group: sl.holder.group, cap: sl.worker.cap, gone: true}
	sl.absence = &absence{job: j, slot: s.Number, sinceUs: m.clock.nowUs - absentUs, progressUs: progressUs}
	m.watch.absences = append(m.watch.absences, sl.absence)
}

// ResumeSlot records that the worker of a suspended slot has returned. It does nothing for another slot. Call Advance first.
func (m *Matcher) ResumeSlot(s Slot) {
	j, sl := m.heldSlot(s)
	if sl == nil || sl.absence == nil {
		return
	}
	sl.worker = m.roster.worker(sl.holder.key, m.watch.workers[sl.holder.key])
	m.roster.useCredit(sl.worker, sl.runMs)
	m.track(j, sl, sl.worker, true)
	sl.task.sinceUs -= sl.absence.progressUs // Otherwise a worker that leaves now and then would never be late.
	sl.absence = nil
}

// heldSlot returns a slot with its job, or nil if no worker holds it.
func (m *Matcher) heldSlot(s Slot) (*job, *slot) {
	if j := m.jobs[s.Job]; j != nil {
		if sl := j.findSlot(s.Number); sl != nil && sl.state == slotHeld {
			return j, sl
		}
	}
	return nil, nil
}

// appendForAbsences appends the commands that give the tasks of absent workers to idle ones, longest absence first.
func (c *stragglerCheck) appendForAbsences(commands []actors.Tell) []actors.Tell {
	c.watch.absences = slices.DeleteFunc(c.watch.absences, func(a *absence) bool { return !a.current() })
	for _, a := range c.watch.absences {
		if len(commands) == maxStragglers {
			break
		}
		spare := a.needsSpare(c.nowUs)
		if !c.findsWorker(a, spare) {
			continue
		}
		a.askedUs = c.nowUs
		late := &eventv1.Lateness{
			Worker:    []byte(a.job.findSlot(a.slot).holder.key),
			ElapsedMs: uint32(min((c.nowUs-a.sinceUs)/1000, math.MaxUint32)),
			Groups:    1,
			Absent:    true,
		}
		if spare {
			commands = append(commands, openSpare(a.job, a.slot, late))
		} else {
			commands = append(commands, takeBack(a.job, a.slot, late))
		}
	}
	return commands
}

// findsWorker reports whether to act on an absence now, with a spare or else by taking the slot back.
func (c *stragglerCheck) findsWorker(a *absence, spare bool) bool {
	a.similarUs = max(a.similarUs, c.watch.longestUs(a.job))
	if c.nowUs-a.sinceUs < c.watch.longWaitUs(a.job, a.progressUs, a.similarUs) {
		return false
	}
	j := a.job
	standstill := a.holdsUpJob(c.nowUs)
	if !spare && !standstill {
		return false
	}
	b := j.exclusions()
	eligible := hasUnbarredWorker(c.index.queue(requirementOf(j)).buckets, &b, false)
	if !spare && !eligible { // Another member may turn out to have no worker, and the progress would then be lost.
		return false
	}
	urgent := standstill && (j.priority() > 0 || !c.shares.hasWaitingJobs(j.terms.tenant))
	return urgent && eligible || c.reserveIdle(j, a.slot)
}

// hasWaitingJobs reports whether any job of a tenant waits for a worker.
func (s *shares) hasWaitingJobs(tenant string) bool {
	a := s.accounts[tenant]
	return a != nil && a.jobs > 0
}

// needsSpare reports whether the job should be asked for a spare, which it may refuse.
func (a *absence) needsSpare(nowUs int64) bool {
	delayUs := max(min(a.progressUs/spareDivisor, maxSpareDelayUs), 1000*policy.MinLateMs)
	return a.askedUs == 0 && a.job.terms.bypass && a.job.hasNoRequest() && nowUs-a.sinceUs >= delayUs
}

// holdsUpJob reports whether no worker has computed the job for too long, and this slot has the least progress.
func (a *absence) holdsUpJob(nowUs int64) bool {
	if !a.job.hasNoRequest() {
		return false
	}
	var sinceUs, mostUs int64
	for _, sl := range a.job.slots {
		if sl.state != slotHeld {
			continue
		}
		b := sl.absence
		if b == nil || b.progressUs < a.progressUs || nowUs-max(b.sinceUs, b.askedUs) < minStandstillUs {
			return false
		}
		sinceUs = max(sinceUs, b.sinceUs)
		mostUs = max(mostUs, b.progressUs)
	}
	return nowUs-sinceUs >= mostUs
}

// hasNoRequest reports whether the job is open, and none of its slots waits for a worker.
func (j *job) hasNoRequest() bool {
	return j.terms != unknownTerms && !j.decided && j.waiting == 0 && j.history().reserved == 0
}
