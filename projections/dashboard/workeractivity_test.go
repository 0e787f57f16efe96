package dashboard

import (
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestRemainingTime(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_790_000_000, 0)
	for _, c := range []struct {
		want string
		row  readmodel.PipelineRow
	}{
		{"about 3 min left", readmodel.PipelineRow{Chunks: 40, Settled: 10, Stages: 1, StageStarted: now.Add(-time.Minute)}},
		{"about 10 s left in this stage", readmodel.PipelineRow{Chunks: 20, Settled: 10, Stages: 2, StageStarted: now.Add(-10 * time.Second)}},
		{"no estimate until a chunk is done", readmodel.PipelineRow{Chunks: 20, Stages: 1, StageStarted: now.Add(-time.Minute)}},
		{"no estimate until a chunk is done", readmodel.PipelineRow{Stages: 1}},
		{"", readmodel.PipelineRow{State: operatorv1.PipelineState_PIPELINE_STATE_COMPLETED, Chunks: 4, Settled: 4, Stages: 1}},
	} {
		if c.row.State == 0 {
			c.row.State = operatorv1.PipelineState_PIPELINE_STATE_RUNNING
		}
		if got := timeRemaining(&c.row, now); got != c.want {
			t.Errorf("%+v: %q, want %q", c.row, got, c.want)
		}
	}
}

func TestWorkerActivityChart(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_790_000_000, 0).Truncate(time.Minute).Add(30 * time.Second)
	ok := readmodel.Attempt{Outcome: readmodel.OutcomeReturned, Status: eventv1.ResultStatus_RESULT_STATUS_OK}
	at := func(a readmodel.Attempt, ago time.Duration) readmodel.Attempt { a.Ended = now.Add(-ago); return a }
	trap, late, wrong := ok, ok, ok
	trap.Status, late.Outcome, wrong.Contradicted = eventv1.ResultStatus_RESULT_STATUS_TRAP, readmodel.OutcomeAckTimeout, true
	p := newActivityChart([]readmodel.Attempt{
		{Outcome: readmodel.OutcomeRunning}, at(ok, time.Second), at(ok, 2*time.Second), at(trap, 3*time.Second), at(wrong, 4*time.Second), at(late, time.Minute), at(ok, 2*time.Hour),
	}, now)
	if p.Summary != "5 in the last 30 minutes, at most 4 per minute." || len(p.Bars) != 3 {
		t.Fatalf("%+v", p)
	}
	for i, want := range []activityBar{{Tone: toneMismatch, Height: 20, Y: 60}, {Tone: toneVerified, Height: 40, Y: 40}, {Tone: toneDead, Height: 40, Y: 0}} {
		if b := p.Bars[i]; b.Tone != want.Tone || b.Height != want.Height || b.Y != want.Y || !strings.Contains(b.Title, "UTC: ") {
			t.Errorf("bar %d: %+v", i, b)
		}
	}
}

// Zero counters are collapsed into one line, the overview shows latency, and the worker page shows
// activity.
func TestPagesShowLatencyAndActivityAndCollapseZeros(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newBusyFixture(t, nil)
	page := s.expectPage("/diagnostics", "81 231")
	expectAbsent(t, page, "<dd><bdi>0</bdi></dd>")
	s.expectPage("/", "Submission to verdict, p50", "p99")
	s.expectPage(linkWorker(s.sim.key(3)), "Tasks per minute", `class="share verified"`, "in the last 30 minutes")
	cut := newSectionView(0, Section{Title: "x", Rows: []SectionRow{{"a", "0", ""}, {"b", "1", ""}, {"c", "0", ""}, {"d_e", "0", ""}}, Columns: []string{"Shard#", "n#"}, Table: [][]string{{"1", "0"}, {"2", "5"}}})
	if len(cut.Rows) != 1 || cut.Zeros != "A, C, D e" || len(cut.Table.Rows) != 1 {
		t.Errorf("%+v", cut)
	}
}
