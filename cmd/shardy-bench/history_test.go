package main

import (
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestHistoryPaysAndDropsItsJobs(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	f := runBench(t, []string{"-mode", "history", "-jobs", "300", "-mesh", "1", "-retention", "1s", "-keep-history", "1s", "-session", "4s"})
	// The ledger may keep a single job from being dropped. There is one for each of the 30 pipelines.
	if left, ok := f["left_jobs"].(float64); f["jobs"] != 300.0 || f["paid"] != 300.0 || !ok || left > 30 {
		t.Errorf("%v jobs, %v paid, %v left; want 300, 300 and at most 30", f["jobs"], f["paid"], f["left_jobs"])
	}
	for _, tenth := range []string{"first", "last"} {
		figures, _ := f[tenth].(map[string]any)
		for _, name := range []string{"jobs_per_s", "rss_mib", "start_s"} {
			if v, _ := figures[name].(float64); v <= 0 {
				t.Errorf("%s.%s = %v, want a positive value", tenth, name, figures[name])
			}
		}
	}
}
