package gateway

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
)

// parkedResults holds the payloads of a session's results until a slot claims their tasks; see tasktable.Unclaimed. The
// session's lock guards it.
type parkedResults struct {
	gw    *Gateway
	m     map[uint64]*pendingResult // by token
	bytes uint64                    // the total size of the results, which is reserved in the gateway's budget
}

// add keeps a result, unless it has one for the task or the memory limits leave no space. The worker still has a result
// that is not kept.
func (pr *parkedResults) add(p *pendingResult, timing tasktable.Timing) {
	token := p.meta.GetToken()
	size := uint64(len(p.output))
	if pr.m[token] != nil || pr.bytes+size > pr.gw.cfg.SessionBytesInFlight || !pr.gw.budget.tryAcquireLongLived(size) {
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

// remove returns a task's result and its size, or nil. The caller takes over its buffer and its share of the budget.
func (pr *parkedResults) remove(token uint64) (_ *pendingResult, size uint64) {
	p := pr.m[token]
	if p == nil {
		return nil, 0
	}
	delete(pr.m, token)
	size = uint64(len(p.output))
	pr.bytes -= size
	return p, size
}

// record checks and records a task's result in the background. It reports false if there is none.
func (pr *parkedResults) record(t actors.Task) bool {
	p, size := pr.remove(t.Token)
	if p == nil {
		return false
	}
	p.task = t
	pr.gw.pool.Go(func() {
		defer pr.gw.budget.release(size)
		p.check()
		p.Run()
	})
	return true
}

func (pr *parkedResults) discard(token uint64) {
	if p, size := pr.remove(token); p != nil {
		releaseBuffer(p.buf)
		pr.gw.budget.release(size)
	}
}

func (pr *parkedResults) discardAll() {
	for token := range pr.m {
		pr.discard(token)
	}
}
