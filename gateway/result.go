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
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// errUnverifiable means that the job's proof cannot be verified whatever the worker sends, so the
// worker is not to blame.
var errUnverifiable = errors.New("proof cannot be checked")

// pendingResult is a result that has been received and is being checked, stored and submitted to
// its slot.
type pendingResult struct {
	session    *session
	task       *task
	meta       *workerv1.TaskResult
	output     []byte
	sum        [32]byte // SHA-256 of output
	buf        *buffer
	reserved   uint64 // bytes reserved in the sessionBudget
	outcome    checkOutcome
	receivedAt time.Time
	// upload is the time that the worker spent uploading between acknowledging the task and
	// delivering this result. It includes the results of other tasks that were sent in between.
	upload time.Duration
	queued time.Duration // see queueTime
	// time from the task's acknowledgement to the result, if the acknowledgement was not recorded
	// as an event (see ackDelay); otherwise 0
	sinceAck time.Duration
	command  *eventv1.Command // set once the output is stored
	tries    int
}

// handleResult handles a complete TaskResult. It runs the quick checks on the reader goroutine and
// leaves all I/O to the pool.
func (s *session) handleResult(m *workerv1.TaskResult, in wire.Incoming[*workerv1.FromWorker], buf *buffer) error {
	if s.gw.deps.Elsewhere != nil && s.holdOrphanResult(m, in, buf) {
		return nil
	}
	t, outcome := s.work.startRecording(m.GetToken())
	if outcome == workerv1.TaskOutcome_TASK_OUTCOME_STALE {
		t = s.work.startLateRecording(m.GetToken())
	}
	if t == nil {
		releaseBuffer(buf)
		s.gw.count.stale.Add(1)
		s.replies.addNotRecorded(&workerv1.TaskSettled{
			Tokens:  []uint64{m.GetToken()},
			Outcome: outcome,
			AtUs:    time.Now().UnixMicro(),
		})
		return s.replies.checkBacklog()
	}
	// A result and its payload have counted as two messages towards the rate limit. The orchestrator sets the rate of
	// expected results by sending tasks, so the worker is not to blame for them.
	s.in.window.refund(2)
	a := &pendingResult{
		session:    s,
		task:       t,
		meta:       m,
		output:     in.Payload,
		sum:        in.Sum,
		buf:        buf,
		receivedAt: time.Now(),
		upload:     s.in.totalUpload - t.uploadAtAck,
	}
	a.queued = queueTime(m, t.ackedAt, s.in.lastResult)
	s.in.lastResult = a.receivedAt
	if at := s.gw.taskAcks.cancel(m.GetToken()); !at.IsZero() {
		a.sinceAck = max(a.receivedAt.Sub(at), time.Millisecond)
	}
	a.check()
	a.reserved = uint64(len(in.Payload))
	s.bytes.acquire(a.reserved)
	if t.Spec.GetProof() != nil || s.gw.content.packer() != nil {
		// Verifying a proof or waiting for a pack takes milliseconds. That would hold up the queue that small blobs
		// share, so each such result gets its own goroutine.
		s.gw.pool.Go(a.Run)
	} else {
		s.gw.content.runBlobJob(a.reserved, a)
	}
	return nil
}

// queueTime returns how long a task waited at its worker for earlier tasks. The worker's claim is
// accepted only up to its previous result, so it cannot disguise a slow run as a wait for nothing.
func queueTime(m *workerv1.TaskResult, ackedAt, previousResult time.Time) time.Duration {
	if ackedAt.IsZero() || previousResult.Before(ackedAt) {
		return 0
	}
	return min(time.Duration(m.GetQueuedMs())*time.Millisecond, previousResult.Sub(ackedAt))
}

func (p *pendingResult) check() {
	g := p.session.gw
	p.outcome = checkResult(p.task, p.session.key[:], g.cfg.MaxOutput, p.meta, p.output, p.sum, g.deps.Attested)
}

// rejectBadPayload reports a result whose payload violated the protocol to its slot, so that the
// reason is recorded even though the session ends.
func (s *session) rejectBadPayload(in wire.Incoming[*workerv1.FromWorker], err error) {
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
	t, _ := s.work.startRecording(m.GetToken())
	if t == nil {
		s.gw.count.stale.Add(1)
		return
	}
	a := &pendingResult{session: s, task: t, meta: m, outcome: refuseResult(why, "%s", err), receivedAt: time.Now()}
	s.gw.pool.Go(a.Run)
}

// Run verifies any additional proof, writes the output to the blob store, and submits the result to
// the slot.
func (p *pendingResult) Run() {
	defer p.session.bytes.release(p.reserved)
	defer releaseBuffer(p.buf)
	g := p.session.gw
	r := &eventv1.ReturnResult{
		Token: p.task.Token, Status: p.meta.GetStatus(), Fuel: p.meta.GetFuel(), Attestation: p.meta.GetAttestation(),
		Misfit: p.outcome.violation,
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
	notRunning := p.upload + p.queued + time.Since(p.receivedAt)
	r.TransferMs = uint32(min(notRunning.Milliseconds(), 1<<31))
	if p.sinceAck > 0 {
		r.SinceAckMs = uint32(min((p.sinceAck + time.Since(p.receivedAt)).Milliseconds(), 1<<31))
	}
	p.command = &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: r}}
	p.output = nil // The output is stored, and its buffer is about to be released.
	p.submit()
}

// giveBack drops the result and returns the task to its slot, if err is a failure of stage that will not pass soon.
// Retries would outlast the task's deadline, for which the worker would be blamed.
func (p *pendingResult) giveBack(err error) bool {
	g := p.session.gw
	switch {
	case errors.Is(err, errUnverifiable):
		g.log.Error("proof cannot be checked", "job", p.task.Job, "slot", p.task.Slot, "error", err)
		p.session.work.endRecording(p.task.Token)
		g.commands.strip(p.task.Task, eventv1.StripReason_STRIP_REASON_UNDELIVERED, clip(err.Error()))
	case errors.Is(err, diskspace.ErrFull): // The dispatcher holds the slot back until there is space.
		p.replyStale()
		g.commands.strip(p.task.Task, eventv1.StripReason_STRIP_REASON_UNDELIVERED, diskspace.ErrFull.Error())
	case isLost(err):
		p.replyStale()
		g.commands.stripLost(p.task.Task, "the input or the verification key")
	default:
		return false
	}
	return true
}

// replyStale tells the worker to drop the result.
func (p *pendingResult) replyStale() {
	p.detach().replies.addNotRecorded(&workerv1.TaskSettled{
		Tokens: []uint64{p.task.Token}, Outcome: workerv1.TaskOutcome_TASK_OUTCOME_STALE, AtUs: time.Now().UnixMicro(),
	})
}

// stage verifies any additional proof, and stores the output and the proof. An error is never the
// worker's fault.
func (p *pendingResult) stage(r *eventv1.ReturnResult) error {
	g := p.session.gw
	ctx := g.content.sharedContext()
	if err := p.verifyProof(ctx, r); err != nil || p.outcome.reject != 0 {
		return err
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
	// The delay of a batch would be noticed for a single job, but a worker's credits cover it for the chunks of a
	// pipeline.
	if packer := p.session.gw.content.packer(); packer != nil && p.task.Spec.GetPipeline() != "" {
		return packer.PutBatched(ctx, p.buf.payload)
	}
	store := p.session.gw.deps.Blobs
	if hashed, ok := store.(hashedBlobs); ok {
		return hashed.PutBlob(ctx, p.buf.payload)
	}
	return store.Put(ctx, p.output)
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
	e := proof.Evidence{Output: p.output, Proof: p.meta.GetProof()}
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
	if err == nil && p.outcome.reject == 0 {
		g.count.recorded.Add(1)
		s := p.detach()
		// Queue the receipt before the acknowledgement, so that every acknowledged result gets a
		// receipt however the session ends.
		p.addToReceipt(s)
		s.replies.addRecorded(p.task.Token)
		return
	}
	m := &workerv1.TaskSettled{Tokens: []uint64{p.task.Token}, AtUs: time.Now().UnixMicro()}
	switch {
	case err == nil:
		refuse := func() { p.replyRejected(m) }
		// Signing the rejection is too slow for the entity's goroutine, on which finish runs. It is
		// done inline only if the gateway is closed.
		if !g.trySpawn(refuse) {
			refuse()
		}
		return
	case errors.Is(err, assignment.ErrDuplicate):
		m.Outcome = workerv1.TaskOutcome_TASK_OUTCOME_DUPLICATE
	case temporary(err):
		p.postpone(err)
		return
	default:
		m.Outcome = workerv1.TaskOutcome_TASK_OUTCOME_STALE
		g.count.stale.Add(1)
	}
	p.detach().replies.addNotRecorded(m)
}

// postpone gives up on a result that cannot be stored now. A worker keeps a result until it
// receives TaskSettled, and resends it after reconnecting. postpone therefore marks the task as in
// flight again and asks the worker to reconnect.
func (p *pendingResult) postpone(cause error) {
	g := p.session.gw
	g.log.Error("result cannot be stored; its worker will send it again",
		"job", p.task.Job, "slot", p.task.Slot, "error", cause)
	s := p.detach()
	t := &task{Task: p.task.Task, acked: true}
	s.work.mu.Lock()
	ended := s.work.ended
	if !ended {
		s.work.addTaskLocked(t)
	}
	s.work.mu.Unlock()
	if ended {
		g.awaitReconnect(s.key, g.cfg.ReconnectGrace, eventv1.StripReason_STRIP_REASON_NOT_RESUMED, t)
		return
	}
	g.trySpawn(func() {
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE,
			"the result cannot be stored now; reconnect and send it again"))
	})
}

// replyRejected signs the rejection of a result and queues the reply.
func (p *pendingResult) replyRejected(m *workerv1.TaskSettled) {
	s := p.session
	m.Outcome = workerv1.TaskOutcome_TASK_OUTCOME_REJECTED
	m.Reason = uint32(p.outcome.reject)
	m.Detail = clip(p.outcome.detail)
	m.Receipt = ed25519.Sign(s.gw.cfg.Key, wire.RefusedText(s.key[:], p.task.Token, m.Reason, m.AtUs))
	p.detach().replies.addNotRecorded(m)
}

// detach stops tracking the task and returns the session that should receive the reply. This is the
// worker's current session, which may be newer than the one that received the result.
func (p *pendingResult) detach() *session {
	p.session.work.endRecording(p.task.Token)
	s := p.session
	if current := s.gw.sessions.get(s.key[:]); current != nil && current != s {
		current.work.endRecording(p.task.Token)
		s = current
	}
	return s
}

// addToReceipt queues the recorded result for the worker's next receipt.
func (p *pendingResult) addToReceipt(s *session) {
	m := p.meta
	r := proof.Recorded{
		Job: p.task.Job, Slot: p.task.Slot, Token: p.task.Token, Attested: len(m.GetAttestation()) > 0,
		Checksum: proof.Checksum(m.GetStatus(), m.GetFuel(), [32]byte(m.GetOutputSha256())),
	}
	if !s.work.addToReceipt(r) {
		s.gw.offlineReceipts.addResult(s.key, r, time.Now().Add(offlineReceiptTTL))
		s.gw.deliverOfflineReceipts(s.key)
	}
}
