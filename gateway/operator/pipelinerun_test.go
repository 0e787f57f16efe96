package operator_test

import (
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

func TestTablesAreOfferedOnlyAfterUpgrade(t *testing.T) {
	t.Parallel()
	for _, rules := range []uint32{7, actors.Rules} {
		w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) { d.Rules = func() uint32 { return rules } })
		runs := op.NewPipelineRunServiceClient(operatortest.Client("alice"), w.URL)
		found, err := runs.FindRun(t.Context(), &operatorv1.FindRunRequest{Key: []byte("key")})
		if err != nil || found.StoresTables != (rules == actors.Rules) {
			t.Errorf("rules version %d: %v, %v", rules, found, err)
		}
	}
}

func TestFieldsOfLaterClientsAreNotRecorded(t *testing.T) {
	t.Parallel()
	w := operatortest.Start(t, configWithTokens())
	c := dial(w, "alice")
	req := pipelineOfTexts(w.Module(t), "", "input")
	req.Spec.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 999, protowire.VarintType), 1))
	submitted, err := c.SubmitPipeline(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	first, err := logread.Required(w.Log, actors.PipelineAddress(submitted.Id).Stream()).FirstFact(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if unknown := first.Fact.(*eventv1.PipelineSubmitted).Spec.ProtoReflect().GetUnknown(); len(unknown) > 0 {
		t.Errorf("the log has the unknown fields %x", unknown)
	}
}
