package readmodel

import (
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestCorrectedVerdictIsListedAsContradicted corrects a verdict in a later batch than the one that
// stored it, so that the job's state does not change.
func TestCorrectedVerdictIsListedAsContradicted(t *testing.T) {
	t.Parallel()
	for name, options := range map[string]Options{"own rows": noPacking, "packed": {Logger: quiet.Logger, packFrom: 1}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(func(int) int { return 0 })
			w.write("job-a", &eventv1.JobSubmitted{Spec: w.spec(), Policy: rules(2), AtUs: w.at})
			w.write("job-a", &eventv1.TaskVerified{Agreeing: []uint32{0, 1}, AtUs: w.at})
			w.write("job-a", &eventv1.TaskVerified{Contradicted: []uint32{0, 1}, Corrects: true, AtUs: w.at + 1e6})
			n := len(w.records)
			w.records[n-2].Rev, w.records[n-1].Rev = 1, 2

			m := openFor(t, w.records, "", options)
			apply(t, m, w.records[:n-1])
			apply(t, m, w.records[n-1:])

			rows, _, err := m.Verdicts(t.Context(), VerdictQuery{OnlyContradicted: true})
			must(t, err)
			if len(rows) != 1 || rows[0].Decided.UnixMicro() != w.at+1e6 {
				t.Errorf("verdicts with a contradiction: %+v, want the corrected one", rows)
			}
		})
	}
}
