package policyfields

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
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
		t.Errorf("the policy has %d fields that earlier clients would reset: list them in Added", n-original)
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
