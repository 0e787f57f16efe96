package longchunk

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/segment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestFirstOverrunGivesALastingWarning(t *testing.T) {
	p := Start("job", &eventv1.JobSpec{SegmentFuel: 1, FuelLimit: 100})
	for i, end := range []eventv1.SegmentEnd{segment.State, segment.Overrun, segment.State, segment.Result} {
		Apply(p, &eventv1.SegmentsRecorded{Segments: []*eventv1.Segment{{End: end}}})
		if warning := PipelineWarning(p); strings.Contains(warning, "cannot stop") != (i > 0) {
			t.Errorf("after %v, the warning is %q", end, warning)
		}
	}
}
