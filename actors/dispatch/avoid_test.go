package dispatch_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestCaughtWorkerGetsOnlyWhatNoOtherCanTake(t *testing.T) {
	s := newStage(t, "")
	s.edit = func(x *actors.Seek) { x.Spec.Pipeline = "p" }
	s.submit(2)
	s.Avoid("p", []*eventv1.Party{{Worker: []byte("a")}})
	s.connect("a", 1000)
	s.connect("b", 1000)
	s.submit(2)
	if len(s.held["a"]) != 0 || len(s.held["b"]) != 2 {
		t.Errorf("the workers hold %v", s.held)
	}
	s.edit = func(x *actors.Seek) {
		x.Spec.Pipeline = "p"
		x.Used = []actors.Holder{holder(1, "b")}
	}
	s.submit(1)
	if len(s.held["a"]) != 1 {
		t.Errorf("for a second replica, the workers hold %v", s.held)
	}
}
