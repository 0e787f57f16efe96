package operator

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestOutputCursorKeepsFewOutputsBehindALateChunk(t *testing.T) {
	soaktest.SkipShort(t)
	const chunks, perFact = 3*maxEarlyOutputs + 500, 1000
	log := memlog.New()
	defer log.Close()
	view := newPipelineView("p")
	cursor := newOutputCursor(&entityReader{log: log}, view)
	record := func(f events.Fact) {
		drafts, err := events.Encode(events.Origin{ID: events.CommandID{1, byte(view.next), byte(view.next >> 8)}}, []events.Fact{f})
		if err == nil {
			_, err = log.Append(t.Context(), actors.PipelineAddress("p").Stream(), events.Any, drafts...)
		}
		if err != nil {
			t.Fatal(err)
		}
		view.apply(f, 0)
		view.next++
	}
	verified := func(chunk uint32) *eventv1.SettledJob {
		return &eventv1.SettledJob{Chunk: chunk, Verified: true, Output: &eventv1.BlobRef{Size: uint64(chunk)}}
	}
	yielded := uint32(0)
	expectUpTo := func(end uint32) {
		t.Helper()
		for ; ; yielded++ {
			chunk, output, err := cursor.next(t.Context(), false)
			if len(cursor.early) > maxEarlyOutputs {
				t.Fatalf("the cursor keeps %d outputs", len(cursor.early))
			}
			if err == nil && output == nil && yielded == end {
				return
			}
			if err != nil || output == nil || chunk != yielded || output.Size != uint64(chunk) {
				t.Fatalf("got chunk %d with %v, %v; want chunk %d of %d", chunk, output, err, yielded, end)
			}
		}
	}

	record(&eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{}}, Chunks: chunks}})
	const late = 2*maxEarlyOutputs + 7
	for first := uint32(0); first < chunks; first += perFact {
		settled := new(eventv1.JobsSettled)
		for chunk := first; chunk < min(first+perFact, chunks); chunk++ {
			if chunk != 0 && chunk != late {
				settled.Jobs = append(settled.Jobs, verified(chunk))
			}
		}
		record(settled)
	}
	expectUpTo(0)
	record(&eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{verified(0)}})
	expectUpTo(late)
	record(&eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{verified(late)}})
	expectUpTo(chunks)
}
