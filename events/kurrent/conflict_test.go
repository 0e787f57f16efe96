package kurrent_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/kurrent/kurrenttest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestConflictWithRevisionThatCannotBeReadYet(t *testing.T) {
	soaktest.SkipShort(t)
	for name, c := range map[string]struct {
		delay time.Duration
		own   bool // whether the unreadable events are those of an earlier attempt
		want  error
	}{
		"retry":          {delay: time.Second, own: true},
		"another writer": {delay: time.Second, want: events.ErrConflict},
		"timeout":        {delay: 30 * time.Second, own: true, want: events.ErrUnavailable},
	} {
		for _, expect := range []events.Expect{events.Absent, events.At(0)} {
			t.Run(name+"/"+expect.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cluster := kurrenttest.New(t, kurrenttest.Config{})
					l := openIn(t, cluster.NewClient(), cluster.URI(), kurrent.Options{CallTimeout: 5 * time.Second})
					if expect != events.Absent {
						mustAppend(t, l, "s", events.Absent, eventstest.Draft("Old"))
					}
					time.Sleep(c.delay)
					cluster.SetIndexDelay(c.delay)
					first := eventstest.Draft("First")
					written := mustAppend(t, cluster.Log(), "s", expect, first)
					second := first
					if !c.own {
						second = eventstest.Draft("Second")
					}

					got, err := l.Append(t.Context(), "s", expect, second)
					if !errors.Is(err, c.want) || err == nil && got != written {
						t.Fatalf("Append = %v, %v; want the error %v; the first wrote %v", got, err, c.want, written)
					}
					found, err := first.Bookmark("s", written.Rev).In(t.Context(), l.Read)
					if c.want != events.ErrUnavailable && !found {
						t.Errorf("a read after the append lacks the earlier event: %v", err)
					}
				})
			})
		}
	}
}
