package apischema

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestNewFieldsAreListed(t *testing.T) {
	var unlisted func(m protoreflect.MessageDescriptor, prefix string) int
	unlisted = func(m protoreflect.MessageDescriptor, prefix string) (n int) {
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			switch path := prefix + f.TextName(); {
			case slices.Contains(strings.Split(Added, ","), path):
			case f.Message() != nil:
				n += unlisted(f.Message(), path+".")
			default:
				n++
			}
		}
		return n
	}
	const original = 66
	if n := unlisted(new(eventv1.Policy).ProtoReflect().Descriptor(), ""); n != original {
		t.Errorf("the policy has %d fields that earlier clients would reset: give them new numbers", n-original)
	}
}

// A path cannot lead through a list, so a new field of a tier needs other treatment.
func TestAddedFieldsAreOutsideLists(t *testing.T) {
	for path := range strings.SplitSeq(Added, ",") {
		if strings.HasPrefix(path, "admission.tiers.") {
			t.Errorf("Keep cannot keep %s", path)
		}
	}
}

func TestEveryOverrideIsAFieldOfJobPolicy(t *testing.T) {
	settings := new(eventv1.JobPolicy).ProtoReflect().Descriptor().Fields()
	overrides := new(operatorv1.PolicyOverrides).ProtoReflect().Descriptor().Fields()
	for i := range overrides.Len() {
		o := overrides.Get(i)
		s := settings.ByName(o.Name())
		if s == nil || s.Kind() != o.Kind() || s.Cardinality() != o.Cardinality() {
			t.Errorf("JobPolicy has no field %s of the same type, so a stage cannot request it", o.Name())
		}
	}
}

func TestOverridesOmitSettingsOfDeployment(t *testing.T) {
	got := Overrides(&eventv1.JobPolicy{Margin: 3, InTurn: true, KnownAlone: true, MinExecutionTimeoutMs: 5})
	want := &operatorv1.PolicyOverrides{Margin: 3, InTurn: true}
	if !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func FuzzStated(f *testing.F) {
	f.Add([]byte(`{"retentionMs": 0, "admission": {"quarantine": null}, "max_fuel": {}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var object map[string]any
		if json.Unmarshal(text, &object) != nil {
			return
		}
		next := &eventv1.Policy{RetentionMs: 1}
		if got, _ := Keep(next, &eventv1.Policy{RetentionMs: 2}, Stated(object)); !proto.Equal(got, next) {
			t.Errorf("a value that was set became %v", got)
		}
	})
}
