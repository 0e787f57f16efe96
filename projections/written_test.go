package projections

import (
	"testing"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestAWrittenFactStandsForItsOwnRecordOnly: the records here say nothing, the written fact names attempt 7.
func TestAWrittenFactStandsForItsOwnRecordOnly(t *testing.T) {
	r := &Runner{feed: new(feed)}
	r.Written(events.ID{1}, "s", 3, &eventv1.TaskAcked{Attempt: 7})
	for _, c := range []struct {
		id     events.ID
		stream string
		rev    uint64
		want   uint32
	}{
		{events.ID{1, 15: 1}, "s", 3, 0},
		{events.ID{1}, "t", 3, 0},
		{events.ID{1}, "s", 3 + uint64(len(r.feed.written.slots)), 0},
		{events.ID{1}, "s", 3, 7},
		{events.ID{1}, "s", 3, 0}, // it is not kept any longer
	} {
		fact := r.feed.written.factOf(&events.Record{Draft: events.Draft{ID: c.id, Type: "TaskAcked"}, Stream: c.stream, Rev: c.rev})
		if got := fact.(*eventv1.TaskAcked).Attempt; got != c.want {
			t.Errorf("%+v: attempt %d", c, got)
		}
	}
}
