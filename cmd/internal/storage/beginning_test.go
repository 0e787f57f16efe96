package storage

import (
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
)

func TestBeginningPrecedesEveryOwnEvent(t *testing.T) {
	const foreign = "orders"
	identity := identityAddress.Stream()
	for name, c := range map[string]struct {
		streams []string
		skips   bool
	}{
		"new":                {streams: []string{foreign, identity, membersAddress.Stream(), foreign}, skips: true},
		"copied":             {streams: []string{foreign, events.MoveStream, "shard-1", foreign, identity}, skips: true},
		"alone":              {streams: []string{identity}},
		"earlier remote log": {streams: []string{foreign, membersAddress.Stream(), foreign, identity}},
		"earlier local log":  {streams: []string{"shard-1", foreign, identity}},
		"moved away":         {streams: []string{foreign, "shard-1", events.MoveStream, foreign, identity}},
	} {
		log := newLog(t)
		var firstOwn events.Position
		for _, stream := range c.streams {
			drafts := []events.Draft{eventstest.Draft("A")}
			for stream == foreign && len(drafts) < 3*sampleEvents {
				drafts = append(drafts, eventstest.Draft("A"))
			}
			at, err := log.Append(t.Context(), stream, events.Any, drafts...)
			must(t, err)
			if firstOwn == 0 && stream != foreign {
				firstOwn = at.Pos
			}
		}
		var want events.Position
		if c.skips {
			want = firstOwn - sampleEvents
		}
		if got, err := Beginning(t.Context(), log); got != want || err != nil {
			t.Errorf("%s: Beginning = %d, %v; want %d", name, got, err, want)
		}
	}
}
