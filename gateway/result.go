package gateway

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/diskspace"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// errUnverifiable means that the job's proof cannot be verified whatever the worker sends, so the
// worker is not to blame.
var errUnverifiable = errors.New("proof cannot be checked")

// errOutgrown means that a result is no vote, because its worker had a lower output limit than the job.
var errOutgrown = errors.New("the output is larger than the worker can return")

// pendingResult is a result that has been received and is being checked, stored and submitted to
// its slot.
type pendingResult struct {
	session    *session
	fate       resultFate
	task       actors.Task
	timing     tasktable.Timing // up to receivedAt
	meta       *workerv1.TaskResult
	commitment []byte // set if the output comes in blocks
	output     payload
	outcome    checkOutcome
	receivedAt time.Time
	command    *eventv1.Command // set once the output is stored
	tries      int
}

// resultFate is what the task table has decided about a result that has just arrived.
type resultFate uint8

const (
	resultDropped  resultFate = iota
	resultParked              // it belongs to parkedResults
	resultAccepted            // it must be recorded
)

func (p *pendingResult) accept(t actors.Task, timing tasktable.Timing) {
	p.fate = resultAccepted
	p.task = t
	p.timing = timing
}

// offerResult completes e, and tells the table of a result. It returns an error if the worker does not read its replies.
func (s *session) offerResult(p *pendingResult, e tasktable.Result) (fate resultFate, err error) {
	e.Token = p.meta.GetToken()
	e.Queued = time.Duration(p.meta.GetQueuedMs()) * time.Millisecond
	e.MayRun = s.mayRun
	s.work.withTable(func(w *workerEntry) {
		if c := s.watch.collector; c != nil && c.meta != p.meta && c.meta.GetToken() == e.Token {
			s.watch.stopCollectorLocked() // It would answer this second result as a duplicate of its own.
		}
		w.stepWith(e, attachment{result: p})
		fate = p.fate
		err = s.replies.checkBacklog()
	})
	return fate, err
}

// handleResult handles a complete TaskResult. It runs the quick checks on the reader goroutine and
// leaves all I/O to the pool.
func (s *session) handleResult(m *workerv1.TaskResult, output payload) error {
	p := &pendingResult{session: s, meta: m, output: output, receivedAt: time.Now()}
	fate, err := s.offerResult(p, tasktable.Result{Upload: s.in.takeUploadTime()})
	if fate == resultDropped {
		p.output.release()
	}
	if fate != resultAccepted {
		return err
	}
	// A result and its payload have counted as two messages towards the rate limit. The orchestrator sets the rate of
	// expected results by sending tasks, so the worker is not to blame for them.
	s.in.window.refund(2)
	if !p.check() {
		return nil
	}
	if p.task.Spec.GetProof() != nil || s.gw.content.packer() != nil {
		// Verifying a proof or waiting for a pack takes milliseconds. That would hold up the queue that small blobs
		// share, so each such result gets its own goroutine.
		s.gw.pool.Go(p.Run)
	} else {
		s.gw.content.runBlobJob(m.GetOutputSize(), p)
	}
	return nil
}

// check waits for the output's memory, and runs the quick checks. If the output was not kept, it has the worker send it
// again, and reports false.
func (p *pendingResult) check() (proceed bool) {
	g, budget := p.session.gw, &p.session.bytes
	p.output.loadSpooled(p.meta, budget)
	if err := p.output.lost; err != nil {
		p.output.release()
		g.log.Warn("result could not be kept", "job", p.task.Job, "slot", p.task.Slot, "error", err)
		g.stepWorker(p.session.key, tasktable.Postponed{Token: p.task.Token, Grace: g.restartGrace(), NotKept: true})
		return false
	}
	p.output.charge(budget, p.meta.GetOutputSize())
	output := p.output.blob
	p.outcome = checkResult(&p.task, p.session.key[:], g.cfg.MaxOutput, p.meta, output.Data(), output.Sum(), g.deps.Attested)
	return true
}

// rejectBadPayload reports a result whose payload violated the protocol to its slot, so that the
// reason is recorded even though the session ends.
func (s *session) rejectBadPayload(in incoming, err error) {
	m := in.Message.GetTaskResult()
	code, ok := wire.CodeOf(err)
	if m == nil || !ok {
		return
	}
	var why eventv1.RejectReason
	switch {
	case code == workerv1.ErrorCode_ERROR_CODE_TOO_LARGE:
		why = eventv1.RejectReason_REJECT_REASON_TOO_LARGE
	case code == workerv1.ErrorCode_ERROR_CODE_PAYLOAD_MISMATCH && uint64(len(in.Payload)) == m.GetOutputSize():
		why = eventv1.RejectReason_REJECT_REASON_CHECKSUM
	default:
		why = eventv1.RejectReason_REJECT_REASON_LENGTH
	}
	p := &pendingResult{session: s, meta: m, outcome: refuseResult(why, "%s", err), receivedAt: time.Now()}
	e := tasktable.Result{Upload: s.in.takeUploadTime(), Malformed: true}
	if fate, _ := s.offerResult(p, e); fate == resultAccepted { // The session ends with err in any case.
		s.gw.pool.Go(p.Run)
	}
}

// Run verifies any additional proof, writes the output to the blob store, and submits the result to
// the slot.
func (p *pendingResult) Run() {
	defer p.output.release()
	g := p.session.gw
	r := &eventv1.ReturnResult{
		Token: p.task.Token, Status: p.meta.GetStatus(), Fuel: p.meta.GetFuel(), Attestation: p.meta.GetAttestation(),
		Misfit: p.outcome.violation, Commitment: p.commitment,
	}
	if len(r.Attestation) > ed25519.SignatureSize {
		r.Attestation = r.Attestation[:ed25519.SignatureSize]
	}
	for attempt := 0; p.outcome.reject == 0; attempt++ {
		err := p.stage(r)
		if err == nil {
			break
		}
		if p.giveBack(err) {
			return
		}
		if !p.waitBeforeRetry(attempt) {
			p.postpone(err)
			return
		}
	}
	if p.outcome.reject != 0 {
		r.Reject = p.outcome.reject
		r.Detail = clip(p.outcome.detail)
		r.Misfit = 0
		// The output was not stored. This hash and size are the worker's claims, which may be
		// false.
		r.Output = &eventv1.BlobRef{Sha256: p.meta.GetOutputSha256(), Size: p.meta.GetOutputSize()}
		g.count.rejected.Add(1)
	} else {
		d := p.meta.GetDiagnosis()
		r.Diagnosis = quorum.NewDiagnosis(r.Status, d.GetCause(), d.GetStderr())
	}
	// The slot sees only the total time of the attempt, and needs the part in which the task was not running.
	notRunning := p.timing.NotRunning + time.Since(p.receivedAt)
	r.TransferMs = uint32(min(notRunning.Milliseconds(), 1<<31))
	if p.timing.SinceAck > 0 {
		r.SinceAckMs = uint32(min((p.timing.SinceAck + time.Since(p.receivedAt)).Milliseconds(), 1<<31))
	}
	p.command = &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: r}}
	p.submit()
}

// giveBack drops the result and returns the task to its slot, if err is a failure that will not pass soon.
// Retries would outlast the task's deadline, for which the worker would be blamed.
func (p *pendingResult) giveBack(err error) bool {
	g := p.session.gw
	e := tasktable.Settled{Token: p.task.Token, Reason: eventv1.StripReason_STRIP_REASON_UNDELIVERED}
	switch {
	case errors.Is(err, errUnverifiable):
		g.log.Error("proof cannot be checked", "job", p.task.Job, "slot", p.task.Slot, "error", err)
		e.Detail = clip(err.Error())
	case errors.Is(err, errOutgrown):
		e.Reason = eventv1.StripReason_STRIP_REASON_OUTPUT_TOO_LARGE
		e.Detail = err.Error()
	case errors.Is(err, assignment.ErrSecondResult):
		e.Reason = eventv1.StripReason_STRIP_REASON_WORKER_FAILED
		e.Detail = assignment.ErrSecondResult.Error()
	case errors.Is(err, errNoProgress), errors.Is(err, errNotAwaited):
		e.Detail = err.Error()
	case errors.Is(err, diskspace.ErrFull): // The dispatcher holds the slot back until there is space.
		e.Detail = diskspace.ErrFull.Error()
	case isLost(err):
		e.Reason = eventv1.StripReason_STRIP_REASON_CONTENT_LOST
		e.Detail = g.commands.logLost(p.task, "the input or the verification key")
	default:
		return false
	}
	p.settle(e, newReply(p.task.Token, workerv1.TaskOutcome_TASK_OUTCOME_STALE))
	return true
}

// stage verifies any additional proof, and stores the output and the proof. An error is never the
// worker's fault.
func (p *pendingResult) stage(r *eventv1.ReturnResult) error {
	g := p.session.gw
	ctx := g.content.sharedContext()
	if err := p.verifyProof(ctx, r); err != nil || p.outcome.reject != 0 {
		return err
	}
	if p.meta.GetStatus() == eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT && p.session.lowersLimit(p.task.Spec.GetOutput()) {
		return errOutgrown
	}
	if p.meta.GetStatus() != eventv1.ResultStatus_RESULT_STATUS_OK {
		return nil
	}
	ref, err := p.storeOutput(ctx)
	if err != nil {
		return err
	}
	r.Output = ref
	return nil
}

func (p *pendingResult) storeOutput(ctx context.Context) (*eventv1.BlobRef, error) {
	if p.output.stored != nil {
		return p.output.stored, nil
	}
	// The delay of a batch would be noticed for a single job, but a worker's credits cover it for the chunks of a
	// pipeline.
	if packer := p.session.gw.content.packer(); packer != nil && p.task.Spec.GetPipeline() != "" {
		return packer.PutBatched(ctx, p.output.blob)
	}
	store := p.session.gw.deps.Blobs
	if hashed, ok := store.(hashedBlobs); ok {
		return hashed.PutBlob(ctx, p.output.blob)
	}
	return store.Put(ctx, p.output.blob.Data())
}

// verifyProof runs the verifier that the job specifies. The random seed is drawn only now, when the
// worker can no longer adapt its output to it.
func (p *pendingResult) verifyProof(ctx context.Context, r *eventv1.ReturnResult) error {
	spec := p.task.Spec
	system := spec.GetProof().GetSystem()
	if system == eventv1.ProofSystem_PROOF_SYSTEM_UNSPECIFIED ||
		p.meta.GetStatus() != eventv1.ResultStatus_RESULT_STATUS_OK {
		return nil
	}
	if p.outcome.violation != 0 {
		return nil // The output violates the job's specification, so a proof would make no difference.
	}
	g := p.session.gw
	verifier := g.deps.Verifiers[system]
	if verifier == nil {
		p.outcome = refuseResult(eventv1.RejectReason_REJECT_REASON_PROOF, "no verifier for %s", system)
		return nil
	}
	e := proof.Evidence{Output: p.output.blob.Data(), Proof: p.meta.GetProof()}
	var err error
	e.Input, err = g.content.readBlob([32]byte(spec.GetInput().GetSha256()))
	if err != nil {
		return err
	}
	if key := spec.GetProof().GetVerificationKey().GetSha256(); len(key) == 32 {
		e.Key, err = g.content.readBlob([32]byte(key))
		if err != nil {
			return err
		}
	}
	if len(r.ProofSeed) == 0 {
		r.ProofSeed = randomBytes(32)
	}
	e.Seed = r.ProofSeed
	switch err := verifier.Verify(e); {
	case errors.Is(err, proof.ErrKey), errors.Is(err, proof.ErrSeed):
		return fmt.Errorf("%w: %w", errUnverifiable, err)
	case err != nil:
		p.outcome = refuseResult(eventv1.RejectReason_REJECT_REASON_PROOF, "%s", clip(err.Error()))
		return nil
	}
	if len(p.meta.GetProof()) > 0 {
		ref, err := g.deps.Blobs.Put(ctx, p.meta.GetProof())
		if err != nil {
			return err
		}
		r.Proof = ref.GetSha256()
	}
	return nil
}

// waitBeforeRetry sleeps before the next attempt. It reports false if SettleTimeout has passed or
// the gateway is closed.
func (p *pendingResult) waitBeforeRetry(attempt int) bool {
	g := p.session.gw
	if time.Since(p.receivedAt) > g.cfg.SettleTimeout {
		return false
	}
	return ctxtime.Sleep(g.ctx, retryPause(attempt)) == nil
}

// submit sends the command to the slot. The callback runs on the entity's goroutine.
func (p *pendingResult) submit() {
	g := p.session.gw
	g.deps.Orchestrator.Tell(actors.SlotAddress(p.task.Job, p.task.Slot), p.command, func(_ any, err error) {
		// ErrErasing means that a deletion may have removed the stored output. Its buffer has been released, so the
		// command is not repeated, and finish makes the worker send the result again.
		repeatable := err != nil && temporary(err) && !errors.Is(err, actors.ErrErasing)
		if repeatable && time.Since(p.receivedAt) < g.cfg.SettleTimeout && g.ctx.Err() == nil {
			p.tries++
			time.AfterFunc(retryPause(p.tries), p.submit)
			return
		}
		p.finish(err)
	})
}

// finish replies to the worker once the slot has answered. If err is nil, the slot's events are
// durable.
func (p *pendingResult) finish(err error) {
	g := p.session.gw
	settled := tasktable.Settled{Token: p.task.Token}
	switch {
	case err == nil && p.outcome.reject == 0:
		g.count.recorded.Add(1)
		p.settle(settled, nil)
	case err == nil:
		refuse := func() { p.settle(settled, p.signRejection()) }
		// Signing the rejection is too slow for the entity's goroutine, on which finish runs. It is
		// done inline only if the gateway is closed.
		if !g.trySpawn(refuse) {
			refuse()
		}
	case errors.Is(err, assignment.ErrDuplicate):
		p.settle(settled, newReply(p.task.Token, workerv1.TaskOutcome_TASK_OUTCOME_DUPLICATE))
	case errors.Is(err, assignment.ErrSecondResult):
		p.giveBack(err)
	case temporary(err):
		p.postpone(err)
	default:
		g.count.stale.Add(1)
		p.settle(settled, newReply(p.task.Token, workerv1.TaskOutcome_TASK_OUTCOME_STALE))
	}
}

// postpone gives up on a result that cannot be stored now. A worker keeps a result until it
// receives TaskSettled, and resends it after reconnecting.
func (p *pendingResult) postpone(cause error) {
	g := p.session.gw
	g.log.Error("result cannot be stored; its worker will send it again",
		"job", p.task.Job, "slot", p.task.Slot, "error", cause)
	g.stepWorker(p.session.key, tasktable.Postponed{Token: p.task.Token, Grace: g.restartGrace()})
}

// signRejection returns the signed reply to a result that has failed the gateway's checks.
func (p *pendingResult) signRejection() *workerv1.TaskSettled {
	s := p.session
	m := newReply(p.task.Token, workerv1.TaskOutcome_TASK_OUTCOME_REJECTED)
	m.Reason = uint32(p.outcome.reject)
	m.Detail = clip(p.outcome.detail)
	m.Receipt = ed25519.Sign(s.gw.cfg.Key, wire.RefusedText(s.key[:], p.task.Token, m.Reason, m.AtUs))
	return m
}

// settle ends the task, and replies in the worker's current session, which may be newer than the one that received the
// result. reply is nil if the result was recorded.
func (p *pendingResult) settle(e tasktable.Settled, reply *workerv1.TaskSettled) {
	w := p.session.work.lock() // The entry is still the worker's, because the task has kept it from being dropped.
	defer w.unlock()
	if reply == nil {
		p.addToReceipt(w.session.Load())
	}
	w.stepWith(e, attachment{reply: reply})
}

// addToReceipt queues the recorded result for the worker's next receipt. s is the worker's session, or nil. The caller
// holds the worker's lock.
func (p *pendingResult) addToReceipt(s *session) {
	g := p.session.gw
	m := p.meta
	r := proof.Recorded{
		Job: p.task.Job, Slot: p.task.Slot, Token: p.task.Token, Attested: len(m.GetAttestation()) > 0,
		Checksum: proof.Checksum(m.GetStatus(), m.GetFuel(), [32]byte(m.GetOutputSha256())), SubmittedUs: p.task.SubmittedUs,
	}
	if g.deps.PaidBeforeRestore != nil {
		g.heldResults.add(heldResult{Recorded: r, worker: p.session.key, until: time.Now().Add(heldResultTTL)})
		return
	}
	g.queueReceipt(p.session.key, s, r)
}
