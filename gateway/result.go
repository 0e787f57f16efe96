package gateway

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/proof"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// errUnverifiable means that the job asks for a proof that nobody can check: no worker is to blame.
var errUnverifiable = errors.New("proof cannot be checked")

// arrival is a result on its way to its slot.
type arrival struct {
	session  *session
	task     *task
	meta     *workerv1.TaskResult
	output   []byte
	sum      [32]byte // of output
	buf      *buffer
	reserved uint64 // of the session's bytes in flight
	verdict  verdict
	since    time.Time
	upload   time.Duration    // since the task was acknowledged: of this result, and of those that it had to wait for
	sinceAck time.Duration    // since the task was acknowledged, if only the result is recorded; else 0
	command  *eventv1.Command // once staged
	tries    int
}

// result takes a whole TaskResult. It runs on the reading goroutine up to the point where others must be asked.
func (s *session) result(m *workerv1.TaskResult, in wire.Incoming[*workerv1.FromWorker], buf *buffer) error {
	if s.door.deps.Elsewhere != nil && s.holdBack(m, in, buf) {
		return nil
	}
	t, outcome := s.surrender(m.GetToken())
	if t == nil {
		releaseBuffer(buf)
		s.door.count.stale.Add(1)
		s.decline(&workerv1.TaskSettled{Tokens: []uint64{m.GetToken()}, Outcome: outcome, AtUs: time.Now().UnixMicro()})
		return nil
	}
	a := &arrival{
		session: s, task: t, meta: m, output: in.Payload, sum: in.Sum, buf: buf, since: time.Now(), upload: s.upload - t.upload,
	}
	if at := s.door.acks.overtaken(m.GetToken()); !at.IsZero() {
		a.sinceAck = max(a.since.Sub(at), time.Millisecond)
	}
	a.check()
	a.reserved = uint64(len(in.Payload))
	s.reserve(a.reserved)
	if t.Spec.GetProof() != nil { // which takes its time
		s.door.crew.Go(a.Run)
	} else {
		s.door.withContent(a.reserved, a)
	}
	return nil
}

func (a *arrival) check() {
	d := a.session.door
	a.verdict = checkResult(a.task, a.session.key[:], d.cfg.MaxOutput, a.meta, a.output, a.sum, d.deps.Attested)
}

// misfit reports a result whose payload broke the protocol: its slot hears why before the session ends.
func (s *session) misfit(in wire.Incoming[*workerv1.FromWorker], err error) {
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
	t, _ := s.surrender(m.GetToken())
	if t == nil {
		s.door.count.stale.Add(1)
		return
	}
	a := &arrival{session: s, task: t, meta: m, verdict: refuseResult(why, "%s", err), since: time.Now()}
	s.door.crew.Go(a.Run)
}

// surrender moves a task from flight to settlement; what is in neither is stale, what is in the latter a duplicate.
func (s *session) surrender(token uint64) (*task, workerv1.TaskOutcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.settling[token]; ok {
		return nil, workerv1.TaskOutcome_TASK_OUTCOME_DUPLICATE
	}
	t, ok := s.tasks[token]
	if !ok {
		return nil, workerv1.TaskOutcome_TASK_OUTCOME_STALE
	}
	delete(s.tasks, token)
	s.await(t)
	return t, 0
}

// settle notes a task whose result was received by the session before, if the worker waits for the thanks.
func (s *session) settle(t *task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended && s.held[t.Token] {
		s.await(t)
	}
}

// await notes a task whose result is on its way to the log. The caller holds mu.
func (s *session) await(t *task) {
	if s.settling == nil {
		s.settling = make(map[uint64]*task)
	}
	s.settling[t.Token] = t
}

// Run verifies what takes time, stages the output and tells the slot.
func (a *arrival) Run() {
	defer a.session.release(a.reserved)
	defer releaseBuffer(a.buf)
	d := a.session.door
	r := &eventv1.ReturnResult{
		Token: a.task.Token, Status: a.meta.GetStatus(), Fuel: a.meta.GetFuel(), Attestation: a.meta.GetAttestation(),
		Misfit: a.verdict.misfit,
	}
	if len(r.Attestation) > ed25519.SignatureSize {
		r.Attestation = r.Attestation[:ed25519.SignatureSize]
	}
	for attempt := 0; a.verdict.reject == 0; attempt++ {
		err := a.stage(r)
		if err == nil {
			break
		}
		if errors.Is(err, errUnverifiable) {
			d.log.Error("proof cannot be checked", "job", a.task.Job, "slot", a.task.Slot, "error", err)
			a.give()
			d.strip(a.task.Task, eventv1.StripReason_STRIP_REASON_UNDELIVERED, clip(err.Error()))
			return
		}
		if !a.pause(attempt) {
			a.postpone(err)
			return
		}
	}
	if a.verdict.reject != 0 {
		r.Reject, r.Detail, r.Misfit = a.verdict.reject, clip(a.verdict.detail), 0
		r.Output = &eventv1.BlobRef{Sha256: a.meta.GetOutputSha256(), Size: a.meta.GetOutputSize()} // as it was claimed
		d.count.rejected.Add(1)
	}
	r.TransferMs = uint32(min((a.upload + time.Since(a.since)).Milliseconds(), 1<<31))
	if a.sinceAck > 0 {
		r.SinceAckMs = uint32(min((a.sinceAck + time.Since(a.since)).Milliseconds(), 1<<31))
	}
	a.command = &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: r}}
	a.output = nil // staged; the buffer goes back
	a.tell()
}

// stage checks the further proof and makes output and proof durable. An error is this process's trouble.
func (a *arrival) stage(r *eventv1.ReturnResult) error {
	d := a.session.door
	ctx := d.bounded()
	if err := a.prove(ctx, r); err != nil || a.verdict.reject != 0 {
		return err
	}
	if a.meta.GetStatus() != eventv1.ResultStatus_RESULT_STATUS_OK {
		return nil
	}
	ref, err := d.deps.Blobs.Put(ctx, a.output)
	if err != nil {
		return err
	}
	r.Output = ref
	return nil
}

// prove runs the verifier that the job asks for. The seed is drawn now, when the worker can no longer choose its
// output to fit.
func (a *arrival) prove(ctx context.Context, r *eventv1.ReturnResult) error {
	spec := a.task.Spec
	system := spec.GetProof().GetSystem()
	if system == eventv1.ProofSystem_PROOF_SYSTEM_UNSPECIFIED || a.meta.GetStatus() != eventv1.ResultStatus_RESULT_STATUS_OK {
		return nil
	}
	if a.verdict.misfit != 0 {
		return nil // whatever is proven of it, the job does not want it
	}
	d := a.session.door
	verifier := d.deps.Verifiers[system]
	if verifier == nil {
		a.verdict = refuseResult(eventv1.RejectReason_REJECT_REASON_PROOF, "no verifier for %s", system)
		return nil
	}
	e := proof.Evidence{Output: a.output, Proof: a.meta.GetProof()}
	var err error
	if e.Input, err = d.input([32]byte(spec.GetInput().GetSha256())); err != nil {
		return err
	}
	if key := spec.GetProof().GetVerificationKey().GetSha256(); len(key) == 32 {
		if e.Key, err = d.input([32]byte(key)); err != nil {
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
		a.verdict = refuseResult(eventv1.RejectReason_REJECT_REASON_PROOF, "%s", clip(err.Error()))
		return nil
	}
	if len(a.meta.GetProof()) > 0 {
		ref, err := d.deps.Blobs.Put(ctx, a.meta.GetProof())
		if err != nil {
			return err
		}
		r.Proof = ref.GetSha256()
	}
	return nil
}

// pause waits before another try and reports whether there may be one.
func (a *arrival) pause(attempt int) bool {
	d := a.session.door
	if time.Since(a.since) > d.cfg.SettleTimeout {
		return false
	}
	select {
	case <-d.ctx.Done():
		return false
	case <-time.After(backoff(attempt)):
		return true
	}
}

// tell hands the command to the slot. The answer comes on the entity's goroutine.
func (a *arrival) tell() {
	d := a.session.door
	d.deps.Orchestrator.Tell(actors.SlotAddress(a.task.Job, a.task.Slot), a.command, func(_ any, err error) {
		if err != nil && temporary(err) && time.Since(a.since) < d.cfg.SettleTimeout && d.ctx.Err() == nil {
			a.tries++
			time.AfterFunc(backoff(a.tries), a.tell)
			return
		}
		a.settled(err)
	})
}

// settled thanks the worker, or says why not. The facts are durable.
func (a *arrival) settled(err error) {
	d := a.session.door
	if err == nil && a.verdict.reject == 0 {
		d.count.recorded.Add(1)
		s := a.leave()
		a.acknowledge(s) // first: whoever was thanked is owed a receipt, however the session ends
		s.thank(a.task.Token)
		return
	}
	m := &workerv1.TaskSettled{Tokens: []uint64{a.task.Token}, AtUs: time.Now().UnixMicro()}
	switch {
	case err == nil:
		refuse := func() { a.refuse(m) }
		if !d.enter(refuse) { // a signature takes longer than an entity's goroutine should wait, but the door is closing
			refuse()
		}
		return
	case errors.Is(err, assignment.ErrDuplicate):
		m.Outcome = workerv1.TaskOutcome_TASK_OUTCOME_DUPLICATE
	case temporary(err):
		a.postpone(err)
		return
	default:
		m.Outcome = workerv1.TaskOutcome_TASK_OUTCOME_STALE
		d.count.stale.Add(1)
	}
	a.leave().decline(m)
}

// postpone gives up on a result that cannot be stored now. The worker keeps a result until it is answered, and sends it again
// only in a new session. The task therefore counts as in flight again, and the worker is asked to reconnect.
func (a *arrival) postpone(cause error) {
	d := a.session.door
	d.log.Error("result cannot be stored; its worker will send it again", "job", a.task.Job, "slot", a.task.Slot, "error", cause)
	s, t := a.leave(), &task{Task: a.task.Task, acked: true}
	s.mu.Lock()
	ended := s.ended
	if !ended {
		s.hold(t)
	}
	s.mu.Unlock()
	if ended {
		d.await(s.key, d.cfg.ReconnectGrace, eventv1.StripReason_STRIP_REASON_NOT_RESUMED, t)
		return
	}
	d.enter(func() {
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE, "the result cannot be stored now"))
	})
}

// refuse adds the receipt of a rejected result.
func (a *arrival) refuse(m *workerv1.TaskSettled) {
	s := a.session
	m.Outcome, m.Reason, m.Detail = workerv1.TaskOutcome_TASK_OUTCOME_REJECTED, uint32(a.verdict.reject), clip(a.verdict.detail)
	m.Receipt = ed25519.Sign(s.door.cfg.Key, wire.RefusedText(s.key[:], a.task.Token, m.Reason, m.AtUs))
	a.leave().decline(m)
}

// leave returns the session that hears the outcome: the worker's of now, which may be a later one than took the result.
func (a *arrival) leave() *session {
	a.give()
	s := a.session
	if now := s.door.table.get(s.key[:]); now != nil && now != s {
		now.mu.Lock()
		delete(now.settling, a.task.Token)
		now.mu.Unlock()
		s = now
	}
	return s
}

// acknowledge has the recorded result go into the worker's next receipt.
func (a *arrival) acknowledge(s *session) {
	m := a.meta
	r := proof.Recorded{
		Job: a.task.Job, Slot: a.task.Slot, Token: a.task.Token, Attested: len(m.GetAttestation()) > 0,
		Checksum: proof.Checksum(m.GetStatus(), m.GetFuel(), [32]byte(m.GetOutputSha256())),
	}
	if !s.owe(r) {
		s.door.arrears.add(s.key, r, time.Now().Add(arrearsGrace))
		s.door.handOver(s.key)
	}
}

// give ends the settlement in the session that took the result.
func (a *arrival) give() {
	s := a.session
	s.mu.Lock()
	delete(s.settling, a.task.Token)
	s.mu.Unlock()
}
