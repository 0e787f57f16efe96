package projections

import (
	"testing"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestCachedFactIsUsedOnlyForItsOwnRecord uses empty records, so attempt 7 can only come from the
// cached fact.
func TestCachedFactIsUsedOnlyForItsOwnRecord(t *testing.T) {
	r := &Runner{feed: new(feed)}
	r.Written(3, &eventv1.TaskAcked{Attempt: 7})
	r.Written(3, &eventv1.TaskAcked{Attempt: 8}) // a retried append
	for _, c := range []struct {
		pos  events.Position
		want uint32
	}{
		{3 + events.Position(len(r.feed.facts.slots)), 0},
		{3, 7},
		{3, 0}, // The first use has removed the fact from the cache.
	} {
		fact := r.feed.facts.factOf(&events.Record{Draft: events.Draft{Type: "TaskAcked"}, Pos: c.pos})
		if got := fact.(*eventv1.TaskAcked).Attempt; got != c.want {
			t.Errorf("%+v: attempt %d", c, got)
		}
	}
}
