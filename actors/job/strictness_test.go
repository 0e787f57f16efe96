package job

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestReuseConsidersEveryPolicyField fails for a new field until its effect on reuse is decided. Otherwise a job that
// asks for more certainty could silently take a verdict that was reached with less.
func TestReuseConsidersEveryPolicyField(t *testing.T) {
	unrelatedToCertainty := []protoreflect.Name{
		"max_replicas", "max_attempts", "ack_timeout_ms", "min_execution_timeout_ms", "max_execution_timeout_ms",
		"execution_slack", "version", "output_limit", "wait_for_stragglers",
	}
	base := &eventv1.JobPolicy{Redundancy: 3, Margin: 2, MaxWrongPerMillion: 1000}
	otherValue := map[protoreflect.Kind]any{
		protoreflect.BoolKind:   true,
		protoreflect.Uint32Kind: uint32(5),
		protoreflect.Uint64Kind: uint64(5),
		protoreflect.EnumKind:   eventv1.RefereeMode_REFEREE_MODE_NEVER.Number(),
	}
	fields := base.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if slices.Contains(unrelatedToCertainty, f.Name()) {
			continue
		}
		changed := proto.CloneOf(base)
		if value, ok := otherValue[f.Kind()]; ok {
			changed.ProtoReflect().Set(f, protoreflect.ValueOf(value))
		}
		if atLeastAsStrict(base, changed) && atLeastAsStrict(changed, base) {
			t.Errorf("atLeastAsStrict ignores %s: compare it there, or list it here as unrelated", f.Name())
		}
	}
}
