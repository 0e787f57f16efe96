package gateway

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// receiptLookupsPerSecond limits the results that are looked up in the log for all workers together. A session waits
// for one lookup at a time, so the sessions take turns.
const receiptLookupsPerSecond = 2000

// loggedResult is a result that was found in the log, with the time at which it was recorded.
type loggedResult struct {
	proof.Recorded
	at time.Time
}

// handleReceiptRequest begins to answer a request, unless the session is still answering another.
func (s *session) handleReceiptRequest(m *workerv1.ReceiptRequest) error {
	if s.gw.deps.Events == nil {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_OUT_OF_ORDER,
			"this gateway answers no requests for receipts; see receipt_requests in Welcome")
	}
	if s.answering.Swap(true) {
		return nil
	}
	s.gw.spawn(func() {
		found, unrecorded := s.lookUpResults(m.GetResults())
		s.sendLoggedReceipts(found)
		s.answering.Store(false)
		answer := &workerv1.ReceiptAnswer{Unrecorded: unrecorded}
		s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_ReceiptAnswer{ReceiptAnswer: answer}})
	})
	return nil
}

// lookUpResults returns the worker's results that the log has, and the tokens of those that it will never have. It
// omits the others, and any that it cannot read now.
//
// The slot of another worker gets the same answer as one that does not exist. Otherwise a worker could find out
// whether its job has a second replica.
func (s *session) lookUpResults(results []*workerv1.SentResult) (found []loggedResult, unrecorded []uint64) {
	seen := make(map[actors.Address]bool, len(results)) // A receipt must not list a result twice.
	for _, r := range results {
		address := actors.SlotAddress(r.GetJob(), r.GetSlot())
		if seen[address] {
			continue
		}
		seen[address] = true
		if s.work.hasEnded() || s.gw.receiptLookups.Wait(s.gw.ctx) != nil {
			break
		}
		// The job is read first. If the slot then has the token, the job was not dropped and submitted again meanwhile.
		var slot assignment.State
		var at time.Time
		submittedUs, err := s.gw.readSubmission(r.GetJob())
		if err == nil {
			slot, at, err = s.gw.readSlot(address)
		}
		switch {
		case errors.Is(err, events.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
			return found, unrecorded
		case err != nil:
			s.gw.log.Debug("cannot read a slot for a receipt", "worker", s.shortKey(), "error", err)
		case slot.Result != nil && slot.Token == r.GetToken() && bytes.Equal(slot.Worker, s.key[:]):
			found = append(found, loggedResult{at: at, Recorded: proof.Recorded{
				Job:         r.GetJob(),
				Slot:        r.GetSlot(),
				Token:       slot.Token,
				Checksum:    quorum.Checksum(slot.Result.Status, slot.Result.Fuel, slot.Result.Output),
				Attested:    len(slot.Result.Attestation) > 0,
				SubmittedUs: submittedUs,
			}})
		case !slot.AwaitsResult(s.key[:], r.GetToken()):
			unrecorded = append(unrecorded, r.GetToken())
		}
	}
	return found, unrecorded
}

// readSubmission returns the time at which a job was submitted, or 0 if the log lacks it.
func (g *Gateway) readSubmission(job string) (us int64, err error) {
	ctx, cancel := context.WithTimeout(g.ctx, g.cfg.CommandTimeout)
	defer cancel()
	first, err := logread.Deletable(g.deps.Events, actors.JobAddress(job).Stream()).FirstFact(ctx)
	submitted, _ := first.Fact.(*eventv1.JobSubmitted)
	return submitted.GetAtUs(), err
}

// readSlot returns the durable state of a slot, and the time of its last event. It does not ask the slot's entity,
// which would have to be loaded, and may belong to a member that is down.
func (g *Gateway) readSlot(address actors.Address) (slot assignment.State, at time.Time, err error) {
	ctx, cancel := context.WithTimeout(g.ctx, g.cfg.CommandTimeout)
	defer cancel()
	err = logread.Deletable(g.deps.Events, address.Stream()).CatchUp(ctx, 0, func(e logread.Entry) (err error) {
		at = e.Time
		slot, err = assignment.Evolve(slot, e.Fact)
		return err
	})
	return slot, at, err
}

// sendLoggedReceipts sends the receipts for results that were found in the log. The check of a receipt searches the
// ledger from the receipt's time onwards, and a request may come days after the payment. Each receipt therefore covers
// one ReceiptInterval, and has the time of its last result.
func (s *session) sendLoggedReceipts(results []loggedResult) {
	slices.SortFunc(results, func(a, b loggedResult) int { return a.at.Compare(b.at) })
	for len(results) > 0 {
		var batch receiptBatch
		end := results[0].at.Add(s.gw.cfg.ReceiptInterval)
		var at time.Time
		for len(results) > 0 && !results[0].at.After(end) && batch.n < proof.MaxRecorded {
			batch.add(results[0].Recorded)
			at = results[0].at
			results = results[1:]
		}
		s.send(s.gw.signReceipt(s.key[:], &batch, at))
	}
}
