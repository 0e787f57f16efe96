package gateway

import (
	"bytes"
	"errors"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/internal/spool"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// maxDirectPayload is the size, in bytes, of the largest payload that is read into memory whatever the budget.
const maxDirectPayload = 32 << 10

var errUnexpectedPayload = errors.New("the result began to arrive before its task was known")

// A payload is the output in a result that has arrived. Its owner must call release.
type payload struct {
	blob events.Blob // its bytes are in buf
	buf  *buffer
	// lost is the reason why the bytes were not kept, or nil. The worker can still send them again.
	lost error

	budget  *sessionBudget // to which the bytes are charged; nil if they are not
	charged uint64

	// spooled takes the place of blob for the large result of an unclaimed task, until a slot has claimed that.
	spooled *spool.Payload
	// stored takes the place of blob for an output that has arrived in blocks.
	stored *eventv1.BlobRef
}

// charge waits until the payload's bytes fit into a budget, unless they are charged already.
func (p *payload) charge(budget *sessionBudget, size uint64) {
	if p.budget == nil {
		budget.acquire(size)
		p.budget = budget
		p.charged = size
	}
}

// load reads the first size bytes of a spooled payload into memory, and returns them without hashing them.
func (p *payload) load(from *spool.Payload, size uint64, budget *sessionBudget) []byte {
	p.charge(budget, size)
	p.buf = getBuffer(int(size))
	p.lost = from.CopyTo(p.buf.b[:size])
	return p.buf.b[:size]
}

// loadSpooled loads a payload that was unclaimed when it arrived, and verifies its hash. After a mismatch the worker
// sends it again, so a wrong one is refused on the usual path.
func (p *payload) loadSpooled(m *workerv1.TaskResult, budget *sessionBudget) {
	if p.spooled == nil || p.lost != nil {
		return
	}
	p.blob = events.NewBlob(p.load(p.spooled, m.GetOutputSize(), budget))
	if got := p.blob.Sum(); p.lost == nil && !bytes.Equal(got[:], m.GetOutputSha256()) {
		p.lost = errors.New("the payload does not have the announced SHA-256")
	}
}

func (p *payload) release() {
	releaseBuffer(p.buf)
	if p.budget != nil {
		p.budget.release(p.charged)
	}
	if p.spooled != nil {
		p.spooled.Close()
	}
	*p = payload{}
}
