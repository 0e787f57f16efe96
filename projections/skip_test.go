package projections

import (
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

type skipper struct{ recorder }

func (s *skipper) SkipTo(horizon events.Position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.at = horizon
}

func TestSkipperContinuesAtTheHorizon(t *testing.T) {
	l := memlog.New()
	defer l.Close()
	_, reached := appendN(t, l, "job-kept", 1)
	_, horizon := appendN(t, l, "job-dropped", 2)
	want, last := appendN(t, l, "job-new", 2)
	base, err := logread.EncodeBase(&eventv1.HistoryBase{Number: 1, Position: uint64(horizon)}, nil)
	if err == nil {
		err = l.Drop(t.Context(), events.Drop{
			Number: 1, Base: base,
			Cuts: []events.Cut{{Stream: "job-dropped", Keep: 2, Whole: true}},
			Gaps: []events.Gap{{After: reached, Last: horizon}},
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	p := &skipper{recorder{name: "counter", at: reached}}
	waitFor(t, start(t, l, Options{}, p), p.name, last)
	if got := p.entries(); !slices.Equal(got, want) {
		t.Errorf("applied %v, want %v", got, want)
	}
}
