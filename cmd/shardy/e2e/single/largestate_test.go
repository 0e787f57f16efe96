package single

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// One of two workers leaves for good. Its replacement is confirmed by a third worker, but the run does not depend on one.
func TestLargeSegmentChangesHands(t *testing.T) {
	soaktest.SkipRace(t)
	for _, newcomers := range [][]string{{"carl"}, {"carl", "dora"}} {
		t.Run(strings.Join(newcomers, " and "), func(t *testing.T) {
			p := site.QuickPolicy()
			p.NoWorkerPatienceMs = uint32(site.Scale(time.Second).Milliseconds())
			u := newSweepUser(t, site.Open(t, p))
			source, err := filepath.Abs("testdata/largestate.c")
			u.Must(err)
			u.shell(0, "clang-19 --target=wasm32-wasi --sysroot=/usr -O2 -s -o p.wasm "+safetext.QuoteShell(source), "")
			anna := u.StartSavingWorker("anna", u.Addr)
			u.StartSavingWorker("bert", u.Addr)
			u.shell(0, "echo >in; shardy run p.wasm --input in --time-limit 10m --segment 100ms --detach >id", "")
			var segment string
			at := u.AwaitEvent("a long segment begins", 0, []string{"JobSubmitted"}, func(e *site.Event) bool {
				segment = e.Stream
				return e.Fact.(*eventv1.JobSubmitted).Spec.GetSegment().GetSaveIntervalFuel() > 0
			})
			at = u.AwaitFact(u.AwaitFact(at, "ProgressSaved"), "ProgressSaved")
			anna.Kill()
			for _, name := range newcomers {
				u.StartSavingWorker(name, u.Addr)
			}
			at = u.AwaitFact(at, "SpareOpened")
			at = u.AwaitFact(at, "WaveOpened")
			u.AwaitEvent("the segment is verified", at, []string{"TaskVerified"}, func(e *site.Event) bool {
				v := e.Fact.(*eventv1.TaskVerified)
				if e.Stream == segment && (len(v.Agreeing) != 1+len(newcomers) || v.Basis != eventv1.VerdictBasis_VERDICT_BASIS_QUORUM) {
					t.Errorf("the verdict is %v, want the votes of all %d workers", v, 1+len(newcomers))
				}
				return e.Stream == segment
			})
			u.AwaitFact(at, "PipelineCompleted")
			u.Stop()
			u.CheckLog()
		})
	}
}
