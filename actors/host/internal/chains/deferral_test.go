package chains_test

import (
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// submitSlowCheck submits one chunk of 20 segments, for which the referee needs the given time.
func (w *world) submitSlowCheck(check time.Duration, sample *eventv1.SampleSpec) string {
	w.segments = 20
	w.refereeTime = check / 20
	return w.submitPipeline("slow", 1, 100*length, sample)
}

// announced returns the estimated ends of the check so far.
func (w *world) announced() []time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.estimates)
}

// sleepUntilDone returns when the pipeline has ended, to the minute.
func (w *world) sleepUntilDone(id string) {
	w.t.Helper()
	for range 24 * 60 {
		state, _, _ := w.host.Inspect(w.t.Context(), actors.PipelineAddress(id))
		if pipeline.Done(state.(pipeline.State)) {
			return
		}
		time.Sleep(time.Minute)
	}
	w.t.Fatal("the pipeline has not ended within a day")
}

func TestCheckOfHoursIsDeferredWithAnEstimate(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		id := w.submitSlowCheck(3*time.Hour, timed)
		time.Sleep(20 * time.Minute)
		if len(w.announced()) != 1 {
			t.Fatalf("after two segments of the check, the estimates are %v", w.announced())
		}
		w.sleepUntilDone(id)
		for _, due := range w.announced() {
			if time.Since(due).Abs() > 2*time.Minute {
				t.Errorf("the check has ended at %v, but was announced for %v", time.Now(), due)
			}
		}
		if n := len(w.announced()); n != 3 {
			t.Errorf("got %d estimates, want one for each hour", n)
		}
		w.wantRefereeRuns(20)
	})
}

func TestShortOrRequestedCheckIsNotDeferred(t *testing.T) {
	for check, sample := range map[time.Duration]*eventv1.SampleSpec{
		2 * time.Hour: timed, // Less than that remains once its speed is known.
		3 * time.Hour: {CoversOmissions: true, MaxWrongPerMillion: 1000},
	} {
		run(t, func(t *testing.T, w *world) {
			began := time.Now()
			w.sleepUntilDone(w.submitSlowCheck(check, sample))
			if took := time.Since(began); len(w.announced()) > 0 || took < check {
				t.Errorf("with a check of %v for %v, the run took %v and announced %v", check, sample, took, w.announced())
			}
		})
	}
}

func TestDeferredCheckOutlastsARestartAndABusyReferee(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.lie = func(spec *eventv1.JobSpec, a *answer) {
			if spec.Segment.Index == 17 {
				a.body += "x"
			}
		}
		id := w.submitSlowCheck(3*time.Hour, timed)
		time.Sleep(20 * time.Minute)
		if len(w.announced()) == 0 {
			t.Fatal("the check was not deferred")
		}
		w.mu.Lock()
		w.refereeBusyUntil = time.Now().Add(30 * time.Minute)
		w.mu.Unlock()
		w.restart(id)
		w.sleepUntilDone(id)
		if w.wrongChunks(id) > 0 {
			t.Error("the pipeline has completed with the wrong output")
		}
	})
}
