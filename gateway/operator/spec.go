package operator

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/events/safetext"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Limits on the requests that clients send.
const (
	MaxBatch       = 256      // jobs per SubmitJobs request
	MaxWatched     = 10_000   // job ids per WatchJobs request
	MaxChunks      = 100_000  // chunks in one manifest
	MaxInputs      = 4096     // inputs per SubmitPipeline or AddChunks request, and blobs per ContentService request
	MaxStages      = 16       // stages per pipeline
	MaxBlobBytes   = 16 << 20 // size of the data in a PutBlob request
	MaxModuleBytes = 32 << 20 // size of a module
	MaxCanaryBytes = 64 << 10 // size of the input for a module's trial run
	MaxReason      = 500      // length of a reason, in bytes
	maxName        = 128
	// DefaultTenant is the tenant of work that an admin or operator submits without naming one.
	DefaultTenant = "default"
)

func checkTenant(s string) error {
	if s == "" || len(s) > 64 {
		return invalidField("tenant", "must have 1 to 64 characters")
	}
	for _, c := range []byte(s) {
		if c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '-' || c == '_' || c == '.' {
			continue
		}
		return invalidField("tenant", "may contain only lower-case letters, digits, '-', '_' and '.'")
	}
	return nil
}

// checkText rejects text that is longer than limit bytes, is not UTF-8, or contains control
// characters other than newline and tab.
func checkText(field, s string, limit int) error {
	if len(s) > limit {
		return invalidField(field, fmt.Sprintf("must be at most %d bytes, got %d", limit, len(s)))
	}
	if !utf8.ValidString(s) {
		return invalidField(field, "is not valid UTF-8")
	}
	for _, r := range s {
		if r < ' ' && r != '\n' && r != '\t' || r == 0x7f {
			return invalidField(field, "must not contain control characters")
		}
	}
	return nil
}

// checkReason validates the reason for an operation. An empty reason is an error if needed is true.
func checkReason(s string, needed bool) error {
	if needed && s == "" {
		return invalidField("reason", "is required")
	}
	return checkText("reason", s, MaxReason)
}

// checkRef rejects a blob reference that is missing or malformed, or whose size exceeds limit.
func checkRef(field string, ref *eventv1.BlobRef, limit uint64) error {
	switch {
	case ref == nil:
		return invalidField(field, "is required")
	case len(ref.Sha256) != 32:
		return invalidField(field, "sha256 must be 32 bytes long")
	case ref.Size > limit:
		return invalidField(field, fmt.Sprintf("must be at most %d bytes, got %d", limit, ref.Size))
	}
	return nil
}

// resolveTenant returns the tenant for new work. If the request names none, it is a client's only
// tenant, or DefaultTenant for the other roles.
func (c *caller) resolveTenant(asked string) (string, error) {
	if asked == "" {
		switch {
		case !c.Is(access.Client):
			return DefaultTenant, nil
		case len(c.Tenants) == 1:
			return c.Tenants[0], nil
		default:
			return "", invalidField("tenant", "is required, because the token has several tenants")
		}
	}
	if err := checkTenant(asked); err != nil {
		return "", err
	}
	if !c.SeesTenant(asked) {
		return "", errTenant
	}
	return asked, nil
}

// checkSpec validates a job's spec or a stage's template, except for the input. The rules for every job are those of
// [job.CheckTemplate]. The API adds the caller's rights, the deployment's limits and restrictions on text.
func (c *caller) checkSpec(spec *eventv1.JobSpec, p *eventv1.Policy) error {
	switch {
	case spec.Pipeline != "" || spec.Stage != 0 || spec.Chunk != 0 || spec.Resumption != 0:
		return invalidField("pipeline", "must not be set: the orchestrator sets pipeline, stage, chunk and resumption")
	case spec.Replaces != "" || spec.ReplacedRound != 0:
		return invalidField("replaces", "must not be set: the orchestrator sets replaces and replaced_round")
	case spec.Sampling != 0 || spec.Recomputation != 0:
		return invalidField("sampling", "must not be set: the orchestrator sets sampling and recomputation")
	case spec.Segment != nil || spec.Continues != "":
		return invalidField("segment", "must not be set: the orchestrator sets segment and continues; use segment_fuel")
	case len(spec.SmallerModules) > 0:
		return invalidField("smaller_modules", "must not be set: the orchestrator sets it when a pipeline is resumed with more memory")
	case len(spec.Barred) > 0 && spec.Kind != eventv1.JobKind_JOB_KIND_LITE_TEST:
		return invalidField("barred", "is allowed only in a job of kind lite_test")
	}
	if err := c.checkKind(spec); err != nil {
		return err
	}
	if err := job.CheckTemplate(spec); err != nil {
		if bad, ok := errors.AsType[*job.SpecError](err); ok {
			return invalidField(bad.Field, bad.Reason)
		}
		return err
	}
	if err := checkSpecText(spec); err != nil {
		return err
	}
	return checkSpecLimits(spec, p)
}

// checkKind defaults the job's kind to standard and checks that the caller may submit that kind. Only admins may submit
// ringers, whose answers they know. Only admins and operators may submit stress jobs, for which workers are not paid.
func (c *caller) checkKind(spec *eventv1.JobSpec) error {
	if spec.Kind == eventv1.JobKind_JOB_KIND_UNSPECIFIED {
		spec.Kind = eventv1.JobKind_JOB_KIND_STANDARD
	}
	switch spec.Kind {
	case eventv1.JobKind_JOB_KIND_STANDARD:
	case eventv1.JobKind_JOB_KIND_STRESS:
		if !c.Is(access.Staff) {
			return errRole
		}
	case eventv1.JobKind_JOB_KIND_LITE_TEST:
		if !c.Is(access.Admin) {
			return errRole
		}
	default:
		return invalidField("kind", "must be standard, stress or lite_test")
	}
	return nil
}

// checkSpecText rejects control characters in the spec's free text. The job entity accepts them.
func checkSpecText(spec *eventv1.JobSpec) error {
	if err := safetext.Title.Check(spec.Title); err != nil {
		return invalidField("title", err.Error())
	}
	for _, l := range spec.Labels {
		if err := checkText("labels.key", l.GetKey(), job.MaxLabelKey); err != nil {
			return err
		}
		if err := checkText("labels.value", l.GetValue(), job.MaxLabelValue); err != nil {
			return err
		}
	}
	return checkText("request_id", spec.RequestId, job.MaxRequestID)
}

// checkSpecLimits applies the limits that are tighter than the job entity's. The spec must have passed
// [job.CheckTemplate], which ensures that the size of the output's shape does not overflow.
func checkSpecLimits(spec *eventv1.JobSpec, p *eventv1.Policy) error {
	output := spec.GetOutput()
	size, _ := job.ElementSize(output.GetDtype())
	for _, n := range output.GetShape() {
		size *= n
	}
	switch {
	case spec.SegmentFuel > p.GetMaxFuel():
		return aboveMaxFuel("segment_fuel", spec.SegmentFuel, p, "use a shorter --segment or --time-limit")
	case spec.SegmentFuel == 0 && spec.FuelLimit > p.GetMaxFuel():
		return aboveMaxFuel("fuel_limit", spec.FuelLimit, p, "only programs in segments (--time-limit) can run longer")
	case output.GetMaxBytes() > p.GetMaxOutputBytes():
		return aboveLimit("output.max_bytes", output.GetMaxBytes(), "max_output_bytes", p.GetMaxOutputBytes())
	case hasProof(spec) && max(output.GetMaxBytes(), size) > blocks.MaxWhole:
		return invalidField("output", "must be at most 64 MiB in a job with a proof")
	case len(output.GetShape()) > 0 && size > p.GetMaxOutputBytes():
		return invalidField("output.shape", fmt.Sprintf("%v takes %d bytes, but the deployment's max_output_bytes is %d",
			output.GetShape(), size, p.GetMaxOutputBytes()))
	}
	if key := spec.GetProof().GetVerificationKey(); key != nil {
		return checkRef("proof.verification_key", key, MaxKeyBytes)
	}
	return nil
}

func hasProof(spec *eventv1.JobSpec) bool {
	return spec.GetProof().GetSystem() != eventv1.ProofSystem_PROOF_SYSTEM_UNSPECIFIED
}

// inputLimit returns the size of the largest input of a job or a stage. A proof is verified with its input in memory.
func inputLimit(spec *eventv1.JobSpec, p *eventv1.Policy) uint64 {
	if hasProof(spec) {
		return min(p.GetMaxInputBytes(), blocks.MaxWhole)
	}
	return p.GetMaxInputBytes()
}

// aboveLimit returns the error for a value that exceeds a setting of the deployment's policy.
func aboveLimit(field string, value uint64, setting string, limit uint64) error {
	return invalidField(field, fmt.Sprintf("%d exceeds the deployment's %s of %d", value, setting, limit))
}

func aboveMaxFuel(field string, value uint64, p *eventv1.Policy, remedy string) error {
	return invalidField(field, fmt.Sprintf("%d exceeds the deployment's max_fuel of %d, which is %s; %s",
		value, p.GetMaxFuel(), longchunk.Time(p.GetMaxFuel()), remedy))
}
