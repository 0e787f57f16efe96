package agent

import (
	"bytes"
	"slices"
)

// maxUnreceipted is the number of results that are remembered until their receipts arrive, which
// normally takes seconds. Beyond this the oldest are forgotten.
const maxUnreceipted = 16_384

// sentResult is a result whose receipt has not arrived yet.
type sentResult struct {
	job       string
	slot      uint32
	token     uint64
	checksum  [32]byte
	inherited bool // an earlier process sent it, so its checksum is unknown
	recorded  bool // the current session has acknowledged it as recorded, so a receipt is due
	rounds    int  // the rounds of requests since it was recorded
	requested bool // the current round of requests has covered it; see requestReceipts
}

// outbox remembers sent results across sessions, until their receipts arrive or the orchestrator says that there will
// be none. The caller provides the locking.
type outbox struct {
	results    map[uint64]*sentResult // by token
	order      []*sentResult          // oldest first; includes removed ones
	journal    journal                // lists the results of order
	awaiting   int                    // number of recorded results without a receipt
	requesting bool                   // a ReceiptRequest awaits its answer
	idle       chan struct{}          // created by allReceipted, closed when nothing is awaited
}

func (o *outbox) put(token uint64, s sentResult) {
	if o.results == nil {
		o.results = make(map[uint64]*sentResult)
	}
	o.remove(token)
	s.token = token
	o.results[token] = &s
	o.order = append(o.order, &s)
	o.journal.add(&s)
	for len(o.results) > maxUnreceipted {
		if oldest := o.order[0]; !o.isRemoved(oldest) {
			o.remove(oldest.token)
		}
		o.order = o.order[1:]
	}
	if o.journal.entries > 2*maxUnreceipted {
		o.compact()
	}
}

func (o *outbox) isRemoved(s *sentResult) bool { return o.results[s.token] != s }

// trim compacts the outbox if at least half of its entries are removed, which keeps the cost per result constant.
func (o *outbox) trim() {
	if o.journal.entries >= 2*len(o.results) {
		o.compact()
	}
}

// compact drops the removed results from order and from the journal.
func (o *outbox) compact() {
	o.order = slices.DeleteFunc(o.order, o.isRemoved)
	o.journal.replace(o.order)
}

// beginSession notes that the receipts and the answer that an earlier session owed will not arrive. The first session
// with an orchestrator also takes over the results that an earlier process has left in the journal.
func (o *outbox) beginSession(orchestrator []byte) {
	for _, s := range o.results {
		s.recorded = false
	}
	o.awaiting = 0
	o.requesting = false
	o.notifyIfIdle()
	if bytes.Equal(orchestrator, o.journal.orchestrator) {
		return
	}
	for _, s := range o.journal.load(orchestrator) {
		if o.results[s.token] == nil {
			o.put(s.token, s)
		}
	}
	o.compact()
}

// close leaves the results that still lack a receipt in the journal, for the next process.
func (o *outbox) close() {
	o.compact()
	o.journal.close()
}

// remove deletes a result and returns it. It returns nil for an unknown token.
func (o *outbox) remove(token uint64) *sentResult {
	s := o.results[token]
	if s == nil {
		return nil
	}
	delete(o.results, token)
	if s.recorded {
		o.awaiting--
		o.notifyIfIdle()
	}
	return s
}

// markRecorded notes that a receipt is due for the result.
func (o *outbox) markRecorded(token uint64) {
	if s := o.results[token]; s != nil && !s.recorded {
		s.recorded = true
		o.awaiting++
	}
}

// allReceipted returns a channel that is closed when no receipt and no answer is due.
func (o *outbox) allReceipted() <-chan struct{} {
	if o.idle == nil {
		o.idle = make(chan struct{})
	}
	c := o.idle
	o.notifyIfIdle()
	return c
}

func (o *outbox) notifyIfIdle() {
	if o.idle != nil && o.awaiting == 0 && !o.requesting {
		close(o.idle)
		o.idle = nil
	}
}
