package projections

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
)

func TestLagIsTheAgeOfTheOldestWaitingEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memlog.New()
		d := &recorder{name: "d", block: make(chan struct{})}
		r := start(t, eventstest.Offsets{Log: l}, Options{}, d, &recorder{name: "other", filter: events.Filter{Types: []string{"B"}}})
		time.Sleep(time.Hour + time.Second) // The idle time before an event is not lag.
		appendN(t, l, "s", 10)
		time.Sleep(3 * time.Second)
		if lag := r.Status()[0].Lag; lag != 3*time.Second {
			t.Errorf("the lag is %s after 3s", lag)
		}
		close(d.block)
		if _, err := l.Append(t.Context(), "$stats", events.Any, eventstest.Draft("$statsCollected")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		for _, s := range r.Status() {
			if s.Lag != 0 || s.Position != s.Head || s.Restarts != 0 {
				t.Errorf("idle after a system event: %+v", s)
			}
		}
	})
}

func TestLagGrowsWhileTheLogCannotBeRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &stallingLog{Log: memlog.New()}
		r := start(t, l, Options{Watch: time.Second}, &recorder{name: "d"})
		appendN(t, l.Log, "s", 10)
		time.Sleep(time.Minute)
		if lag := r.Status()[0].Lag; lag < 59*time.Second || lag > time.Minute {
			t.Errorf("the lag is %s after a minute", lag)
		}
	})
}
