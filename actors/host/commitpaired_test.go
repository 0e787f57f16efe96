package host

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// withHeldResult calls test when the job of a chunk on a synchronous log has received the first of its two results.
func withHeldResult(t *testing.T, test func(t *testing.T, f *fixture, log *eventstest.Faults, other actors.Task)) {
	synctest.Test(t, func(t *testing.T) {
		log := eventstest.Faulty(memlog.New())
		f := newFixture(t, log, nil)
		if _, pairs := f.host.commits.(*syncCommitter); !pairs {
			f.close()
			t.Skip("only a synchronous log pairs results")
		}
		defer f.close()
		f.host.Start(t.Context(), Open{})
		f.addWorkers(2)
		id, cmd := submission(0)
		cmd.GetSubmitJob().Spec.Pipeline = events.DeriveEntityID([]byte("paired"))
		if _, err := f.host.Do(t.Context(), actors.JobAddress(id), cmd); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		f.finish(f.delivered[0], "result")
		synctest.Wait()
		test(t, f, log, f.delivered[1])
	})
}

func wantJobFacts(t *testing.T, log events.Log, want ...string) {
	t.Helper()
	if got := eventTypes(t, log, events.Filter{Streams: []string{"job-"}}); !slices.Equal(got, want) {
		t.Errorf("the job has the facts %v, want %v", got, want)
	}
}

func TestBothResultsOfAChunkShareOneAppend(t *testing.T) {
	for name, fault := range map[string]eventstest.Fault{"no fault": 0, "lost append": eventstest.NotPersisted, "lost reply": eventstest.Persisted} {
		t.Run(name, func(t *testing.T) {
			withHeldResult(t, func(t *testing.T, f *fixture, log *eventstest.Faults, other actors.Task) {
				var observed atomic.Int32
				f.host.Observe(func(to actors.Address, facts []events.Fact) {
					if to == actors.JobAddress(other.Job) {
						observed.Add(int32(len(facts)))
					}
				})
				before := log.Appends()
				if fault != 0 {
					log.FailAppend(2, fault) // The first append is the slot's.
				}
				f.finish(other, "result")
				synctest.Wait()
				if n := log.Appends() - before; fault == 0 && n != 2 {
					t.Errorf("the second result took %d appends, want one for its slot and one for the job", n)
				}
				wantJobFacts(t, log, "JobSubmitted", "ReplicaReturned", "ReplicaReturned", "TaskVerified")
				if observed.Load() != 3 || len(f.decided) != 1 {
					t.Errorf("observers saw %d facts and %d verdicts", observed.Load(), len(f.decided))
				}
			})
		})
	}
}

func TestAHeldResultIsRecordedWithoutASecondOne(t *testing.T) {
	for name, end := range map[string]func(f *fixture, id string){
		"timeout":  func(*fixture, string) { time.Sleep(maxHold) },
		"eviction": func(f *fixture, id string) { f.host.shardOf(actors.JobAddress(id)).parent.evict(actors.JobAddress(id)) },
	} {
		t.Run(name, func(t *testing.T) {
			withHeldResult(t, func(t *testing.T, f *fixture, log *eventstest.Faults, other actors.Task) {
				wantJobFacts(t, log, "JobSubmitted")
				end(f, other.Job)
				synctest.Wait()
				wantJobFacts(t, log, "JobSubmitted", "ReplicaReturned")
				f.finish(other, "result")
				synctest.Wait()
				if phase := f.state(other.Job).Phase; phase != job.Verified {
					t.Errorf("the job is %v", phase)
				}
			})
		})
	}
}

func TestAHeldResultPrecedesTheNextCommand(t *testing.T) {
	withHeldResult(t, func(t *testing.T, f *fixture, log *eventstest.Faults, other actors.Task) {
		cancel := &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "test"}}}
		if _, err := f.host.Do(t.Context(), actors.JobAddress(other.Job), cancel); err != nil {
			t.Fatal(err)
		}
		wantJobFacts(t, log, "JobSubmitted", "ReplicaReturned", "JobCancelled")
	})
}
