package esdbserver

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// TestFilteredReads scans a long log in several calls, as a reader that may not see one of the
// streams.
func TestFilteredReads(t *testing.T) {
	soaktest.SkipShort(t)
	log := memlog.New()
	_, addr := serve(t, log, Config{Users: []User{{Name: "x", Hash: mustHash(t, "x"), Role: RoleCluster}}, Anonymous: RoleReader})
	ctx, c := testContext(t), raw(t, addr)
	hidden := eventstest.Draft(typeMetadata)
	hidden.JSON, hidden.Data = true, []byte(`{"$acl":{"$r":"x"}}`)
	var want strings.Builder
	for i, stream := range []string{"$$job-2", "job-1", "noise", "job-2", "noise", "job-3"} {
		n := 1
		if stream == "noise" {
			n = maxScannedEvents
		}
		evs := make([]events.Draft, n)
		for j := range evs {
			evs[j] = eventstest.Draft("Done")
		}
		if i == 0 {
			evs[0] = hidden
		}
		got, err := log.Append(ctx, stream, events.Any, evs...)
		if err != nil {
			t.Fatal(err)
		}
		if stream == "job-1" || stream == "job-3" {
			fmt.Fprintf(&want, "%s@%d ", stream, got.Pos)
		}
	}
	head, err := log.Head(ctx)
	if err != nil {
		t.Fatal(err)
	}
	got, calls := "", 0
	for at := uint64(0); at < uint64(head); calls++ {
		ss := call(t, ctx, c, "/"+linkService+"/ReadFiltered", &esdbv1.FilteredReadRequest{After: at, Streams: []string{"job-"}, Types: []string{"Do"}})
		if err := ss.CloseSend(); err != nil {
			t.Fatal(err)
		}
		before := at
		for {
			var r esdbv1.ReadResponse
			if err := ss.RecvMsg(&r); err == io.EOF {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			if e := r.GetEvent().GetEvent(); e != nil {
				got += fmt.Sprintf("%s@%d ", e.GetStreamIdentifier().GetStreamName(), e.GetCommitPosition())
			}
			at = max(at, r.GetCheckpoint().GetCommitPosition())
		}
		if at == before {
			t.Fatalf("the scan makes no progress at %d", at)
		}
	}
	if got != want.String() || calls < 2 {
		t.Errorf("%d calls found %q, want %q", calls, got, want.String())
	}
}
