package gateway

import (
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
)

const (
	// maxParkedBytes limits the memory of a session's parked results. A worker can invent their tasks.
	maxParkedBytes = 256 << 10
	// parkedOverhead is the memory of a parked result besides its message and its output.
	parkedOverhead = 512
	// parkedFileCost is charged for an output in the spool. It limits a session to 16 open files.
	parkedFileCost = maxParkedBytes / 16
)

// parkedResults holds the payloads of a session's results until a slot claims their tasks; see tasktable.Unclaimed. Large
// ones stay in the spool. The session's lock guards it.
type parkedResults struct {
	gw    *Gateway
	m     map[uint64]*pendingResult // by token
	bytes uint64                    // the total size of the results in memory, which is reserved in the gateway's budget
}

// memory returns the number of bytes that a result takes while it is parked.
func (p *pendingResult) memory() uint64 {
	message := uint64(proto.Size(p.meta))
	if isSpooled(p.meta) {
		return max(parkedOverhead+message, parkedFileCost)
	}
	return parkedOverhead + message + uint64(len(p.output.buf.b))
}

// add keeps a result, unless it has one for the task or the limits leave no space. The worker still has a result
// that is not kept.
func (pr *parkedResults) add(p *pendingResult, timing tasktable.Timing) {
	token, size := p.meta.GetToken(), p.memory()
	lost := p.output.lost != nil || isSpooled(p.meta) && p.output.spooled == nil
	if lost || pr.m[token] != nil || pr.bytes+size > maxParkedBytes || !pr.gw.budget.TryReserve(size) {
		return
	}
	if pr.m == nil {
		pr.m = make(map[uint64]*pendingResult)
	}
	p.timing = timing
	p.fate = resultParked
	pr.m[token] = p
	pr.bytes += size
}

// remove returns a task's result, or nil. The caller must release its output.
func (pr *parkedResults) remove(token uint64) *pendingResult {
	p := pr.m[token]
	if p == nil {
		return nil
	}
	delete(pr.m, token)
	pr.bytes -= p.memory()
	pr.gw.budget.Unreserve(p.memory())
	return p
}

// record checks and records a task's result in the background. It reports false if there is none.
func (pr *parkedResults) record(t actors.Task) bool {
	p := pr.remove(t.Token)
	if p == nil {
		return false
	}
	if spooled := p.output.spooled; spooled != nil {
		spooled.Claim()
	}
	p.task = t
	pr.gw.pool.Go(func() {
		if p.check() {
			p.Run()
		}
	})
	return true
}

func (pr *parkedResults) discard(token uint64) {
	if p := pr.remove(token); p != nil {
		p.output.release()
	}
}

func (pr *parkedResults) discardAll() {
	for token := range pr.m {
		pr.discard(token)
	}
}
