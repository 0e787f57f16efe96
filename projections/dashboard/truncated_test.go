package dashboard

import (
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
)

func TestPagesOfATruncatedStreamDoNotOverlap(t *testing.T) {
	const stream, first = "worker-1", 500
	log := memlog.New()
	defer log.Close()
	err := log.Drop(t.Context(), events.Drop{Number: 1, Base: [][]byte{{}}, Cuts: []events.Cut{{Stream: stream, Keep: first}}})
	for i := 0; i < eventsPageSize+2 && err == nil; i++ {
		_, err = log.Append(t.Context(), stream, events.Any, eventstest.Draft("A"))
	}
	if err != nil {
		t.Fatal(err)
	}
	page, err := logReader{log}.streamPage(t.Context(), stream, first+2, false)
	if err != nil || len(page) != 2 || page[0].Rev != first+1 {
		t.Errorf("the last page has %d records, want the first two: %v", len(page), err)
	}
}
