package host

import (
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
)

func TestFollowerReportsThatFactsWereDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := memlog.New()
		for _, stream := range []string{"a", "kept", "b", "kept", "c"} {
			if _, err := log.Append(t.Context(), stream, events.Any, eventstest.Draft("A")); err != nil {
				t.Fatal(err)
			}
		}
		whole := func(stream string) events.Cut { return events.Cut{Stream: stream, Keep: 1, Whole: true} }
		for i, cuts := range [][]events.Cut{{whole("a"), whole("b")}, {whole("c")}} {
			if err := log.Drop(t.Context(), eventstest.DropOf(t, log, uint64(i+1), cuts...)); err != nil {
				t.Fatal(err)
			}
		}
		head, _ := log.Head(t.Context())
		for after, want := range map[events.Position]int{0: 2, head: 0} {
			missed := 0
			f := &follower{Log: log, Missed: func() { missed++ }}
			go f.Run(t.Context(), after)
			synctest.Wait()
			if missed != want {
				t.Errorf("after position %d: %d reports, want %d", after, missed, want)
			}
		}
	})
}
