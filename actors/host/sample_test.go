package host

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// slowReferee takes a second for each chunk.
type slowReferee struct{}

func (slowReferee) Run(ctx context.Context, spec *eventv1.JobSpec, check bool) *eventv1.RecordReferee {
	time.Sleep(time.Second)
	return honestReferee{}.Run(ctx, spec, check)
}

// newSamplingFixture returns a fixture with a referee, whose log has had the given restores.
func newSamplingFixture(t *testing.T, log events.Log, store *memBlobs, restores ...string) *fixture {
	return newFixture(t, log, func(c *Config) {
		c.Rooms = rooms.Of
		c.Blobs = store
		c.Referee = slowReferee{}
		c.RingerKey = []byte("secret")
		c.Restores = restores
	})
}

// submitBounded submits a pipeline with a bound that needs only a few checks.
func (f *fixture) submitBounded(chunks int, replicas uint32) {
	f.t.Helper()
	p := policyForTest()
	p.Redundancy = replicas
	p.Margin = replicas
	p.Referee = eventv1.RefereeMode_REFEREE_MODE_ON_NO_QUORUM
	if err := f.submitSampledPipeline(&eventv1.SampleSpec{MaxWrongPerMillion: 500_000}, p, "p", chunks, false); err != nil {
		f.t.Fatal(err)
	}
}

func TestRestoreReplacesTheOpenDraw(t *testing.T) {
	t.Parallel()
	// lastDraw begins a pipeline, and completes it after a restart.
	lastDraw := func(restores ...string) (key []byte, draws int) {
		synctest.Test(t, func(t *testing.T) {
			log := memlog.New()
			store := new(memBlobs)
			f := newSamplingFixture(t, log, store)
			f.host.Start(t.Context(), Open{})
			f.submitBounded(50, 2)
			time.Sleep(time.Second)
			f.close()

			f = newSamplingFixture(t, log, store, restores...)
			defer f.closeInBubble()
			f.onDeliver = func(task actors.Task) { f.finish(task, "right") }
			f.host.Start(t.Context(), Open{Pipelines: []string{events.DeriveEntityID([]byte("p"))}})
			f.addWorkers(2)
			time.Sleep(2 * time.Minute)
			forEachFact(t, log, func(_ events.Record, closed *eventv1.SampleClosed) { key = closed.Key })
			draws = countEvents(t, log, "SampleDrawn")
		})
		return key, draws
	}
	public, draws := lastDraw()
	if len(public) == 0 || draws != 1 {
		t.Fatalf("after a restart: the key %x and %d draws, want the first draw", public, draws)
	}
	first, _ := lastDraw("one restore")
	second, _ := lastDraw("another restore of the same backup")
	if len(first) == 0 || bytes.Equal(first, public) || bytes.Equal(first, second) {
		t.Errorf("the keys %x and %x after restores must differ from each other and from %x", first, second, public)
	}
}

func TestDrawKeyFromBeforeARestoreIsPublished(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := memlog.New()
		for _, restores := range [][]string{nil, {"a"}, {"a", "b", "c"}} {
			f := newSamplingFixture(t, log, new(memBlobs), restores...)
			f.host.Start(t.Context(), Open{})
			f.host.checks.Allowances.RequestKey()
			time.Sleep(time.Second)
			f.closeInBubble()
		}
		published := 0
		forEachFact(t, log, func(_ events.Record, f *eventv1.DrawsOpened) { published += min(len(f.LastKey), 1) })
		if published != 2 {
			t.Errorf("%d keys were published, want 2", published)
		}
	})
}

func TestInventedFuelIsNeverVerified(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	const chunks, actual, invented = 200, 7, 999
	for name, c := range map[string]struct {
		replicas uint32
		lies     func(chunk uint32) bool
		checks   int // the most claims that the referee may compute
	}{
		"honest":           {replicas: 1, lies: func(uint32) bool { return false }, checks: 1},
		"the first chunks": {replicas: 1, lies: func(n uint32) bool { return n < 5 }, checks: 6},
		"a late chunk":     {replicas: 1, lies: func(n uint32) bool { return n == 150 }, checks: 2},
		"colluders":        {replicas: 2, lies: func(n uint32) bool { return n == 150 }, checks: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := memlog.New()
				f := newSamplingFixture(t, log, new(memBlobs))
				defer f.closeInBubble()
				f.onDeliver = func(task actors.Task) {
					fuel := uint64(actual)
					if c.lies(task.Spec.Chunk) {
						fuel = invented
					}
					f.finishWithFuel(task, "right", fuel)
				}
				f.host.Start(t.Context(), Open{})
				f.addWorkers(10)
				f.submitBounded(chunks, c.replicas)
				time.Sleep(2 * time.Minute)

				forEachFact(t, log, func(r events.Record, v *eventv1.TaskVerified) {
					if v.Fuel != actual {
						t.Errorf("%s was verified with %d units of fuel", r.Stream, v.Fuel)
					}
				})
				checks := 0
				forEachFact(t, log, func(_ events.Record, d *eventv1.RefereeDecided) {
					if !d.Again && d.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_SPARED {
						checks++
					}
				})
				if completed := countEvents(t, log, "PipelineCompleted"); completed != 1 || checks > c.checks {
					t.Errorf("%d pipelines completed after %d checks, want 1 after at most %d", completed, checks, c.checks)
				}
			})
		})
	}
}

func TestFuelClaimsWaitForUpgrade(t *testing.T) {
	t.Parallel()
	for rules, want := range map[uint32]bool{6: false, actors.Rules: true} {
		synctest.Test(t, func(t *testing.T) {
			u := newUpgradingCluster(t, 2)
			defer u.close()
			u.setRules(rules)
			for i, p := range u.members {
				p.onDeliver = func(task actors.Task) { p.finish(task, "right") }
				p.worker(i, 10)
			}
			u.members[0].submitBounded(20, 1)
			time.Sleep(time.Minute)
			u.expectRecords(true, "PipelineCompleted")
			checked := false
			forEachFact(t, u.log, func(_ events.Record, f *eventv1.RefereeRequested) { checked = checked || f.FuelClaim })
			if checked != want {
				t.Errorf("rules version %d: a claim was checked: %t", rules, checked)
			}
		})
	}
}
