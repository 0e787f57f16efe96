package job

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"math/bits"
	"slices"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Limits on the fields of a job and its commands. Lengths are in bytes.
const (
	MaxRank       = 8
	MaxTier       = 3
	MaxPriority   = 100 // The dispatcher distinguishes priorities from -MaxPriority to MaxPriority.
	MaxLabels     = 16
	MaxLabelKey   = 64
	MaxLabelValue = 256
	MaxTenant     = 64
	MaxRequestID  = 128
	MaxGroup      = 128
	MaxText       = 1024 // for the by, reason and detail fields
	MaxExcluded   = 256
	MaxBarred     = 32
	MaxEvidence   = 64
	MaxMemory     = uint64(1) << 32 // the address space of a 32-bit module
	MaxOutput     = uint64(1) << 40

	MaxShared      = 224                      // number of shared blobs
	MaxSharedBytes = uint64(blocks.MaxShared) // total size of the shared blobs, which are all loaded into the module's memory
)

// SpecError describes an invalid field of a job's spec. It wraps [ErrInvalid].
type SpecError struct {
	Field  string // the field's path in the spec, such as "output.shape"
	Reason string // the rule that the value breaks
}

func (e *SpecError) Error() string { return fmt.Sprintf("%v: %s: %s", ErrInvalid, e.Field, e.Reason) }

// Unwrap returns [ErrInvalid].
func (e *SpecError) Unwrap() error { return ErrInvalid }

func invalidField(field, format string, args ...any) error {
	return &SpecError{Field: field, Reason: fmt.Sprintf(format, args...)}
}

// Check returns an error that wraps [ErrInvalid] if a job's spec or policy is malformed or out of bounds. It does not
// check that the module, the input and the pipeline exist.
//
// Recorded commands are checked again on replay, so the set of accepted jobs must not change within a rules version.
func Check(spec *eventv1.JobSpec, p *eventv1.JobPolicy) error {
	if err := CheckTemplate(spec); err != nil {
		return err
	}
	if err := checkInput(spec.Input); err != nil {
		return err
	}
	if err := policy.CheckJob(p); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return nil
}

// CheckTemplate applies the rules of [Check] to every field of a spec except its input, so that a caller can validate
// a job before it stores the input. The error is a [*SpecError].
func CheckTemplate(spec *eventv1.JobSpec) error {
	if spec == nil {
		return invalidField("spec", "is required")
	}
	for _, check := range [...]func(*eventv1.JobSpec) error{
		checkResources, checkShared, checkNames, checkKind, checkOutput, checkProof, checkChain,
	} {
		if err := check(spec); err != nil {
			return err
		}
	}
	return nil
}

func checkInput(input *eventv1.BlobRef) error {
	switch {
	case !isBlob(input):
		return invalidField("input", "must have a SHA-256 hash of %d bytes", sha256.Size)
	case input.Size > policy.MaxInputBytes:
		return invalidField("input", "must be at most %d bytes, got %d", policy.MaxInputBytes, input.Size)
	}
	return nil
}

func checkResources(s *eventv1.JobSpec) error {
	switch {
	case len(s.Module) != sha256.Size:
		return invalidField("module", "must be the %d-byte SHA-256 hash of an admitted module, got %d bytes",
			sha256.Size, len(s.Module))
	case s.FuelLimit == 0:
		return invalidField("fuel_limit", "must be at least 1")
	case s.FuelLimit > policy.MaxFuel:
		return invalidField("fuel_limit", "must be at most %d, got %d", policy.MaxFuel, s.FuelLimit)
	case s.MinTier > MaxTier:
		return invalidField("min_tier", "must be at most %d, got %d", MaxTier, s.MinTier)
	case s.MinMemoryBytes > MaxMemory:
		return invalidField("min_memory_bytes", "must be at most %d GiB, got %d bytes", MaxMemory>>30, s.MinMemoryBytes)
	case s.Priority > MaxPriority || s.Priority < -MaxPriority:
		return invalidField("priority", "must be from -%d to %d, got %d", MaxPriority, MaxPriority, s.Priority)
	}
	return nil
}

func checkShared(s *eventv1.JobSpec) error {
	if len(s.Shared) > MaxShared {
		return invalidField("shared", "must have at most %d blobs, got %d", MaxShared, len(s.Shared))
	}
	left := MaxSharedBytes
	for i, b := range s.Shared {
		switch {
		case !isBlob(b):
			return invalidField("shared", "blob %d must have a SHA-256 hash of %d bytes", i, sha256.Size)
		case b.Size == 0:
			return invalidField("shared", "blob %d is empty", i)
		case b.Size > left:
			return invalidField("shared", "the blobs must be at most %d MiB in total", MaxSharedBytes>>20)
		}
		left -= b.Size
	}
	if len(s.Shared) > 0 && s.Proof.GetSystem() != eventv1.ProofSystem_PROOF_SYSTEM_UNSPECIFIED {
		return invalidField("shared", "cannot be combined with a proof, which covers only the input")
	}
	return nil
}

func checkNames(s *eventv1.JobSpec) error {
	switch {
	case !isText(s.Tenant, MaxTenant):
		return invalidField("tenant", "must be at most %d bytes of UTF-8", MaxTenant)
	case s.Pool != "" && pool.CheckName(s.Pool) != nil:
		return invalidField("pool", "is not a valid name of a pool")
	case !isText(s.RequestId, MaxRequestID):
		return invalidField("request_id", "must be at most %d bytes of UTF-8", MaxRequestID)
	case s.Pipeline != "" && events.CheckEntityID(s.Pipeline) != nil:
		return invalidField("pipeline", "is not a valid id")
	case s.Replaces != "" &&
		(events.CheckEntityID(s.Replaces) != nil || s.ReplacedRound == 0 || s.ReplacedRound > MaxRounds):
		return invalidField("replaces", "must be the id of a dead letter, with a replaced_round from 1 to %d", MaxRounds)
	case s.Replaces == "" && s.ReplacedRound != 0:
		return invalidField("replaces", "is required if replaced_round is set")
	case s.Pipeline == "" && (s.Stage != 0 || s.Chunk != 0):
		return invalidField("pipeline", "is required if stage or chunk is set")
	case s.Pipeline == "" && (s.Sampling != 0 || s.Recomputation != 0):
		return invalidField("pipeline", "is required if sampling or recomputation is set")
	case len(s.Labels) > MaxLabels:
		return invalidField("labels", "must have at most %d entries, got %d", MaxLabels, len(s.Labels))
	}
	for _, l := range s.Labels {
		if l.GetKey() == "" || !isText(l.GetKey(), MaxLabelKey) {
			return invalidField("labels.key", "must be 1 to %d bytes of UTF-8", MaxLabelKey)
		}
		if !isText(l.GetValue(), MaxLabelValue) {
			return invalidField("labels.value", "must be at most %d bytes of UTF-8", MaxLabelValue)
		}
	}
	return nil
}

func checkKind(s *eventv1.JobSpec) error {
	if eventv1.JobKind_name[int32(s.Kind)] == "" {
		return invalidField("kind", "unknown value %d", s.Kind)
	}
	if len(s.Only) != 0 && (s.Kind != eventv1.JobKind_JOB_KIND_CHECK || len(s.Only) != ed25519.PublicKeySize) {
		return invalidField("only", "is allowed only in a job of kind check, and must be a worker key of %d bytes",
			ed25519.PublicKeySize)
	}
	if s.Kind == eventv1.JobKind_JOB_KIND_LITE_TEST {
		if len(s.KnownChecksum) != sha256.Size {
			return invalidField("known_checksum", "must be %d bytes in a job of kind lite_test, got %d",
				sha256.Size, len(s.KnownChecksum))
		}
		return checkBarred(s.Barred)
	}
	if len(s.KnownChecksum) != 0 {
		return invalidField("known_checksum", "is allowed only in a job of kind lite_test")
	}
	if s.Recomputation > 0 {
		return checkBarred(s.Barred)
	}
	if len(s.Barred) != 0 {
		return invalidField("barred", "is allowed only in a job of kind lite_test")
	}
	return nil
}

func checkBarred(parties []*eventv1.Party) error {
	if len(parties) > MaxBarred {
		return invalidField("barred", "must have at most %d entries, got %d", MaxBarred, len(parties))
	}
	for _, p := range parties {
		if len(p.GetWorker()) != ed25519.PublicKeySize || !isText(p.GetGroup(), MaxGroup) {
			return invalidField("barred", "each entry must have a worker key of %d bytes and a group of at most %d bytes",
				ed25519.PublicKeySize, MaxGroup)
		}
	}
	return nil
}

func checkOutput(s *eventv1.JobSpec) error {
	o := s.Output
	if o == nil {
		return nil
	}
	size, known := ElementSize(o.Dtype)
	switch {
	case !known:
		return invalidField("output.dtype", "unknown value %d", o.Dtype)
	case len(o.Shape) > MaxRank:
		return invalidField("output.shape", "must have at most %d dimensions, got %d", MaxRank, len(o.Shape))
	case o.MaxBytes > MaxOutput:
		return invalidField("output.max_bytes", "must be at most %d, got %d", MaxOutput, o.MaxBytes)
	case len(o.Shape) > 0 && size == 0:
		return invalidField("output.shape", "requires an element type in output.dtype")
	}
	total := size
	for _, dim := range o.Shape {
		hi, lo := bits.Mul64(total, dim)
		if dim == 0 || hi != 0 || lo > MaxOutput {
			return invalidField("output.shape", "%v must have no dimension of 0 and take at most %d bytes", o.Shape, MaxOutput)
		}
		total = lo
	}
	if len(o.Shape) > 0 && o.MaxBytes > 0 && total > o.MaxBytes {
		return invalidField("output.shape", "%v takes %d bytes, but output.max_bytes is %d", o.Shape, total, o.MaxBytes)
	}
	return nil
}

// ElementSize returns the size in bytes of one element of an output. The size is 0 for untyped
// bytes and for an unknown type.
func ElementSize(t eventv1.ElementType) (size uint64, known bool) {
	switch t {
	case eventv1.ElementType_ELEMENT_TYPE_UNSPECIFIED:
		return 0, true
	case eventv1.ElementType_ELEMENT_TYPE_U8, eventv1.ElementType_ELEMENT_TYPE_I8:
		return 1, true
	case eventv1.ElementType_ELEMENT_TYPE_U16, eventv1.ElementType_ELEMENT_TYPE_I16:
		return 2, true
	case eventv1.ElementType_ELEMENT_TYPE_U32, eventv1.ElementType_ELEMENT_TYPE_I32, eventv1.ElementType_ELEMENT_TYPE_F32:
		return 4, true
	case eventv1.ElementType_ELEMENT_TYPE_U64, eventv1.ElementType_ELEMENT_TYPE_I64, eventv1.ElementType_ELEMENT_TYPE_F64:
		return 8, true
	}
	return 0, false
}

func checkProof(s *eventv1.JobSpec) error {
	switch s.Proof.GetSystem() {
	case eventv1.ProofSystem_PROOF_SYSTEM_GROTH16_BN254:
		if !isBlob(s.Proof.VerificationKey) {
			return invalidField("proof.verification_key", "is required for groth16_bn254, with a SHA-256 hash of %d bytes",
				sha256.Size)
		}
	case eventv1.ProofSystem_PROOF_SYSTEM_UNSPECIFIED, eventv1.ProofSystem_PROOF_SYSTEM_FREIVALDS_I8:
		if s.Proof.GetVerificationKey() != nil {
			return invalidField("proof.verification_key", "is allowed only for groth16_bn254")
		}
	default:
		return invalidField("proof.system", "unknown value %d", s.Proof.System)
	}
	return nil
}

func checkChain(s *eventv1.JobSpec) error {
	switch {
	case s.Segment != nil && (segment.Chained(s) || s.Replaces != "" || events.CheckEntityID(s.Segment.Job) != nil):
		return invalidField("segment", "must name a job, and cannot be combined with segment_fuel or replaces")
	case s.Continues != "" && (s.Recomputation == 0 || events.CheckEntityID(s.Continues) != nil):
		return invalidField("continues", "is allowed only in a recomputation, and must name a job")
	case len(s.SmallerModules) > segment.MaxSmallerModules:
		return invalidField("smaller_modules", "must have at most %d entries", segment.MaxSmallerModules)
	case !segment.Chained(s):
	case kindOf(s) != eventv1.JobKind_JOB_KIND_STANDARD || s.Proof.GetSystem() != 0:
		return invalidField("segment_fuel", "is allowed only in a standard job without a proof")
	case max(s.FuelLimit, s.SegmentFuel) > policy.MaxFuel/2: // A segment needs more than the program uses.
		return invalidField("segment_fuel", "and fuel_limit must be at most %d", policy.MaxFuel/2)
	case s.FuelLimit/s.SegmentFuel > segment.MaxSegments:
		return invalidField("segment_fuel", "divides the fuel limit into more than %d segments; use longer ones (--segment)",
			segment.MaxSegments)
	}
	return nil
}

func checkReplica(c *eventv1.RecordReplica) error {
	switch {
	case len(c.Worker) != ed25519.PublicKeySize:
		return malformed("worker: want %d bytes, got %d", ed25519.PublicKeySize, len(c.Worker))
	case !isText(c.Group, MaxGroup):
		return malformed("group: want at most %d bytes of UTF-8", MaxGroup)
	}
	return checkResult(c.Status, c.Output, c.Misfit, c.Diagnosis)
}

func checkResult(
	status eventv1.ResultStatus, output *eventv1.BlobRef, misfit eventv1.OutputMisfit, d *eventv1.Diagnosis,
) error {
	if err := quorum.CheckDiagnosis(status, d); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if err := quorum.Check(status, output); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if err := quorum.CheckMisfit(status, misfit); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return nil
}

func checkReferee(c *eventv1.RecordReferee) error {
	switch {
	case c.Outcome == 0 || eventv1.RefereeOutcome_name[int32(c.Outcome)] == "":
		return malformed("referee outcome %d is unknown", c.Outcome)
	case !isText(c.Detail, MaxText):
		return malformed("detail: want at most %d bytes of UTF-8", MaxText)
	case len(c.Evidence) > MaxEvidence ||
		slices.ContainsFunc(c.Evidence, func(id string) bool { return events.CheckEntityID(id) != nil }):
		return malformed("evidence: want at most %d ids of jobs", MaxEvidence)
	case c.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED:
		return checkResult(c.Status, c.Output, c.Misfit, c.Diagnosis)
	case c.Diagnosis != nil:
		return malformed("diagnosis: the referee has no result")
	}
	return nil
}

func checkReason(by, reason string) error {
	if !isText(by, MaxText) || !isText(reason, MaxText) {
		return malformed("by and reason: want at most %d bytes of UTF-8", MaxText)
	}
	return nil
}

func checkExcluded(keys [][]byte) error {
	if len(keys) > MaxExcluded {
		return malformed("excluded: want at most %d keys, got %d", MaxExcluded, len(keys))
	}
	for _, k := range keys {
		if len(k) != ed25519.PublicKeySize {
			return malformed("excluded: want keys of %d bytes", ed25519.PublicKeySize)
		}
	}
	return nil
}

func isBlob(b *eventv1.BlobRef) bool { return len(b.GetSha256()) == sha256.Size }

func isText(s string, limit int) bool { return len(s) <= limit && utf8.ValidString(s) }

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
}
