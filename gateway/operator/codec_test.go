package operator

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TestEveryRepeatedFieldHasABound visits every field that a request can contain.
func TestEveryRepeatedFieldHasABound(t *testing.T) {
	unused := map[protoreflect.FullName]bool{"shardy.event.v1.ChunkManifest.chunks": false, "shardy.event.v1.ChunkManifest.origins": false}
	for name := range repeatedLimits {
		if _, ok := unused[name]; !ok {
			unused[name] = true
		}
	}
	var walk func(m protoreflect.MessageDescriptor, above []protoreflect.FullName)
	walk = func(m protoreflect.MessageDescriptor, above []protoreflect.FullName) {
		for _, a := range above {
			if a == m.FullName() {
				t.Fatalf("%s is recursive, which the validators do not support", a)
			}
		}
		if c := countedTypes[m.FullName()]; c != nil && len(c.fields) > maxCounted {
			t.Errorf("%s has %d counted fields, more than %d", m.FullName(), len(c.fields), maxCounted)
		}
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			if f.IsMap() {
				t.Errorf("%s is a map, which the validators do not support", f.FullName())
			}
			if f.Cardinality() == protoreflect.Repeated && repeatedLimits[f.FullName()] == 0 {
				t.Errorf("%s has no bound", f.FullName())
			}
			unused[f.FullName()] = false
			if f.Message() != nil {
				walk(f.Message(), append(above, m.FullName()))
			}
		}
	}
	for _, m := range methods {
		walk(m.Input(), nil)
	}
	for name, left := range unused {
		if left {
			t.Errorf("%s is in no request", name)
		}
	}
}

func TestCheckJSONErrors(t *testing.T) {
	many := func(n int, text string) string { return strings.TrimSuffix(strings.Repeat(text+",", n), ",") }
	for _, c := range []struct {
		message proto.Message
		text    string
		want    string // error text, or empty if the request is valid
	}{
		{&operatorv1.DiscardDeadLettersRequest{}, `{"filter":{"tenant":"a"},"dry-run":true}`, "dry-run: unknown field; did you mean dry_run?"},
		{&operatorv1.DiscardDeadLettersRequest{}, `{"filter":{"tennant":"a"}}`, "filter.tennant: unknown field; did you mean tenant?"},
		{&operatorv1.DiscardDeadLettersRequest{}, `{"filter":{"reasons":["NO_QUORUM"]}}`, `filter.reasons[0]: unknown value "NO_QUORUM"`},
		{&operatorv1.DiscardDeadLettersRequest{}, `{"filter":{"kind":77}}`, `filter.kind: unknown value "77"`},
		{&operatorv1.DiscardDeadLettersRequest{}, `{"filter":{},"dryRun":true,"pageToken":""}`, ""},
		{&operatorv1.DiscardDeadLettersRequest{}, `{"filter":{"from_us":"12","kind":"JOB_KIND_STRESS"},"dry_run":true,"page_token":null}`, ""},
		{&operatorv1.DiscardDeadLettersRequest{}, `{"filter":null,"ids":{"ids":[]},"limit":1e2}`, ""},
		{&operatorv1.DiscardDeadLettersRequest{}, `{"reason":{"why":"?"}}`, "reason: must be a single value, not an object or a list"},
		{&operatorv1.DiscardDeadLettersRequest{}, `{"\u001b[2J":1}`, `"\x1b[2J": unknown field`},
		{&operatorv1.SubmitJobsRequest{}, `{"jobs":[{},{"spec":{"labels":[{"kye":"a"}]}}]}`, "jobs[1].spec.labels[0].kye: unknown field"},
		{&operatorv1.SubmitJobsRequest{}, `{"jobs":[` + many(256, "{}") + `]}`, ""},
		{&operatorv1.SubmitJobsRequest{}, `{"jobs":[` + many(257, "{}") + `]}`, "jobs: must have at most 256 entries"},
		{&operatorv1.SubmitJobsRequest{}, `{"jobs":[{"spec":{"output":{"shape":[` + many(65, "1") + `]}}}]}`, "jobs[0].spec.output.shape: must have at most 64 entries"},
		{&operatorv1.SubmitJobsRequest{}, `[]`, "request: must be an object, not a list"},
		{&operatorv1.SubmitPipelineRequest{}, `{"spec":[[[]]]}`, "spec: must be an object, not a list"},
		{&operatorv1.DiscardDeadLettersRequest{}, `{"ids":{"ids":{}}}`, "ids.ids: must be a list, not an object"},
	} {
		err := checkJSON([]byte(c.text), c.message.ProtoReflect().Descriptor())
		got := ""
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%.60s: %q, want %q", c.text, got, c.want)
		}
		if uerr := (jsonCodec{}).Unmarshal([]byte(c.text), c.message); uerr != nil {
			t.Errorf("%.60s: %v", c.text, uerr)
		}
		if refusal := extractRefusal(c.message); (refusal != nil) != (c.want != "") {
			t.Errorf("%.60s: the interceptor sees %v", c.text, refusal)
		}
	}
}

func TestCountWireErrors(t *testing.T) {
	encode := func(m proto.Message) []byte {
		data, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	shaped := func(n int) *operatorv1.SubmitJobsRequest {
		output := &eventv1.OutputSpec{Shape: make([]uint64, n)}
		return &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{{}, {Spec: &eventv1.JobSpec{Output: output}}}}
	}
	chosen := encode(&operatorv1.DiscardDeadLettersRequest{Which: &operatorv1.DiscardDeadLettersRequest_Ids{Ids: &operatorv1.DeadLetterIds{Ids: make([]string, 6000)}}})
	newer := protowire.AppendBytes(protowire.AppendTag(nil, 900, protowire.BytesType), []byte("of a newer client"))
	for name, c := range map[string]struct {
		message proto.Message
		data    []byte
		want    string
	}{
		"jobs":           {&operatorv1.SubmitJobsRequest{}, bytes.Repeat([]byte{0x0a, 0}, 256), ""},
		"a job too many": {&operatorv1.SubmitJobsRequest{}, bytes.Repeat([]byte{0x0a, 0}, 257), "jobs: must have at most 256 entries"},
		"shape":          {&operatorv1.SubmitJobsRequest{}, encode(shaped(64)), ""},
		"long shape":     {&operatorv1.SubmitJobsRequest{}, encode(shaped(65)), "jobs[1].spec.output.shape: must have at most 64 entries"},
		"ids in pieces":  {&operatorv1.DiscardDeadLettersRequest{}, append(bytes.Clone(chosen), chosen...), "ids: occurs more than once"},
		"newer field":    {&operatorv1.SubmitJobsRequest{}, newer, ""},
		"junk":           {&operatorv1.SubmitJobsRequest{}, []byte("\xff\xff"), errWire.Error()},
	} {
		err := countWire(c.data, c.message.ProtoReflect().Descriptor().FullName())
		got := ""
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// FuzzCountWire checks that a message that passes countWire and decodes respects all limits.
func FuzzCountWire(f *testing.F) {
	full, err := proto.Marshal(&operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{{Spec: &eventv1.JobSpec{
		Labels: []*eventv1.Label{{Key: "a"}}, Output: &eventv1.OutputSpec{Shape: []uint64{1, 1 << 40}},
	}}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(full)
	f.Add(bytes.Repeat([]byte{0x0a, 0}, 300))
	f.Add([]byte{0x0a, 8, 0x0a, 6, 0x2a, 4, 0x10, 1, 0x10, 2})
	f.Fuzz(func(t *testing.T, data []byte) {
		for name := range countedTypes {
			m := newMessage(name)
			if m == nil || countWire(data, name) != nil || proto.Unmarshal(data, m) != nil {
				continue
			}
			bounded(t, m.ProtoReflect())
		}
	})
}

// FuzzCheckJSON checks that a message that passes checkJSON has no unknown fields and, if it
// decodes, respects all limits.
func FuzzCheckJSON(f *testing.F) {
	f.Add(`{"jobs":[{"spec":{"labels":[{"key":"a"}],"output":{"shape":["1"],"dtype":"ELEMENT_TYPE_U8"}}}]}`)
	f.Add(`{"filter":{"reasons":[3]},"dryRun":true}`)
	f.Add(`{"jobs":[{},{},null]}`)
	f.Fuzz(func(t *testing.T, text string) {
		for name := range countedTypes {
			m := newMessage(name)
			if m == nil || checkJSON([]byte(text), m.ProtoReflect().Descriptor()) != nil {
				continue
			}
			err := protojson.Unmarshal([]byte(text), m)
			if err == nil {
				bounded(t, m.ProtoReflect())
			} else if strings.Contains(err.Error(), "unknown field") {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func newMessage(name protoreflect.FullName) proto.Message {
	for _, m := range methods {
		if d := m.ParentFile().Messages().ByName(name.Name()); d != nil && d.FullName() == name {
			return dynamicpb.NewMessage(d)
		}
	}
	return nil
}

func bounded(t *testing.T, m protoreflect.Message) {
	t.Helper()
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if !f.IsList() {
			if f.Message() != nil {
				bounded(t, v.Message())
			}
			return true
		}
		if v.List().Len() > repeatedLimits[f.FullName()] {
			t.Errorf("%s: %d elements", f.FullName(), v.List().Len())
		}
		for i := 0; f.Message() != nil && i < v.List().Len(); i++ {
			bounded(t, v.List().Get(i).Message())
		}
		return true
	})
}

func TestEmbeddedRefusalRoundTrip(t *testing.T) {
	m := &operatorv1.ListJobsRequest{Tenant: "a"}
	if err := embedRefusal(m, errWire); !errors.Is(err, errWire) || extractRefusal(m) != nil {
		t.Errorf("not a refusal: %v", err)
	}
	if err := embedRefusal(m, invalidField("a", "b")); err != nil || m.Tenant != "" {
		t.Errorf("%v, %v", err, m)
	}
	if err := extractRefusal(m); err == nil || !strings.Contains(err.Error(), "a: b") {
		t.Errorf("got %v", err)
	}
	if _, err := json.Marshal(m); err != nil {
		t.Error(err)
	}
}
