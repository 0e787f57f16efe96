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
	a.tasks.trimOutbox() // The journal lists the results until their receipt is stored.
}

func (tt *taskTable) trimOutbox() {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	tt.outbox.trim()
}

// receiptRequestInterval is the time between two requests for the receipt of the same result.
const receiptRequestInterval = 5 * time.Second

// receiptRounds is the number of those intervals after which a receipt that is due is requested. An orchestrator
// sends none by itself for a job that it had paid before a restore.
const receiptRounds = 12

// requestReceipts asks for all receipts that the session will not bring by itself. They belong to results of earlier
// sessions, and to those whose task has ended without the outcome RECORDED. The log may have such a result all the
// same, if an orchestrator wrote it and then crashed, or never learned that the write had succeeded.
func (s *session) requestReceipts() {
	if !s.limits.GetReceiptRequests() {
		return
	}
	tt := s.agent.tasks
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if tt.session != s || tt.outbox.requesting {
		return
	}
	for _, sent := range tt.outbox.results {
		sent.requested = false
		if sent.recorded {
			sent.rounds++
		}
	}
	tt.requestNextReceipts(s)
}

// requestNextReceipts sends the next request of a round that requestReceipts has begun, or ends the round. The caller
// holds mu.
func (tt *taskTable) requestNextReceipts(s *session) {
	var results []*workerv1.SentResult
	for token, sent := range tt.outbox.results {
		if len(results) == wire.MaxRequestedReceipts {
			break
		}
		if sent.recorded && sent.rounds <= receiptRounds || sent.requested || tt.byToken[token] != nil {
			continue
		}
		sent.requested = true
		results = append(results, &workerv1.SentResult{Job: sent.job, Slot: sent.slot, Token: token})
	}
	tt.outbox.requesting = len(results) > 0
	tt.outbox.notifyIfIdle()
	if len(results) > 0 {
		request := &workerv1.ReceiptRequest{Results: results}
		s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_ReceiptRequest{ReceiptRequest: request}})
	}
}

// handleReceiptAnswer forgets the results that will never have a receipt, and continues the round of requests.
func (s *session) handleReceiptAnswer(m *workerv1.ReceiptAnswer) {
	tt := s.agent.tasks
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if !tt.outbox.requesting {
		return
	}
	for _, token := range m.GetUnrecorded() {
		tt.outbox.remove(token)
	}
	tt.outbox.trim()
	tt.requestNextReceipts(s)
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
	s.requestReceipts()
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
		case sent == nil || sent.inherited:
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
