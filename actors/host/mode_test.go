package host

import (
	"context"
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
)

func TestConfigSelectsMode(t *testing.T) {
	t.Parallel()
	plain := memlog.New()
	ahead := eventstest.WithAhead(plain, 0)
	for want, cfg := range map[mode]Config{
		modeAppendAhead:   {Log: ahead},
		modeSynchronous:   {Log: plain},
		modeFenced:        {Log: ahead, Fence: plain},
		modeCluster:       {Log: ahead, Cluster: new(Cluster)},
		modePipelined:     {Log: plain, Cluster: new(Cluster), Fence: new(logLink)},
		modeFencedCluster: {Log: ahead, Cluster: new(Cluster), Fence: plain},
	} {
		if got := cfg.mode(); got != want {
			t.Errorf("mode %d, want %d", got, want)
		}
	}
}

// A remote log may still hold the drafts of an append that has failed, while the entity encodes its next decision into
// the same buffer.
func TestSynchronousLogOwnsItsDrafts(t *testing.T) {
	t.Parallel()
	var kept []events.Draft
	log := synchronousLog(func(_ context.Context, _ string, _ events.Expect, drafts ...events.Draft) (events.Appended, error) {
		kept = drafts
		return events.Appended{}, events.ErrUnavailable
	})
	drafts := []events.Draft{{Type: "A", Data: []byte("data"), Meta: []byte("meta")}}
	_, err := log.AppendAhead(t.Context(), "s", events.Absent, func(error) { t.Error("a failed append was reported as synced") }, drafts...)
	if !errors.Is(err, events.ErrUnavailable) {
		t.Errorf("AppendAhead returned %v, want ErrUnavailable", err)
	}
	clear(drafts[0].Data)
	clear(drafts[0].Meta)
	clear(drafts)
	if d := kept[0]; d.Type != "A" || string(d.Data) != "data" || string(d.Meta) != "meta" {
		t.Errorf("the log's draft changed to %+v", d)
	}
}
