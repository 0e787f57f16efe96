package audit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// evidenceTypes lists the fact types that verifyFact checks.
var evidenceTypes = []string{
	events.TypeOf(&eventv1.JobSubmitted{}), events.TypeOf(&eventv1.AssignmentDispatched{}),
	events.TypeOf(&eventv1.ResultReturned{}), events.TypeOf(&eventv1.ResultRejected{}),
	events.TypeOf(&eventv1.ReplicaReturned{}), events.TypeOf(&eventv1.TaskVerified{}),
	events.TypeOf(&eventv1.JobDeadLettered{}), events.TypeOf(&eventv1.JobCancelled{}),
	events.TypeOf(&eventv1.JobsSettled{}), events.TypeOf(&eventv1.SegmentsRecorded{}),
	events.TypeOf(&eventv1.SegmentsDropped{}),
}

// verifyEvidence is the second pass of [Replay]. It verifies the values that decisions took on
// trust, such as signatures and the choice of workers.
func verifyEvidence(ctx context.Context, log Log, opts Options, found *findings) (Evidence, error) {
	begun := time.Now()
	verifiers := make([]*evidenceVerifier, opts.Workers)
	checked := newCheckedBlobs()
	for i := range verifiers {
		verifiers[i] = newEvidenceVerifier(log, opts)
		verifiers[i].checked = checked
		verifiers[i].pools = map[string]*poolHistory{}
	}
	var order findings // discarded; the first pass has reported records that are out of order
	types := slices.Concat(evidenceTypes, deletion.UsingTypes())
	slices.Sort(types)
	filter := events.Filter{Types: slices.Compact(types)}
	if err := processInParallel(ctx, opts.audited(log, nil), filter, verifiers, &order); err != nil {
		return Evidence{}, err
	}
	var sum Evidence
	for _, x := range verifiers {
		sum.Attestations += x.sum.Attestations
		sum.Unattested += x.sum.Unattested
		sum.Replicas += x.sum.Replicas
		sum.Checksums += x.sum.Checksums
		sum.Proofs += x.sum.Proofs
		sum.Placements += x.sum.Placements
		sum.Segments += x.sum.Segments
		sum.Draws += x.sum.Draws
		sum.Blobs += x.sum.Blobs
		sum.Deleted += x.sum.Deleted
		sum.DroppedJobs += x.sum.DroppedJobs
		found.merge(x.found)
	}
	erased, err := checked.excuseErased(ctx, log, opts.Blobs)
	if err != nil {
		return Evidence{}, err
	}
	sum.Deleted += erased
	found.merge(checked.findings())
	sum.Seconds = time.Since(begun).Seconds()
	return sum, nil
}

// evidenceVerifier verifies the evidence of the jobs in one partition.
type evidenceVerifier struct {
	log     *currentStreams
	extent  extent
	blobs   Blobs
	checked *checkedBlobs
	erased  projections.Erasures
	jobs    *cache[*jobEvidence]
	found   findings
	sum     Evidence
	// allowMissingBlobs is set if a missing blob is not a fault, as in a bundle.
	allowMissingBlobs bool
	draws             *drawKeys // nil if draws cannot be recomputed

	pools map[string]*poolHistory // by name; nil if the log lacks their streams, as in a bundle

	// lastPipeline is the latest result of isReleased.
	lastPipeline struct {
		id       string
		released bool
	}
}

// jobEvidence holds the facts needed to verify one job's evidence.
type jobEvidence struct {
	spec   *eventv1.JobSpec
	policy *eventv1.JobPolicy
	slots  map[uint32]*lastAttempt
	// firstRound is set if the entry has been cached since the job's submission, which implies that
	// the job is in its first round.
	firstRound bool
	chain      *segment.Chain // nil until verifySegments needs it
	// chainReleased is set if the job runs in segments, has no pipeline, and was deleted before the horizon.
	chainReleased bool
}

// lastAttempt is the latest attempt of one slot.
type lastAttempt struct {
	attempt *eventv1.AssignmentDispatched
	result  *eventv1.ResultReturned
}

func newEvidenceVerifier(log Streams, opts Options) *evidenceVerifier {
	x := &evidenceVerifier{
		log:    &currentStreams{log: log, keepsDropped: opts.extent.keepsDropped},
		extent: opts.extent,
		blobs:  opts.Blobs,
		erased: opts.erased,
		draws:  opts.draws,
		found:  findings{max: opts.MaxFound},
	}
	x.checked = newCheckedBlobs()
	never := func(*jobEvidence) bool { return false }
	x.jobs = newCache(max(1, opts.MaxOpen/opts.Workers), never, func(string, *jobEvidence) {})
	return x
}

func (x *evidenceVerifier) finish(context.Context) error { return nil }

func (x *evidenceVerifier) process(ctx context.Context, r *events.Record) error {
	f, err := events.Decode(*r)
	if err != nil {
		return nil // the first pass of the audit has reported the malformed record
	}
	x.log.at = r.Pos
	if err := x.verifyFact(ctx, r, f); err != nil {
		return err
	}
	return x.verifyUsedContent(ctx, r, f)
}

func (x *evidenceVerifier) verifyFact(ctx context.Context, r *events.Record, f events.Fact) error {
	if settled, ok := f.(*eventv1.JobsSettled); ok {
		return x.verifyReuses(ctx, r, settled)
	}
	job := partitionKey(r.Stream)
	switch {
	case r.Stream == jobPrefix+job:
		x.verifyDraw(r, job)
		return x.verifyJobFact(ctx, r, job, f)
	case len(r.Stream) > len(assignmentPrefix) && r.Stream[:len(assignmentPrefix)] == assignmentPrefix:
		_, slot, err := actors.ParseSlotID(r.Stream[len(assignmentPrefix):])
		if err != nil {
			return nil
		}
		return x.verifySlotFact(ctx, r, job, slot, f)
	}
	return nil
}

// loadJob returns a job's entry from the cache, or rebuilds it from the log.
func (x *evidenceVerifier) loadJob(ctx context.Context, job string) (*jobEvidence, error) {
	if e, ok := x.jobs.get(job); ok {
		return e, nil
	}
	e := &jobEvidence{slots: make(map[uint32]*lastAttempt)}
	x.jobs.put(job, e)
	for f, err := range x.readFacts(ctx, jobPrefix+job, 1) {
		if err != nil {
			return nil, err
		}
		if f, ok := f.(*eventv1.JobSubmitted); ok {
			e.setSubmission(f)
		}
	}
	return e, nil
}

func (e *jobEvidence) setSubmission(f *eventv1.JobSubmitted) {
	e.spec = f.GetSpec()
	e.policy = f.GetPolicy()
}

// loadAttempt returns a slot's latest attempt. If the attempt is not cached, loadAttempt rebuilds
// it from the slot's stream: from the records with a revision less than before, or from all records
// if before is 0.
func (x *evidenceVerifier) loadAttempt(
	ctx context.Context, e *jobEvidence, job string, slot uint32, before uint64,
) (*lastAttempt, error) {
	if h, ok := e.slots[slot]; ok {
		return h, nil
	}
	h := &lastAttempt{}
	e.slots[slot] = h
	for f, err := range x.readFacts(ctx, actors.SlotAddress(job, slot).Stream(), before) {
		if err != nil {
			return nil, err
		}
		switch f := f.(type) {
		case *eventv1.AssignmentDispatched:
			h.attempt = f
			h.result = nil
		case *eventv1.ResultReturned:
			h.result = f
		}
	}
	return h, nil
}

// readFacts yields the first limit facts of a stream, or all if limit is 0. It stops at the first
// record that cannot be decoded.
func (x *evidenceVerifier) readFacts(
	ctx context.Context, name string, limit uint64,
) func(func(events.Fact, error) bool) {
	return func(yield func(events.Fact, error) bool) {
		for e, err := range logread.Deletable(x.log, name).Entries(ctx, events.Span{Limit: int(limit)}) {
			if err != nil {
				yield(nil, fmt.Errorf("read %s: %w", name, err))
				return
			}
			if e.Fact == nil || !yield(e.Fact, nil) {
				return
			}
		}
	}
}

// verifySlotFact verifies a fact from an assignment stream.
func (x *evidenceVerifier) verifySlotFact(
	ctx context.Context, r *events.Record, job string, slot uint32, f events.Fact,
) error {
	e, err := x.loadJob(ctx, job)
	if err != nil {
		return err
	}
	if d, ok := f.(*eventv1.AssignmentDispatched); ok {
		if e.spec == nil && x.extent.base != nil {
			x.found.add(r, Dropped, "the slot's job is missing, although a job is dropped only with its slots")
		}
		e.slots[slot] = &lastAttempt{attempt: d}
		x.verifyPlacement(r, job, slot, d)
		return x.verifyMembership(ctx, r, e.spec.GetPool(), d)
	}
	h, err := x.loadAttempt(ctx, e, job, slot, r.Rev)
	if err != nil {
		return err
	}
	switch f := f.(type) {
	case *eventv1.ResultReturned:
		h.result = f
		x.verifySignature(r, e, h, job, slot)
		if err := x.verifyOutputSpec(ctx, r, e, f); err != nil {
			return err
		}
		return x.verifyProof(ctx, r, e, f)
	case *eventv1.ResultRejected:
		x.verifyRejection(r, e, h, job, slot, f)
	}
	return nil
}

// verifySignature verifies the signature on a returned result.
func (x *evidenceVerifier) verifySignature(r *events.Record, e *jobEvidence, h *lastAttempt, job string, slot uint32) {
	f := h.result
	if len(f.GetAttestation()) == 0 {
		if e.policy.GetRequireAttestation() {
			x.found.add(r, Attestation, "the job's policy requires a signature, but the result has none")
			return
		}
		x.sum.Unattested++
		return
	}
	s, wrong := statement(e, h, job, slot, f.GetAttempt(), f.GetStatus(), f.GetFuel(), f.GetOutput())
	if wrong != "" {
		x.found.add(r, Attestation, "%s", wrong)
		return
	}
	x.sum.Attestations++
	if !s.Verify(h.attempt.GetWorker(), f.GetAttestation()) {
		x.found.add(r, Attestation, "the signature on this result is not valid for worker %x", h.attempt.GetWorker())
	}
}

// verifyRejection checks that a signature that the gateway rejected is in fact invalid.
func (x *evidenceVerifier) verifyRejection(
	r *events.Record, e *jobEvidence, h *lastAttempt, job string, slot uint32, f *eventv1.ResultRejected,
) {
	if f.GetReason() != eventv1.RejectReason_REJECT_REASON_SIGNATURE || len(f.GetAttestation()) == 0 {
		return
	}
	s, wrong := statement(e, h, job, slot, f.GetAttempt(), f.GetStatus(), f.GetFuel(), f.GetOutput())
	if wrong != "" {
		return // without a valid statement there can be no valid signature
	}
	x.sum.Attestations++
	if s.Verify(h.attempt.GetWorker(), f.GetAttestation()) {
		x.found.add(r, Attestation, "the result was rejected for its signature, which is valid for worker %x",
			h.attempt.GetWorker())
	}
}

// statement rebuilds from the facts the statement that the worker must have signed. If that is
// impossible, the second result gives the reason.
func statement(
	e *jobEvidence, h *lastAttempt, job string, slot, attempt uint32, status eventv1.ResultStatus, fuel uint64,
	out *eventv1.BlobRef,
) (proof.Statement, string) {
	input, named := proof.InputOf(e.spec)
	s := proof.Statement{Job: job, Slot: slot, Token: h.attempt.GetToken(), Input: input, Status: status, Fuel: fuel}
	switch {
	case e.spec == nil:
		return s, "the result belongs to a job that was never submitted"
	case h.attempt == nil || h.attempt.GetAttempt() != attempt:
		return s, fmt.Sprintf("the result belongs to attempt %d, which was never dispatched", attempt)
	case !copyHash(&s.Module, e.spec.GetModule()), !named:
		return s, "the job's module or input has no SHA-256"
	case out == nil && status != eventv1.ResultStatus_RESULT_STATUS_OK:
		s.Output = sha256.Sum256(nil) // a failed run has no output, so the worker signs the hash of empty data
	case !copyHash(&s.Output, out.GetSha256()):
		return s, "the output has no SHA-256"
	}
	return s, ""
}

func copyHash(to *[32]byte, from []byte) bool {
	return copy(to[:], from) == len(to) && len(from) == len(to)
}

// verifyJobFact verifies a fact from a job's own stream.
func (x *evidenceVerifier) verifyJobFact(ctx context.Context, r *events.Record, job string, f events.Fact) error {
	if f, ok := f.(*eventv1.JobSubmitted); ok {
		e := &jobEvidence{slots: make(map[uint32]*lastAttempt), firstRound: true}
		e.setSubmission(f)
		x.jobs.remove(job)
		x.jobs.put(job, e)
		for _, b := range f.GetSpec().GetShared() {
			if err := x.verifyBlob(ctx, r, "shared data", b); err != nil {
				return err
			}
		}
		return x.verifyBlob(ctx, r, "input", f.GetSpec().GetInput())
	}
	e, err := x.loadJob(ctx, job)
	if err != nil {
		return err
	}
	switch f := f.(type) {
	case *eventv1.ReplicaReturned:
		h, err := x.loadAttempt(ctx, e, job, f.GetSlot(), 0)
		if err != nil {
			return err
		}
		x.verifyReplica(r, h, f)
	case *eventv1.SegmentsRecorded:
		return x.verifySegments(ctx, r, e, job, f)
	case *eventv1.SegmentsDropped:
		e.chain = nil
	case *eventv1.TaskVerified:
		if err := x.verifyVerdict(ctx, r, e, job, f); err != nil {
			return err
		}
		x.jobs.remove(job)
	case *eventv1.JobDeadLettered, *eventv1.JobCancelled:
		x.jobs.remove(job)
	}
	return nil
}

// verifyReplica compares a result that the job counted with the result that the slot recorded.
func (x *evidenceVerifier) verifyReplica(r *events.Record, h *lastAttempt, f *eventv1.ReplicaReturned) {
	x.sum.Replicas++
	wrong := ""
	switch {
	case h.result == nil || h.attempt == nil || h.result.GetAttempt() != f.GetAttempt():
		wrong = fmt.Sprintf("slot %d returned no result in attempt %d", f.GetSlot(), f.GetAttempt())
	case !bytes.Equal(h.attempt.GetWorker(), f.GetWorker()) || h.attempt.GetGroup() != f.GetGroup():
		wrong = fmt.Sprintf("slot %d was assigned to a different worker", f.GetSlot())
	case h.result.GetStatus() != f.GetStatus() || h.result.GetFuel() != f.GetFuel() ||
		h.result.GetMisfit() != f.GetMisfit() ||
		!bytes.Equal(h.result.GetOutput().GetSha256(), f.GetOutput().GetSha256()):
		wrong = fmt.Sprintf("slot %d returned a different result", f.GetSlot())
	}
	if wrong != "" {
		x.found.add(r, Replica, "%s", wrong)
	}
}

// verifyVerdict verifies a verdict's checksum, its lists of agreeing and contradicted slots, and
// its output.
func (x *evidenceVerifier) verifyVerdict(
	ctx context.Context, r *events.Record, e *jobEvidence, job string, f *eventv1.TaskVerified,
) error {
	x.sum.Checksums++
	sum, ok := checksum(eventv1.ResultStatus_RESULT_STATUS_OK, f.GetFuel(), f.GetOutput())
	if !ok || !bytes.Equal(sum[:], f.GetChecksum()) {
		x.found.add(r, Checksum, "the verdict's checksum is %x, but its result has checksum %x", f.GetChecksum(), sum)
	}
	for _, slot := range slices.Concat(f.GetAgreeing(), f.GetContradicted()) {
		h, err := x.loadAttempt(ctx, e, job, slot, 0)
		if err != nil {
			return err
		}
		own, ok := checksum(h.result.GetStatus(), h.result.GetFuel(), h.result.GetOutput())
		agrees := ok && bytes.Equal(own[:], f.GetChecksum())
		if agrees != slices.Contains(f.GetAgreeing(), slot) {
			x.found.add(r, Checksum, "slot %d returned %x, but the verdict misclassifies it as agreeing or contradicted",
				slot, own)
		}
	}
	return x.verifyBlob(ctx, r, "output", f.GetOutput())
}

func checksum(status eventv1.ResultStatus, fuel uint64, out *eventv1.BlobRef) (sum [32]byte, ok bool) {
	var digest [32]byte
	if !copyHash(&digest, out.GetSha256()) {
		return sum, false
	}
	return proof.Checksum(status, fuel, digest), true
}
