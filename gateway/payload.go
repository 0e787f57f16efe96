package gateway

import (
	"bytes"
	"errors"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/internal/spool"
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

	// spooled is a second copy of an unclaimed task's large result, which can wait for its slot without taking memory.
	spooled *spool.Payload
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

// reload undoes releaseMemory for a payload that is spooled and has the given hash.
func (p *payload) reload(size uint64, sum []byte, budget *sessionBudget) {
	p.blob = events.NewBlob(p.load(p.spooled, size, budget))
	if got := p.blob.Sum(); p.lost == nil && !bytes.Equal(got[:], sum) {
		p.lost = errors.New("the temporary file of the upload is damaged")
	}
}

func (p *payload) releaseMemory() {
	releaseBuffer(p.buf)
	if p.budget != nil {
		p.budget.release(p.charged)
	}
	*p = payload{spooled: p.spooled}
}

func (p *payload) release() {
	p.releaseMemory()
	if p.spooled != nil {
		p.spooled.Close()
		p.spooled = nil
	}
}
