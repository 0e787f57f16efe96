package agent

import (
	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// An orchestrator may ignore the credits, or send challenges without end. These limits keep it from using up the
// memory and the connections that the worker's other operators need.
const (
	// messageOverhead is the memory that is charged for a task or a challenge, besides its own size.
	messageOverhead = 8 << 10
	// maxChallengeBytes allows about twice the 4,096 challenges that an orchestrator sends at once.
	maxChallengeBytes = 80 * mebibyte
	// spareTaskBytes is the memory for held tasks beyond the initial credits.
	spareTaskBytes = 256 * mebibyte
	// maxLoads limits the modules that are being downloaded or compiled.
	maxLoads = 8
	// maxKnownLoads limits the modules that are remembered as loaded.
	maxKnownLoads = 1024
)

// taskBytes returns the memory that is charged for a held task.
func taskBytes(m *workerv1.TaskAssign) uint64 {
	size := messageOverhead + uint64(proto.Size(m))
	if m.GetInputTicket() == "" {
		size += m.GetInputSize()
	}
	return size
}

// reserveChallenge charges a challenge to a budget of maxChallengeBytes, until release is called.
func reserveChallenge(budget *semaphore.Weighted, c *workerv1.BenchmarkChallenge) (release func(), err error) {
	size := int64(messageOverhead + proto.Size(c))
	if !budget.TryAcquire(size) {
		return nil, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE, "the orchestrator sent too many challenges at once")
	}
	return func() { budget.Release(size) }, nil
}

// hasMemoryFor reports whether a task is held already, or fits beside those that are.
func (tt *taskTable) hasMemoryFor(m *workerv1.TaskAssign) bool {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	limit := spareTaskBytes + uint64(tt.loops*max(tt.agent.cfg.Prefetch, initialPrefetch))*tt.agent.cfg.MaxPayload
	return tt.byToken[m.GetToken()] != nil || tt.heldBytes+taskBytes(m) <= limit
}
