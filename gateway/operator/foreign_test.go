package operator_test

import (
	"context"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Another application in the same database may use Shardy's stream prefixes and event types.
func TestForeignEventsBreakNeitherReadsNorWatches(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	root := dial(w, "root")
	const data = `{"job":42}`
	foreign := events.Draft{ID: events.ID{1}, Type: "TaskVerified", Data: []byte(data)}
	if _, err := w.Log.Append(t.Context(), "job-42", events.Absent, foreign); err != nil {
		t.Fatal(err)
	}
	ids := submit(t, root, newJob(w.Module(t), "1"))
	await(t, root, ids, verified)

	all, err := readEvents(t, root, &operatorv1.ReadEventsRequest{})
	if err != nil || !slices.ContainsFunc(all, func(e *operatorv1.Event) bool { return string(e.Data) == data }) {
		t.Errorf("the foreign event is not listed: %v", err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	s, err := root.WatchJobs(ctx, &operatorv1.WatchJobsRequest{After: new(uint64)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	defer cancel()
	for s.Receive() && len(s.Msg().Updates) == 0 {
	}
	if s.Err() != nil || s.Msg().Updates[0].Id != ids[0] {
		t.Errorf("the watch gave %v and %v, want an update of %s", s.Msg(), s.Err(), ids[0])
	}
}
