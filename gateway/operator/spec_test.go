package operator_test

import (
	"bytes"
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// acceptingHost accepts every submission without running it, so that any refusal is the API's own.
type acceptingHost struct{ operator.Orchestrator }

func (acceptingHost) Tell(_ actors.Address, _ *eventv1.Command, done func(any, error)) {
	done(nil, nil)
}

func (acceptingHost) Do(context.Context, actors.Address, *eventv1.Command) (any, error) {
	return nil, nil
}

// specChange modifies a valid spec. field is the field that the API reports for this change alone, or "" if the result
// is still valid.
type specChange struct {
	field string
	apply func(*eventv1.JobSpec)
}

func specChanges(blob, verificationKey *eventv1.BlobRef) []specChange {
	type spec = eventv1.JobSpec
	const (
		f32       = eventv1.ElementType_ELEMENT_TYPE_F32
		groth16   = eventv1.ProofSystem_PROOF_SYSTEM_GROTH16_BN254
		freivalds = eventv1.ProofSystem_PROOF_SYSTEM_FREIVALDS_I8
	)
	key := bytes.Repeat([]byte{1}, 32)
	output := func(o *eventv1.OutputSpec) func(*spec) { return func(s *spec) { s.Output = o } }
	proof := func(system eventv1.ProofSystem, key *eventv1.BlobRef) func(*spec) {
		return func(s *spec) { s.Proof = &eventv1.ProofSpec{System: system, VerificationKey: key} }
	}
	shared := func(refs ...*eventv1.BlobRef) func(*spec) { return func(s *spec) { s.Shared = refs } }
	label := func(k, v string) func(*spec) {
		return func(s *spec) { s.Labels = []*eventv1.Label{{Key: k, Value: v}} }
	}
	return []specChange{
		{"", shared(blob)},
		{"", proof(freivalds, nil)},
		{"", proof(groth16, verificationKey)},
		{"", output(&eventv1.OutputSpec{Dtype: f32, Shape: []uint64{2, 2}, MaxBytes: 16})},
		{"", func(s *spec) { s.Kind = eventv1.JobKind_JOB_KIND_STRESS }},
		{"module", func(s *spec) { s.Module = key[1:] }},
		{"fuel_limit", func(s *spec) { s.FuelLimit = policy.MaxFuel }},
		{"fuel_limit", func(s *spec) { s.FuelLimit = policy.MaxFuel + 1 }},
		{"min_tier", func(s *spec) { s.MinTier = job.MaxTier + 1 }},
		{"min_memory_bytes", func(s *spec) { s.MinMemoryBytes = job.MaxMemory + 1 }},
		{"priority", func(s *spec) { s.Priority = -job.MaxPriority - 1 }},
		{"shared", shared(slices.Repeat([]*eventv1.BlobRef{blob}, job.MaxShared+1)...)},
		{"shared", shared(&eventv1.BlobRef{Sha256: key})},
		{"shared", shared(&eventv1.BlobRef{Size: 1})},
		{"shared", shared(&eventv1.BlobRef{Sha256: key, Size: job.MaxSharedBytes + 1})},
		{"shared", func(s *spec) { shared(blob)(s); proof(freivalds, nil)(s) }},
		{"template.tenant", func(s *spec) { s.Tenant = strings.Repeat("t", job.MaxTenant+1) }},
		{"template.request_id", func(s *spec) { s.RequestId = strings.Repeat("r", job.MaxRequestID+1) }},
		{"pipeline", func(s *spec) { s.Chunk = 1 }},
		{"replaces", func(s *spec) { s.ReplacedRound = 1 }},
		{"labels", func(s *spec) { s.Labels = slices.Repeat([]*eventv1.Label{{Key: "k"}}, job.MaxLabels+1) }},
		{"labels.key", label("", "v")},
		{"labels.key", label("\x1b[2J", "v")},
		{"labels.value", label("k", strings.Repeat("v", job.MaxLabelValue+1))},
		{"kind", func(s *spec) { s.Kind = 99 }},
		{"kind", func(s *spec) { s.Kind = eventv1.JobKind_JOB_KIND_CHECK }},
		{"template.kind", func(s *spec) { s.Kind = eventv1.JobKind_JOB_KIND_LITE_TEST }},
		{"known_checksum", func(s *spec) { s.KnownChecksum = key }},
		{"only", func(s *spec) { s.Only = key }},
		{"barred", func(s *spec) { s.Barred = []*eventv1.Party{{Worker: key}} }},
		{"smaller_modules", func(s *spec) { s.SmallerModules = [][]byte{key} }},
		{"output.dtype", output(&eventv1.OutputSpec{Dtype: 99})},
		{"output.shape", output(&eventv1.OutputSpec{Shape: []uint64{4}})},
		{"output.shape", output(&eventv1.OutputSpec{Dtype: f32, Shape: slices.Repeat([]uint64{1}, job.MaxRank+1)})},
		{"output.shape", output(&eventv1.OutputSpec{Dtype: f32, Shape: []uint64{4, 0}})},
		{"output.shape", output(&eventv1.OutputSpec{Dtype: f32, Shape: []uint64{1 << 30}})},
		{"output.shape", output(&eventv1.OutputSpec{Dtype: f32, Shape: []uint64{1 << 32, 1 << 32}})},
		{"output.shape", output(&eventv1.OutputSpec{Dtype: f32, Shape: []uint64{4}, MaxBytes: 15})},
		{"output.max_bytes", output(&eventv1.OutputSpec{MaxBytes: 4 << 30})},
		{"output.max_bytes", output(&eventv1.OutputSpec{MaxBytes: job.MaxOutput + 1})},
		{"proof.system", proof(99, nil)},
		{"proof.verification_key", proof(groth16, nil)},
		{"proof.verification_key", proof(freivalds, verificationKey)},
	}
}

// startValidation returns an API whose host accepts everything, a valid spec, and the changes to try on that spec.
func startValidation(t *testing.T) (*operatortest.World, *eventv1.JobSpec, []specChange) {
	t.Helper()
	key, err := os.ReadFile("../../actors/verification/proof/testdata/groth16/verification_key.json")
	if err != nil {
		t.Fatal(err)
	}
	w := operatortest.StartWith(t, operator.Config{}, func(d *operator.Deps) { d.Orchestrator = acceptingHost{d.Orchestrator} })
	admin := dial(w, "")
	input := upload(t, admin, "input")
	return w, &eventv1.JobSpec{Module: w.Module(t), FuelLimit: 1000, Input: input}, specChanges(input, upload(t, admin, string(key)))
}

// TestAPIRefusesEverySpecThatTheEntityRefuses tries every pair of changes, because some rules involve two fields.
func TestAPIRefusesEverySpecThatTheEntityRefuses(t *testing.T) {
	soaktest.SkipShort(t)
	w, valid, changes := startValidation(t)
	ctx, err := w.API.Act(t.Context(), w.API.Open(), op.JobServiceSubmitJobsProcedure)
	if err != nil {
		t.Fatal(err)
	}
	changes = append(
		changes,
		specChange{"input", func(s *eventv1.JobSpec) { s.Input = nil }},
		specChange{"input", func(s *eventv1.JobSpec) { s.Input = &eventv1.BlobRef{Size: 1} }},
		specChange{"input", func(s *eventv1.JobSpec) {
			s.Input = &eventv1.BlobRef{Sha256: valid.Input.Sha256, Size: policy.MaxInputBytes + 1}
		}},
	)
	for i, first := range changes {
		for j, second := range changes {
			spec := proto.CloneOf(valid)
			first.apply(spec)
			second.apply(spec)
			entityErr := job.Check(spec, policy.Default().Standard)
			res, err := w.API.SubmitJobs(ctx, &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{{Spec: spec}}})
			if err != nil {
				t.Fatal(err)
			}
			got := res.Jobs[0]
			if entityErr != nil && connect.Code(got.Code) != connect.CodeInvalidArgument {
				t.Errorf("changes %d and %d: the API returned %v, but the entity refuses the job: %v", i, j, got, entityErr)
			}
			if i == j && (got.Code == 0) != (first.field == "") {
				t.Errorf("change %d: the API returned %v, want an error in field %q", i, got, first.field)
			}
		}
	}
}

// TestSpecErrorsNameTheField submits pipelines, because their errors carry the reason and the field in an ErrorInfo.
func TestSpecErrorsNameTheField(t *testing.T) {
	soaktest.SkipShort(t)
	w, valid, changes := startValidation(t)
	for i, change := range changes {
		template := proto.CloneOf(valid)
		template.Input = nil
		change.apply(template)
		_, err := dial(w, "").SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{
			Spec:   &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{Template: template}}},
			Chunks: []*eventv1.BlobRef{valid.Input},
		})
		if change.field == "" {
			if err != nil {
				t.Errorf("change %d: %v", i, err)
			}
			continue
		}
		wantCode(t, change.field, err, connect.CodeInvalidArgument, "INVALID")
		// A list above the codec's limit is reported earlier, with its full path.
		if got := strings.TrimPrefix(errorField(err), "spec.stages[0].template."); got != change.field {
			t.Errorf("change %d: error in field %q, want %q: %v", i, got, change.field, err)
		}
	}
}

func TestSharedDataHasTheOperatorsLimit(t *testing.T) {
	w := operatortest.StartWith(t, operator.Config{MaxSharedBytes: 10}, func(d *operator.Deps) { d.Orchestrator = acceptingHost{d.Orchestrator} })
	admin := dial(w, "")
	five := upload(t, admin, "12345")
	submit := func(shared ...*eventv1.BlobRef) error {
		template := &eventv1.JobSpec{Module: w.Module(t), FuelLimit: 1000, Shared: shared}
		_, err := admin.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{
			Spec:   &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{Template: template}}},
			Chunks: []*eventv1.BlobRef{five},
		})
		return err
	}
	if err := submit(five, upload(t, admin, "abcde")); err != nil {
		t.Errorf("at the limit: %v", err)
	}
	if err := submit(five, upload(t, admin, "abcdef")); err == nil || !strings.Contains(err.Error(), "--max-shared") {
		t.Errorf("above the limit: %v", err)
	}
}

func errorField(err error) string {
	e, ok := err.(*connect.Error)
	if !ok {
		return ""
	}
	for _, d := range e.Details() {
		if v, err := d.Value(); err == nil {
			if info, ok := v.(*errdetails.ErrorInfo); ok {
				return info.Metadata["field"]
			}
		}
	}
	return ""
}
