package audit

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// streamOnly has one blob, and refuses to return it whole.
type streamOnly []byte

func (streamOnly) Get(context.Context, [32]byte) ([]byte, error) { return nil, errors.New("too large") }

func (s streamOnly) Open(context.Context, [32]byte) (io.ReadCloser, int64, error) {
	return io.NopCloser(bytes.NewReader(s)), int64(len(s)), nil
}

func TestSegmentsAreReadAsStreams(t *testing.T) {
	content := []byte("a chunk and its result")
	x := &evidenceVerifier{blobs: streamOnly(content)}
	c := segment.Chain{Spec: &eventv1.JobSpec{Input: segment.RefOf(content), SegmentFuel: 1000}}
	if input, err := x.nextInput(t.Context(), c); !proto.Equal(input, segment.RefOf(c.Input(content))) {
		t.Errorf("the input is %v: %v", input, err)
	}
	end := c.Trailer()
	end.Kind = framing.Result
	end.Used = 7
	output, known, err := x.segmentOutput(t.Context(), c, &eventv1.Segment{End: segment.Result, Used: 7, Result: segment.RefOf(content)})
	if !known || !proto.Equal(output.Ref, segment.RefOf(end.After(content))) {
		t.Errorf("the output is %v: %v", output.Ref, err)
	}
}

func TestOnlyRelocatableStatesComeFromLessMemory(t *testing.T) {
	spec := &eventv1.JobSpec{Module: []byte("large"), SmallerModules: [][]byte{[]byte("small")}}
	for _, c := range []struct {
		module  string
		segment *eventv1.Segment
		want    bool
	}{
		{"large", &eventv1.Segment{End: segment.State}, true},
		{"small", &eventv1.Segment{End: segment.State, Relocatable: true}, false},
		{"small", &eventv1.Segment{End: segment.State, LessMemory: true, Relocatable: true}, true},
		{"small", &eventv1.Segment{End: segment.State, LessMemory: true}, false},
		{"small", &eventv1.Segment{End: segment.Result, LessMemory: true, Relocatable: true}, false},
		{"other", &eventv1.Segment{End: segment.State, LessMemory: true, Relocatable: true}, false},
	} {
		if got := suitsModule(c.segment, []byte(c.module), spec); got != c.want {
			t.Errorf("%v of the module %q: got %t, want %t", c.segment, c.module, got, c.want)
		}
	}
}
