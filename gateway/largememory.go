package gateway

import (
	"time"

	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file makes workers prove more than 512 MiB of memory once a module or a job needs that. All workers do so, and not
// only while jobs wait, because the first to prove it would otherwise receive all such jobs.

// maxEarlierMemory limits the workers that do not support blocks. Those with wazero are of a release that miscompiles
// some accesses above 2 GiB; see wasm.HideHighAddresses.
const maxEarlierMemory = 2 << 30

// ExpectMemory tells the gateway that a module with the given memory in bytes has been admitted. The gateway observes
// the admissions after its start itself. ExpectMemory does not block.
func (g *Gateway) ExpectMemory(bytes uint64) {
	for {
		known := g.benchmarks.largestMemory.Load()
		if bytes <= max(known, admission.MaxMemoryChallenge*admission.MemoryBelief) {
			return
		}
		if g.benchmarks.largestMemory.CompareAndSwap(known, bytes) {
			break
		}
	}
	g.trySpawn(func() { g.workers.eachSession(func(s *session) { s.qualifier.recheckMemory() }) })
}

// memoryDemandInterval is how often the gateway asks for the memory that waiting jobs need.
const memoryDemandInterval = 5 * time.Second

// memoryRetryInterval limits the time between a worker's rechecks while a job waits for memory that it has claimed. Its
// own tasks may have occupied that memory for long enough to raise the delay of its rechecks to many hours.
const memoryRetryInterval = 20 * time.Minute

// watchMemoryDemand runs until the gateway stops. A job may require more memory than any module has. The dispatcher also
// knows the jobs that were submitted before a restart, which an observer of facts would miss.
func (g *Gateway) watchMemoryDemand(source demandSource) {
	retried := time.Now()
	for ctxtime.Sleep(g.ctx, memoryDemandInterval) == nil {
		demand, err := source.DemandFor(g.ctx, dispatch.Worker{})
		if err != nil || demand.LargeMemory == 0 {
			continue
		}
		g.ExpectMemory(demand.LargeMemory)
		if time.Since(retried) >= memoryRetryInterval {
			retried = time.Now()
			g.workers.eachSession(func(s *session) { s.qualifier.retryMemory() })
		}
	}
}

// retryMemory brings the next recheck forward, if the worker may have more memory to prove. Later ones keep their delay.
func (q *qualifier) retryMemory() {
	q.work.lock()
	defer q.work.unlock()
	if q.rechecks.timer != nil && q.rechecks.wanted && !q.work.ended && q.lacksMemoryLocked() {
		q.rechecks.timer.Reset(ctxtime.Jitter(time.Minute))
	}
}

// lacksMemoryLocked reports whether an admitted worker has claimed more of the needed memory than it has proven.
func (q *qualifier) lacksMemoryLocked() bool {
	w := q.work.status.worker
	return min(q.gw.benchmarks.largestMemory.Load(), w.ClaimedMemoryBytes) > w.MemoryBytes
}

// usableMemory returns the part of a worker's memory that its tasks may have.
func (c *workerConn) usableMemory(bytes uint64) uint64 {
	if !c.blocks {
		return min(bytes, maxEarlierMemory)
	}
	return bytes
}

// neededMemory returns the memory that the worker has to prove beyond that of its tier, or 0.
func (c *workerConn) neededMemory() uint64 {
	return c.usableMemory(min(c.gw.benchmarks.largestMemory.Load(), c.profile.GetMaxAllocationBytes()))
}

// challenges returns all challenges that test the worker's claims.
func (c *workerConn) challenges(policy *eventv1.AdmissionPolicy) []admission.Challenge {
	return admission.PlanForMemory(c.profile, policy, c.neededMemory())
}

// recheckMemory starts the rechecks again with their shortest delay, if the worker may have more memory to prove.
func (q *qualifier) recheckMemory() {
	q.work.lock()
	admitted := q.work.status.admitted()
	lacks := !admitted || q.lacksMemoryLocked() // The profile may still be arriving.
	if lacks {
		q.rechecks.wanted = true
		q.rechecks.count = 0
	}
	q.work.unlock()
	if lacks && admitted { // Otherwise the admission schedules the recheck.
		q.scheduleRecheck()
	}
}
