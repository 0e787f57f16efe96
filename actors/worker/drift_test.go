package worker_test

import (
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// provenRate is the speed of the worker that admitted returns, in fuel per millisecond.
const provenRate = 1_000_000

// batchesUntilBenchmark records a batch every two seconds, and returns the number after which another
// benchmark is requested, or 0 if that does not happen within 40.
func batchesUntilBenchmark(s *story.Story, batch func(i int) *eventv1.RecordWork) int {
	for i := 1; i <= 40; i++ {
		d, _ := s.At(int64(i) * 2 * second).When(batch(i)).Outcome()
		if slices.ContainsFunc(d.Facts, func(f events.Fact) bool { return events.TypeOf(f) == "BenchmarkRequested" }) {
			return i
		}
	}
	return 0
}

func workAt(rate, fuel uint64) *eventv1.RecordWork {
	return &eventv1.RecordWork{Delta: &eventv1.Tally{Agreed: 1, Fuel: fuel}, FastestFuelPerMs: rate}
}

func TestSlowWorkerIsBenchmarkedAgainAndKeepsItsTier(t *testing.T) {
	for slower, want := range map[uint64]int{1: 0, 11: 0, 13: 32, 17: 16, 25: 8, 1000: 8} {
		s := admitted(t)
		if got := batchesUntilBenchmark(s, func(int) *eventv1.RecordWork { return workAt(provenRate/slower, 0) }); got != want {
			t.Errorf("%d times slower: benchmarked after %d batches, want %d", slower, got, want)
		}
		if st := s.State().(worker.State); st.Tier != 2 || !st.ProofValid(story.Start) {
			t.Errorf("%d times slower: tier %d, proof %v", slower, st.Tier, st.Proven)
		}
	}
}

func TestOneQuickBatchClearsSlowOnes(t *testing.T) {
	got := batchesUntilBenchmark(admitted(t), func(i int) *eventv1.RecordWork {
		if i%8 == 0 {
			return workAt(provenRate, 0)
		}
		return workAt(1, 0)
	})
	if got != 0 {
		t.Errorf("benchmarked after %d batches", got)
	}
}

// Each task waits behind 255 others, but the worker completes two seconds of work every two seconds.
func TestLongQueueIsNotSlowness(t *testing.T) {
	if got := batchesUntilBenchmark(admitted(t), func(int) *eventv1.RecordWork { return workAt(provenRate/256, 2000*provenRate) }); got != 0 {
		t.Errorf("benchmarked after %d batches", got)
	}
}

func TestReplacedSpeedLowersTheTierButNotBelowTheMinimum(t *testing.T) {
	slow := computeChallenge(9)
	slow.ElapsedUs, slow.Replaces, slow.MinMflops = 10_000_000, true, 250
	s := admitted(t).At(2 * hour).When(slow) // The earlier results have expired during the session.
	s.When(&eventv1.AdmitWorker{Policy: policy}).ThenTypes("TierChanged", "WorkerAdmitted")
	if st := s.State().(worker.State); st.Tier != 1 || st.Sure.Mflops != 250 || st.Sure.FuelPerMs != 10_000 || st.Sure.MemoryBytes != 512*mib {
		t.Errorf("tier %d with %v", st.Tier, st.Sure)
	}
}

func TestOldRulesAreKeptForReplay(t *testing.T) {
	e := story.Replay(t, &worker.EntityType, id, admitted(t).History())
	d, err := e.Decide(3, story.Command(story.Start, &eventv1.AdmitWorker{Policy: policy}))
	if err != nil || d.Reply.(worker.AdmitReply).ChunkBytes != 8*mib {
		t.Errorf("admission: %+v, %v", d.Reply, err)
	}
	d, err = e.Decide(3, story.Command(story.Start, workAt(1, 0)))
	if err != nil || len(d.Facts) != 2 || d.Facts[0].(*eventv1.ReliabilityChanged).AtUs != 0 ||
		d.Facts[1].(*eventv1.TierChanged).Why != "the fastest of the last 1 ran at 1 fuel/ms, 1000000 are proven" {
		t.Errorf("slow work: %s, %v", story.SketchAll(d.Facts), err)
	}
}
