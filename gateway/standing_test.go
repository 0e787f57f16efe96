package gateway_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// count adds outcomes to the worker's record.
func (w *scriptedWorker) count(delta *eventv1.Tally) {
	w.t.Helper()
	w.command(&eventv1.Command{Kind: &eventv1.Command_RecordWork{RecordWork: &eventv1.RecordWork{
		Delta: delta, Policy: &eventv1.QuarantinePolicy{FirstS: 10},
	}}})
}

func (w *scriptedWorker) command(cmd *eventv1.Command) {
	w.t.Helper()
	if _, err := w.rig.host.Do(w.t.Context(), actors.WorkerAddress(w.public()), cmd); err != nil {
		w.t.Fatal(err)
	}
}

func (w *scriptedWorker) offer(credits uint32) {
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Credits{Credits: &workerv1.Credits{Credits: credits}}})
}

func (w *scriptedWorker) awaitDrain() string {
	w.t.Helper()
	m, _ := w.await("drain", func(m *workerv1.FromOrchestrator) bool { return m.GetDrain() != nil })
	return m.GetDrain().GetReason()
}

// completeComparedTasks returns the results of tasks whose jobs need two workers.
func (w *scriptedWorker) completeComparedTasks(n int) {
	h := w.rig.host
	for i := range n {
		job := fmt.Sprint("job", i)
		h.submit(job, w.rig.spec(w.t, []byte("a")))
		h.mu.Lock()
		h.policies[job].Margin = 2
		h.mu.Unlock()
		h.dispatch(w.t, job, 0, w.public())
		m, _ := w.await("task", isAssign)
		w.sendResult(w.result(m.GetTaskAssign(), []byte("x")), []byte("x"))
		w.outcome(m.GetTaskAssign().GetToken())
	}
}

func TestTrialLimitsResultsUntilTheyAreCompared(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _ := newPipeRig(t, nil).join(t, nil)
		w.offer(200)
		w.expectCredits(16)
		w.completeComparedTasks(16)
		w.expectCredits(0)
		time.Sleep(6 * time.Second)
		w.expectCredits(16)
		w.count(&eventv1.Tally{Agreed: 4})
		w.expectCredits(200)
		w.count(&eventv1.Tally{Contradicted: 1})
		w.expectCredits(16)
		w.completeTask("unverified")
		w.expectCredits(17)
	})
}

func withoutTrials(_ *gateway.Config, d *gateway.Deps) {
	p := d.Admission()
	p.Quarantine = &eventv1.QuarantinePolicy{Disabled: true}
	d.Admission = func() *eventv1.AdmissionPolicy { return p }
}

func TestPolicyDisablesTrials(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _ := newPipeRig(t, withoutTrials).join(t, nil)
		w.offer(200)
		w.expectCredits(200)
	})
}

func TestQuarantineTakesTasksBackSurvivesReconnectAndEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w, _ := r.join(t, nil)
		w.assign("job", r.spec(t, []byte("a")))
		begin := time.Now()
		w.count(&eventv1.Tally{Refuted: 3})
		if reason := w.awaitDrain(); !strings.Contains(reason, "quarantined until") || !strings.Contains(reason, "3 wrong results") {
			t.Errorf("the worker was told %q", reason)
		}
		if f := factOf[*eventv1.AssignmentStripped](t, r.host, actors.SlotAddress("job", 0), nil); f.Counts {
			t.Errorf("stripped %v", f)
		}
		expect := func(quarantined bool) {
			t.Helper()
			synctest.Wait()
			if d := r.host.waitReady(t, w.public()); d.Quarantined != quarantined || d.Draining != quarantined {
				t.Fatalf("the dispatcher has %+v", d)
			}
		}
		expect(true)

		w, _ = r.join(t, w.key)
		expect(true)
		w.expectClose(workerv1.ErrorCode_ERROR_CODE_DRAINING)
		if d := time.Since(begin); d < 10*time.Second || d > 11*time.Second {
			t.Errorf("the quarantine lasted %v", d)
		}
		w, _ = r.join(t, w.key)
		expect(false)
		w.completeTask("later")
	})
}

// afterConnect runs a function between the recording of a session and its registration.
type afterConnect struct {
	gateway.Orchestrator
	run chan func()
}

func (a afterConnect) Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	reply, err := a.Orchestrator.Do(ctx, to, cmd)
	if cmd.GetConnectWorker() != nil && len(a.run) > 0 {
		(<-a.run)()
	}
	return reply, err
}

func TestDrainAndReinstatementDuringTheHandshake(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		run := make(chan func(), 1)
		r := newPipeRig(t, func(_ *gateway.Config, d *gateway.Deps) { d.Orchestrator = afterConnect{d.Orchestrator, run} })
		connectDuring := func(w *scriptedWorker, cmd *eventv1.Command) {
			run <- func() { w.command(cmd) }
			w.hello()
			w.prove()
			w.profile(honestProfile())
		}
		w := r.dial(t, nil)
		connectDuring(w, &eventv1.Command{Kind: &eventv1.Command_DrainWorker{DrainWorker: &eventv1.DrainWorker{}}})
		w.awaitDrain()
		w.conn.Close()
		synctest.Wait()

		w = r.dial(t, w.key)
		connectDuring(w, &eventv1.Command{Kind: &eventv1.Command_ReinstateWorker{ReinstateWorker: &eventv1.ReinstateWorker{}}})
		w.expectClose(workerv1.ErrorCode_ERROR_CODE_DRAINING)
	})
}
