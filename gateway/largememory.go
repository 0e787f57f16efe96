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

// watchMemoryDemand runs until the gateway stops. A job may require more memory than any module has. The dispatcher also
// knows the jobs that were submitted before a restart, which an observer of facts would miss.
func (g *Gateway) watchMemoryDemand(source demandSource) {
	for ctxtime.Sleep(g.ctx, memoryDemandInterval) == nil {
		if demand, err := source.DemandFor(g.ctx, dispatch.Worker{}); err == nil {
			g.ExpectMemory(demand.LargeMemory)
		}
	}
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
	w := q.work.status.worker // The profile may still be arriving.
	lacks := !admitted || min(q.gw.benchmarks.largestMemory.Load(), w.ClaimedMemoryBytes) > w.MemoryBytes
	if lacks {
		q.rechecks.wanted = true
		q.rechecks.count = 0
	}
	q.work.unlock()
	if lacks && admitted { // Otherwise the admission schedules the recheck.
		q.scheduleRecheck()
	}
}
