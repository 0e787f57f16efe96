package checks

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// timedReferee takes ten minutes for the jobs of the tenant "long", and no time for others. The module
// of the pipeline "broken" traps, and that of "killed" loses its sandbox.
type timedReferee struct{ Referee }

func (timedReferee) RunShort(_ context.Context, spec *eventv1.JobSpec, _ bool) *eventv1.RecordReferee {
	if spec.Tenant == "long" {
		return nil
	}
	return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED}
}

func (timedReferee) RunLong(ctx context.Context, spec *eventv1.JobSpec) *eventv1.RecordReferee {
	_ = ctxtime.Sleep(ctx, 10*time.Minute) // The caller drops the ruling of an interrupted run.
	if spec.Pipeline == "killed" {
		return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED}
	}
	status := eventv1.ResultStatus_RESULT_STATUS_OK
	if spec.Pipeline == "broken" {
		status = eventv1.ResultStatus_RESULT_STATUS_TRAP
	}
	return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: status}
}

// rulingRecorder is a Host that records the referee's answers with their times.
type rulingRecorder struct {
	Host
	begin time.Time

	mu      sync.Mutex
	rulings []string
}

func (h *rulingRecorder) Tell(to actors.Address, cmd *eventv1.Command, _ func(any, error)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	outcome := strings.TrimPrefix(cmd.GetRecordReferee().GetOutcome().String(), "REFEREE_OUTCOME_")
	h.rulings = append(h.rulings, fmt.Sprint(to.ID, " ", outcome, " ", time.Since(h.begin)))
}

func (h *rulingRecorder) OwnedShards() (owned, total int) { return 1, 1 }

func (h *rulingRecorder) Inspect(_ context.Context, to actors.Address) (any, uint64, error) {
	if to.ID == "cancelled" || to.ID == "cancelled later" && time.Since(h.begin) >= time.Minute {
		return job.State{Phase: job.Cancelled}, 0, nil
	}
	return job.State{Phase: job.Open}, 0, nil
}

func TestLongRunsWaitOnlyForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &rulingRecorder{begin: time.Now()}
		r := New(Config{Referee: timedReferee{}, RefereeQueue: 2, RefereeRuns: 1, Policy: func() *eventv1.Policy { return nil }}, h).Referees
		go r.run(t.Context())
		long, short := &eventv1.JobSpec{Tenant: "long"}, new(eventv1.JobSpec)
		for _, x := range []actors.Referee{
			{Job: "first", Spec: long},
			{Job: "review", Spec: long, Again: true},
			{Job: "check", Spec: long, Check: new(actors.Check)},
			{Job: "cancelled", Spec: long},
			{Job: "second", Spec: long},
			{Job: "third", Spec: long},
			{Job: "excess", Spec: long},
			{Job: "short", Spec: short},
			{Job: "short-check", Spec: short, Check: new(actors.Check)},
		} {
			r.Request(x)
			synctest.Wait()
		}
		if n := r.Capacity(); n != 0 {
			t.Errorf("with the long queue full, the capacity is %d", n)
		}
		time.Sleep(time.Hour)
		h.mu.Lock()
		defer h.mu.Unlock()
		want := []string{
			"excess NO_BUDGET 0s", "short DECIDED 0s", "short-check DECIDED 0s",
			"first DECIDED 10m0s", "second DECIDED 20m0s", "third DECIDED 30m0s", "check DECIDED 40m0s", "review DECIDED 50m0s",
		}
		if !slices.Equal(h.rulings, want) {
			t.Errorf("got  %q\nwant %q", h.rulings, want)
		}
	})
}

func TestCancellationEndsALongRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &rulingRecorder{begin: time.Now()}
		r := New(Config{Referee: timedReferee{}, RefereeQueue: 2, RefereeRuns: 1, Policy: func() *eventv1.Policy { return nil }}, h).Referees
		go r.run(t.Context())
		for _, id := range []string{"cancelled later", "next"} {
			r.Request(actors.Referee{Job: id, Spec: &eventv1.JobSpec{Tenant: "long"}})
			synctest.Wait()
		}
		time.Sleep(time.Hour)
		h.mu.Lock()
		defer h.mu.Unlock()
		if want := []string{"next DECIDED 11m0s"}; !slices.Equal(h.rulings, want) {
			t.Errorf("got %q, want %q", h.rulings, want)
		}
	})
}

func TestVotedFailuresWaitForTheRefereeUntilItConfirmsOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &rulingRecorder{begin: time.Now()}
		r := New(Config{Referee: timedReferee{}, RefereeQueue: 2, RefereeRuns: 1, Policy: func() *eventv1.Policy { return nil }}, h).Referees
		go r.run(t.Context())
		for _, pipeline := range []string{"good", "broken", "broken", "killed", "killed", "good"} {
			r.Request(actors.Referee{Job: pipeline, Spec: &eventv1.JobSpec{Tenant: "long", Pipeline: pipeline}, Failure: true, Brief: true})
			synctest.Wait()
		}
		time.Sleep(time.Hour)
		h.mu.Lock()
		defer h.mu.Unlock()
		want := []string{
			"good DECIDED 10m0s", "broken DECIDED 20m0s", "broken NO_BUDGET 20m0s",
			"killed FAILED 30m0s", "killed FAILED 40m0s", "good DECIDED 50m0s",
		}
		if !slices.Equal(h.rulings, want) {
			t.Errorf("got  %q\nwant %q", h.rulings, want)
		}
	})
}

// slowSamples takes half an hour for a sample's chunk.
type slowSamples struct{ timedReferee }

func (slowSamples) Machines() int { return 1 }

func (slowSamples) RunSample(_, wanted context.Context, q sample.Request) sample.Answer {
	if ctxtime.Sleep(wanted, 30*time.Minute) != nil {
		return q.Later(0)
	}
	return sample.Answer{Ruling: new(eventv1.RecordReferee)}
}

func TestLongCheckIsInterruptedOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Referee: slowSamples{}, RefereeQueue: 100, RefereeRuns: 1, Policy: func() *eventv1.Policy { return nil }}
		r := New(cfg, &rulingRecorder{begin: time.Now()}).Referees
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		go r.run(ctx)
		go func() {
			for ctxtime.Sleep(ctx, time.Minute) == nil {
				r.Request(actors.Referee{Job: "dispute", Spec: &eventv1.JobSpec{Tenant: "long"}})
			}
		}()
		first := r.runSample(ctx, ctx, sample.Request{Long: true})
		if second := r.runSample(ctx, ctx, first.Next()); first.Ruling != nil || second.Ruling == nil {
			t.Errorf("got %+v and then %+v", first, second)
		}
	})
}
