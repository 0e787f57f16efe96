package esdbserver

import (
	"testing"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
)

func TestOfficialClientOnALogWithGaps(t *testing.T) {
	c, log := newClient(t)
	ctx := testContext(t)
	put(t, c, "job-1", esdb.NoStream{}, event("Old", `{}`))
	put(t, c, "orders", esdb.NoStream{}, event("Placed", `{}`))
	put(t, c, "worker-1", esdb.NoStream{}, event("Old", `{}`), event("Kept", `{}`))
	d := eventstest.DropOf(t, log, 1, events.Cut{Stream: "job-1", Keep: 1, Whole: true}, events.Cut{Stream: "worker-1", Keep: 1})
	if err := log.(events.Dropper).Drop(ctx, d); err != nil {
		t.Fatal(err)
	}
	const all = "HistoryGap1 Placed0 HistoryGap1 Kept1 Dropped0"
	sub, err := c.SubscribeToAll(ctx, esdb.SubscribeToAllOptions{From: esdb.Start{}})
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	if got := appeared(t, sub, 5); got != all {
		t.Errorf("a subscription has %q", got)
	}
	for stream, want := range map[string]string{"orders": "Placed0", "worker-1": "Kept1", events.BaseStream: "HistoryBase0"} {
		if got := readWhole(t, c, stream); got != want {
			t.Errorf("%s has %q, want %q", stream, got, want)
		}
	}
	back := esdb.ReadStreamOptions{From: esdb.End{}, Direction: esdb.Backwards}
	if got, err := streamOf(ctx, c, "worker-1", back, 9); got != "Kept1" || err != nil {
		t.Errorf("a backward read has %q, %v", got, err)
	}
	for _, stream := range []string{events.BaseStream, events.GapStream} {
		_, appendErr := c.AppendToStream(ctx, stream, esdb.AppendToStreamOptions{}, event(events.GapType, `{}`))
		_, metadataErr := c.SetStreamMetadata(ctx, stream, esdb.AppendToStreamOptions{}, esdb.StreamMetadata{})
		_, deleteErr := c.DeleteStream(ctx, stream, esdb.DeleteStreamOptions{})
		_, tombstoneErr := c.TombstoneStream(ctx, stream, esdb.TombstoneStreamOptions{})
		for i, err := range []error{appendErr, metadataErr, deleteErr, tombstoneErr} {
			if code(err) != esdb.ErrorCodeAccessDenied {
				t.Errorf("write %d to %s: %v", i, stream, err)
			}
		}
	}
}
