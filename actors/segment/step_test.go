package segment_test

import (
	"bytes"
	"testing"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Whatever workers agree on, the next input is the accepted state, and the chunk has advanced by a whole segment.
func FuzzAcceptedStateIsTheNextInput(f *testing.F) {
	chunk := []byte("chunk")
	start := segment.Chain{Spec: &eventv1.JobSpec{Input: segment.RefOf(chunk), SegmentFuel: story.SegmentLength, FuelLimit: 1e15}}
	body, next, fuel := story.AdvanceSegment(start.Input(chunk), 1e14)
	f.Add(next.After(body), fuel)
	f.Add(next.After(body)[1:], fuel)
	f.Add([]byte(framing.TrailerMagic), fuel)
	f.Fuzz(func(t *testing.T, output []byte, fuel uint64) {
		scanned, err := start.Scan(bytes.NewReader(output), uint64(len(output)), job.ScanMisfit)
		if err != nil {
			t.Fatal(err)
		}
		s := start.Read(segment.Run{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: fuel, Output: scanned})
		_, after := start.Record([]*eventv1.Segment{s}, nil)
		if s.End == segment.State && (!bytes.Equal(after.Input(output), output) || s.Used < story.SegmentLength) {
			t.Errorf("accepted %v", s)
		}
	})
}

func TestSegmentsLengthenWithTheState(t *testing.T) {
	const transferSeconds, fuelPerSecond = 9, 1e10
	chunk := make([]byte, 4<<20)
	c := segment.Chain{Spec: &eventv1.JobSpec{Input: segment.RefOf(chunk), SegmentFuel: fuelPerSecond}}
	if _, next, _ := framing.CutTrailer(c.Input(chunk)); next.Length() < 10*transferSeconds*fuelPerSecond {
		t.Errorf("a segment with 4 MiB has the length %d", next.Length())
	}
}
