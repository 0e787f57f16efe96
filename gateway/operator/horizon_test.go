package operator_test

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const backupName = "file:///backups"

// dropHistory drops everything that may be dropped, however recent it is.
func dropHistory(t *testing.T, w *operatortest.World) {
	t.Helper()
	limit := horizon.Limit{Before: time.Now().Add(time.Hour), Position: math.MaxUint64, Leaves: math.MaxUint64}
	for again := true; again; {
		again = false
		// A new Horizon examines all candidates at once. Its second step drops the pipelines that the first has found.
		h := horizon.New(w.Log, slog.New(slog.DiscardHandler))
		for range 2 {
			moved, err := h.Step(t.Context(), horizon.Policy{Limit: limit, Backup: backupName})
			if err != nil {
				t.Fatal(err)
			}
			again = again || moved != nil
		}
	}
}

func TestDroppedJobIsExplainedAndRunsAgain(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	alice := dial(w, "alice")
	request := func(payload string) *operatorv1.NewJob {
		j := newJob(w.Module(t), payload)
		j.Spec.RequestId = "once"
		return j
	}
	upload := func() {
		if _, err := alice.PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: []byte("upload")}); err != nil {
			t.Fatal(err)
		}
	}
	upload()
	ids := submit(t, alice, request("first"))
	await(t, alice, ids, verified)
	deleteNow(t, w, "alice", ofTenant("alice"))
	if _, err := alice.GetJob(t.Context(), &operatorv1.GetJobRequest{Id: strings.Repeat("0", 26)}); err == nil ||
		strings.Contains(err.Error(), "dropped") {
		t.Errorf("a missing job before the first drop: %v", err)
	}
	dropHistory(t, w)

	for token, seesBackup := range map[string]bool{"root": true, "ops": true, "eye": false, "alice": false} {
		c := dial(w, token)
		errs := map[string]error{}
		_, errs["GetJob"] = c.GetJob(t.Context(), &operatorv1.GetJobRequest{Id: ids[0]})
		_, errs["GetPipeline"] = c.GetPipeline(t.Context(), &operatorv1.GetPipelineRequest{Id: ids[0]})
		_, errs["ReadEvents"] = readEvents(t, c, &operatorv1.ReadEventsRequest{Stream: "job-" + ids[0]})
		if seesBackup {
			_, errs["CancelJob"] = c.CancelJob(t.Context(), &operatorv1.CancelJobRequest{Id: ids[0], Reason: "a test"})
			_, errs["GetWorker"] = c.GetWorker(t.Context(), &operatorv1.GetWorkerRequest{Key: operatortest.Key(9)})
		}
		for name, err := range errs {
			wantCode(t, name, err, connect.CodeNotFound, "NOT_FOUND")
			if err != nil && (!strings.Contains(err.Error(), "were dropped from the log") || strings.Contains(err.Error(), backupName) != seesBackup) {
				t.Errorf("%s for %s: %v", name, token, err)
			}
		}
	}

	all, err := readEvents(t, dial(w, "eye"), &operatorv1.ReadEventsRequest{})
	isGap := func(e *operatorv1.Event) bool {
		return e.Type == events.GapType && strings.Contains(e.DataJson, "dropped_events")
	}
	if err != nil || !slices.ContainsFunc(all, isGap) {
		t.Errorf("the log shows no gap: %v, %v", all, err)
	}

	upload() // The entity of this content is still in memory.
	if again := submit(t, alice, request("second")); again[0] != ids[0] {
		t.Fatalf("the repeated request has the ID %s, want %s", again[0], ids[0])
	}
	await(t, alice, ids, verified)
	if got, err := result(t, alice, ids[0]); got != "second" {
		t.Errorf("the new job has the result %q: %v", got, err)
	}

	for after, wantUpdate := range map[uint64]bool{0: true, 1: false} {
		watch, err := alice.WatchJobs(t.Context(), &operatorv1.WatchJobsRequest{After: &after})
		if err != nil {
			t.Fatal(err)
		}
		updated := false
		for !updated && watch.Receive() {
			updated = len(watch.Msg().Updates) > 0
		}
		if updated != wantUpdate {
			t.Errorf("a watch after %d got an update: %t, %v", after, updated, watch.Err())
		}
		if !wantUpdate {
			wantCode(t, "a watch that has missed events", watch.Err(), connect.CodeFailedPrecondition, "HISTORY_DROPPED")
		}
		watch.Close()
	}
}

func TestFollowerCannotSeeResultsOfAJobThatBeginsAgain(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	alice := dial(w, "alice")
	run := func(payload string) []string {
		j := newJob(w.Module(t), payload)
		j.Spec.RequestId = "once"
		return submit(t, alice, j)
	}
	ids := run("first")
	await(t, alice, ids, verified)
	follower, err := dial(w, "ops").ReadEvents(t.Context(), &operatorv1.ReadEventsRequest{Follow: true, Types: []string{"ReplicaReturned"}})
	if err != nil {
		t.Fatal(err)
	}
	defer follower.Close()
	var seen []*operatorv1.Event
	receive := func(n int) *eventv1.ReplicaReturned {
		for len(seen) < n && follower.Receive() {
			seen = append(seen, follower.Msg().Events...)
		}
		f := new(eventv1.ReplicaReturned)
		if len(seen) != n || proto.Unmarshal(seen[n-1].Data, f) != nil {
			t.Fatalf("got %v, want %d events: %v", seen, n, follower.Err())
		}
		return f
	}
	if f := receive(2); f.Output == nil {
		t.Errorf("the result of a verified job is hidden: %v", f)
	}
	deleteNow(t, w, "alice", ofJob(ids[0]))
	dropHistory(t, w)
	w.Do(func(w *operatortest.World, task actors.Task) {
		if task.Slot == 0 {
			operatortest.Echo(w, task)
		}
	})
	run("second")
	if f := receive(3); f.Output != nil {
		t.Errorf("the result of an open job is shown: %v", f)
	}
}

func TestPipelineThatBeginsAgainHasNoEarlierFailures(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	failures := func(p *streamedPipeline) int {
		res, err := p.outcomes("alice").ListFailedChunks(t.Context(), &operatorv1.ListFailedChunksRequest{Id: p.id})
		if err != nil {
			t.Fatal(err)
		}
		return len(res.Chunks)
	}
	w.Do(operatortest.Trap)
	first := submitTexts(t, w, &eventv1.PipelineSpec{RequestId: "once"}, "a")
	first.awaitState(operatorv1.PipelineState_PIPELINE_STATE_FAILED, 1)
	if n := failures(first); n != 1 {
		t.Fatalf("%d chunks have failed, want 1", n)
	}
	deleteNow(t, w, "alice", ofPipeline(first.id))
	dropHistory(t, w)

	w.Do(operatortest.Echo)
	second := submitTexts(t, w, &eventv1.PipelineSpec{RequestId: "once"}, "b c")
	second.awaitState(completedPipeline, 2)
	second.wantOutput("", "bc")
	if n := failures(second); n != 0 || second.id != first.id {
		t.Errorf("%d chunks have failed in %s, which repeats %s", n, second.id, first.id)
	}
}

func TestPipelineStaysWhileAJobCanSendItCorrections(t *testing.T) {
	w := startReturning(t, "output")
	source := submitTexts(t, w, &eventv1.PipelineSpec{}, "a")
	source.awaitState(completedPipeline, 1)
	reuser := submitTexts(t, w, &eventv1.PipelineSpec{}, "a")
	reuser.awaitState(completedPipeline, 1)
	for _, deleted := range []*streamedPipeline{reuser, source} {
		deleteNow(t, w, "alice", ofPipeline(deleted.id))
		dropHistory(t, w)
		stays, err := logread.Optional(w.Log, actors.PipelineAddress(reuser.id).Stream()).Exists(t.Context())
		if want := deleted == reuser; stays != want || err != nil {
			t.Errorf("the reusing pipeline exists: %t, want %t: %v", stays, want, err)
		}
	}
}

func TestTruncatedWorkerKeepsItsStanding(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	key, ops := operatortest.Key(9), dial(w, "ops")
	w.Register(t, key)
	if _, err := ops.DrainWorker(t.Context(), &operatorv1.DrainWorkerRequest{Key: key, Reason: "a test"}); err != nil {
		t.Fatal(err)
	}
	const results = worker.SnapshotInterval + 10
	for range results {
		count := &eventv1.Command_RecordWork{RecordWork: &eventv1.RecordWork{Delta: &eventv1.Tally{Agreed: 1}}}
		if _, err := w.Host.Do(t.Context(), actors.WorkerAddress(key), &eventv1.Command{Kind: count}); err != nil {
			t.Fatal(err)
		}
	}
	dropHistory(t, w)
	if first, _, err := logread.Required(w.Log, actors.WorkerAddress(key).Stream()).First(t.Context()); first.Rev == 0 {
		t.Fatalf("the stream is not truncated: %v", err)
	}
	res, err := ops.GetWorker(t.Context(), &operatorv1.GetWorkerRequest{Key: key})
	if got := res.GetWorker(); got.GetState() != "draining" || got.GetRecord().GetAgreed() != results || got.GetGroup() != "g" {
		t.Errorf("the worker is %v: %v", got, err)
	}
}

func TestOnlyStaffSeeWhereHistoryIs(t *testing.T) {
	all := &operatorv1.History{BeforeUs: 1, KeepMs: 2, DroppedEvents: 3, Backup: backupName, Discarded: true, Error: "a cause"}
	w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) {
		d.Status = func(context.Context) (*operatorv1.GetStatusResponse, error) {
			return &operatorv1.GetStatusResponse{History: proto.CloneOf(all)}, nil
		}
	})
	for token, want := range map[string]*operatorv1.History{
		"ops": all, "eye": {BeforeUs: 1, KeepMs: 2, DroppedEvents: 3}, "alice": {BeforeUs: 1, KeepMs: 2},
	} {
		got, err := dial(w, token).GetStatus(t.Context(), &operatorv1.GetStatusRequest{})
		if !proto.Equal(got.GetHistory(), want) {
			t.Errorf("%s sees %v, want %v: %v", token, got.GetHistory(), want, err)
		}
	}
}
