package single

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// TestDroppedWorkIsExplained looks at a dropped pipeline through the CLI, the dashboard and the metrics, and repeats its
// request ID.
func TestDroppedWorkIsExplained(t *testing.T) {
	t.Parallel()
	s := site.Open(t, site.QuickPolicy(), "--keep-history", "1s", "--discard-history")
	s.StartWorkers(2)
	page := func(path string) string {
		res, err := http.Get(s.URL() + path)
		s.Must(err)
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		s.Must(err)
		return string(text)
	}
	want := func(what, got, text string) {
		t.Helper()
		if !strings.Contains(got, text) {
			t.Errorf("%s lacks %q:\n%s", what, text, got)
		}
	}
	want("the first status", s.MustRun("status").Out, "kept for at least 1 second; nothing was dropped yet")

	rng := site.Rand(t)
	first := s.NewMarkedRun(rng, "--request-id", "once")
	s.RunMarked(first)
	s.MustRun("pipeline", "delete", first.ID, "--yes")
	s.Poll("the pipeline has left the list", func() bool { return !strings.Contains(s.MustRun("pipeline", "list", "--json").Out, first.ID) })

	const dropped = "were dropped from the log, and the latest of them were discarded"
	for _, args := range [][]string{
		{"pipeline", "describe", first.ID},
		{"pipeline", "describe", first.ID[:12]},
		{"pipeline", "output", first.ID},
		{"job", "describe", first.ID},
		{"audit", "explain", first.ID},
		{"event", "read", "pipeline-" + first.ID},
	} {
		r := s.Shardy(args...)
		want(strings.Join(args, " "), r.ErrOut, dropped)
	}
	want("the pipeline's page", page("/pipelines/"+first.ID), dropped)
	want("the status", s.MustRun("status").Out, "were dropped, and the latest of them were discarded")
	want("the overview", page("/"), "were dropped, and the latest of them were discarded")
	want("the list of events", page("/events?order=oldest"), "dropped here")
	want("the log", s.MustRun("event", "read").Out, `HistoryGap  {"dropped_events":`)
	m := s.Metrics(s.Addr)
	if m["shardy_horizon_dropped_events"] == 0 || m["shardy_horizon_timestamp_seconds"] == 0 ||
		m["shardy_horizon_keep_seconds"] != 1 || m["shardy_horizon_discarded"] != 1 || m["shardy_horizon_failing"] != 0 {
		t.Errorf("the metrics are %v", m)
	}

	second := s.NewMarkedRun(rng, "--request-id", "once")
	s.RunMarked(second)
	if second.ID != first.ID {
		t.Errorf("the repeated request has the ID %s, want %s", second.ID, first.ID)
	}
	s.AwaitListed(second.ID, "pipeline", "list")
}
