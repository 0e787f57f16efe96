package agent

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/attest"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// Receipt is an orchestrator's signed statement about this worker. Exactly one of Recorded (results
// were recorded), Refused (a result was rejected) and Rejected (admission was refused) is set. The
// signature has been verified.
type Receipt struct {
	Orchestrator []byte // public key
	Recorded     *workerv1.Receipts
	Results      *workerv1.ReceiptsBody // the decoded body of Recorded
	Strange      int                    // number of Results that do not match any result that this process sent

	Refused *workerv1.TaskSettled // has exactly one token
	Job     string                // job of the refused result
	Slot    uint32                // slot of the refused result

	Rejected *workerv1.Rejected
}

// maxUnreceipted is the number of results that are remembered until their receipts arrive, which
// normally takes seconds. Beyond this the oldest are forgotten.
const maxUnreceipted = 16_384

// sentResult is a result whose receipt has not arrived yet.
type sentResult struct {
	job      string
	slot     uint32
	checksum [32]byte
	recorded bool // the orchestrator has acknowledged it as recorded, so a receipt is due
}

// outbox remembers sent results until their receipts arrive, across sessions. The caller provides
// the locking.
type outbox struct {
	results  map[uint64]*sentResult // by token
	order    []uint64               // tokens, oldest first; includes removed ones
	awaiting int                    // number of recorded results without a receipt
	idle     chan struct{}          // created by allReceipted, closed when awaiting is 0
}

func (o *outbox) put(token uint64, s sentResult) {
	if o.results == nil {
		o.results = make(map[uint64]*sentResult)
	}
	if _, ok := o.results[token]; !ok {
		o.order = append(o.order, token)
	}
	o.results[token] = &s
	for len(o.results) > maxUnreceipted || len(o.order) > 2*maxUnreceipted {
		o.remove(o.order[0])
		o.order = o.order[1:]
	}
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

// allReceipted returns a channel that is closed when no receipt is due.
func (o *outbox) allReceipted() <-chan struct{} {
	if o.idle == nil {
		o.idle = make(chan struct{})
	}
	c := o.idle
	o.notifyIfIdle()
	return c
}

func (o *outbox) notifyIfIdle() {
	if o.idle != nil && o.awaiting == 0 {
		close(o.idle)
		o.idle = nil
	}
}

// handleReceipts verifies a batch of receipts and passes it to Config.OnReceipt. A batch that fails
// verification is dropped. A correctly signed batch that does not match the sent results is passed
// on, because it proves that the orchestrator mixes up results.
func (s *session) handleReceipts(m *workerv1.Receipts) {
	a := s.agent
	body, err := attest.VerifyRecorded(s.serverKey, a.public, m)
	if err != nil {
		a.tasks.countForged()
		a.cfg.Log.Warn("ignoring a receipt that failed verification",
			"error", err, "orchestrator", hex.EncodeToString(s.serverKey))
		return
	}
	// An unknown token accuses nobody: the worker's previous process may have sent that result before it crashed.
	mismatches, unknown := a.tasks.checkReceipts(body.Results)
	if mismatches > 0 {
		a.cfg.Log.Warn("the orchestrator signed receipts that do not match the results that were sent", "results", mismatches,
			"orchestrator", hex.EncodeToString(s.serverKey))
	}
	a.deliverReceipt(Receipt{Orchestrator: s.serverKey, Recorded: m, Results: body, Strange: mismatches + unknown})
}

// countForged counts a receipt that failed verification.
func (tt *taskTable) countForged() {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	tt.stats.Forged++
}

// receiptWait is how long a worker waits for its last receipts before it disconnects. An
// orchestrator sends receipts immediately to a worker that is draining.
const receiptWait = time.Second

// awaitReceipts waits until every recorded result has its receipt, for at most receiptWait.
func (s *session) awaitReceipts(sessionCtx context.Context) {
	s.agent.tasks.mu.Lock()
	done := s.agent.tasks.outbox.allReceipted()
	s.agent.tasks.mu.Unlock()
	limit := time.NewTimer(receiptWait)
	defer limit.Stop()
	select {
	case <-done:
	case <-limit.C:
	case <-sessionCtx.Done():
	}
}

// checkReceipts compares receipts with the results that were sent. It counts those that differ, and
// those whose token this process does not remember.
func (tt *taskTable) checkReceipts(results []*workerv1.RecordedResult) (mismatches, unknown int) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	tt.stats.Receipted += uint64(len(results))
	for _, r := range results {
		sent := tt.outbox.remove(r.GetToken())
		switch {
		case sent == nil:
			unknown++
		case sent.job != r.GetJob(), sent.slot != r.GetSlot(),
			string(sent.checksum[:]) != string(r.GetChecksum()),
			r.GetAttested() == tt.agent.cfg.Unsigned:
			mismatches++
		}
	}
	return mismatches, unknown
}

// rejectionReceipt returns the receipt for a rejected result. It returns nil if m is not a
// rejection, the task is unknown, the signature is invalid or there is no OnReceipt. The caller
// holds mu.
func (tt *taskTable) rejectionReceipt(m *workerv1.TaskSettled, serverKey []byte) *Receipt {
	if m.GetOutcome() != workerv1.TaskOutcome_TASK_OUTCOME_REJECTED || len(m.GetTokens()) != 1 ||
		tt.agent.cfg.OnReceipt == nil {
		return nil
	}
	it := tt.byToken[m.Tokens[0]]
	text := wire.RefusedText(tt.agent.public, m.Tokens[0], m.GetReason(), m.GetAtUs())
	if it == nil || len(serverKey) != ed25519.PublicKeySize || !ed25519.Verify(serverKey, text, m.GetReceipt()) {
		return nil
	}
	return &Receipt{Orchestrator: serverKey, Refused: m, Job: it.assign.GetJob(), Slot: it.assign.GetSlot()}
}

// deliverReceipt calls Config.OnReceipt, if it is set.
func (a *Agent) deliverReceipt(r Receipt) {
	if a.cfg.OnReceipt != nil {
		a.cfg.OnReceipt(r)
	}
}
