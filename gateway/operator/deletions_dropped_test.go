package operator_test

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/audit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// dropDeleted drops all deleted work and all deletions, except for the unpaid jobs.
func dropDeleted(t *testing.T, w *operatortest.World, unpaid map[string]bool) {
	t.Helper()
	policy := horizon.Policy{
		Limit:        horizon.Limit{Before: time.Now().Add(time.Hour), Position: math.MaxUint64, Leaves: math.MaxUint64},
		AwaitErasure: w.Deleter.Holdings().AwaitErasure,
		Unpaid: func(_ context.Context, jobs []string) (waits []bool, _ error) {
			for _, id := range jobs {
				waits = append(waits, unpaid[id])
			}
			return waits, nil
		},
	}
	h := horizon.New(w.Log, slog.New(slog.DiscardHandler))
	for range 3 { // Pipelines follow their jobs.
		if _, err := h.Step(t.Context(), policy); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDeletionsAreListedAndRepeatedAfterDrop(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	module, alice := w.Module(t), dial(w, "alice")
	ids := submit(t, alice, newJob(module, "first"), newJob(module, "second"))
	await(t, alice, ids, verified)
	first := deleteNow(t, w, "alice", ofJob(ids[0]))
	dropDeleted(t, w, map[string]bool{ids[0]: true})
	second := deleteNow(t, w, "alice", ofJob(ids[1]))
	list, err := deletions(w, "eye").ListDeletions(t.Context(), &operatorv1.ListDeletionsRequest{})
	if len(list.GetDeletions()) != 1 || list.Deletions[0].Id != second.Id || second.Request.Number != 2 || list.NextPageToken != "" {
		t.Errorf("the list is %v: %v", list, err)
	}
	again, err := deletions(w, "alice").DeleteContent(t.Context(), ofJob(ids[0]))
	if d := again.GetDeletion(); d.GetId() != first.Id || d.State != operatorv1.DeletionState_DELETION_STATE_FINISHED {
		t.Errorf("the repeated request gets %v: %v", again, err)
	}
	wantStored(t, w, map[string]bool{"first": false, "second": false})
}

// lostContent is a store that has lost one blob.
type lostContent struct {
	projections.BlobReader
	data string
}

func (l lostContent) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	if sum == sha256.Sum256([]byte(l.data)) {
		return nil, events.ErrNotFound
	}
	return l.BlobReader.Get(ctx, sum, math.MaxInt32)
}

func TestReusedOutputIsAuditedAfterItsDeletionWasDropped(t *testing.T) {
	w := startReturning(t, "output")
	alice := dial(w, "alice")
	var ids []string
	for range 2 {
		ids = append(ids, submitEchoPipeline(t, w, "chunk"))
		awaitPipelineEnd(t, alice, ids[len(ids)-1])
	}
	wantLost := func(data string, want int) {
		t.Helper()
		r, err := audit.Replay(t.Context(), w.Log, audit.Options{Blobs: lostContent{BlobReader: w.Blobs, data: data}})
		// The scripted workers have no keys.
		r.Found = slices.DeleteFunc(r.Found, func(d audit.Divergence) bool { return d.Kind == audit.Attestation })
		if err != nil || len(r.Found) != want || r.Horizon == nil {
			t.Errorf("without %q, the audit finds %v, and the horizon %v: %v", data, r.Found, r.Horizon, err)
		}
	}
	deleteNow(t, w, "alice", ofPipeline(ids[0]))
	dropDeleted(t, w, nil)
	wantLost("nothing", 0)
	wantLost("output", 1)
	deleteNow(t, w, "alice", ofPipeline(ids[1]))
	dropDeleted(t, w, nil)
	wantLost("output", 0)
}
