package gateway_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func (w *scriptedWorker) sendProgress(m *workerv1.TaskProgress) {
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskProgress{TaskProgress: m}})
}

// expectReports compares the fuel and the output of the reports.
func (r *rig) expectReports(t *testing.T, q *operatorv1.GetTaskReportsRequest, want ...string) {
	t.Helper()
	synctest.Wait()
	var got []string
	for _, report := range r.gw.TaskReports(q) {
		got = append(got, fmt.Sprint(report.TaskFuel, " ", report.Stdout))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the reports for %v are %q, want %q", q, got, want)
	}
}

func TestLatestReportLastsAsLongAsItsTask(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*scriptedWorker, *workerv1.TaskAssign){
		"result":        func(w *scriptedWorker, m *workerv1.TaskAssign) { w.sendResult(w.result(m, []byte("b")), []byte("b")) },
		"recall":        func(w *scriptedWorker, m *workerv1.TaskAssign) { w.rig.gw.Recall(w.public(), m.Token, "cancelled") },
		"disconnection": func(w *scriptedWorker, _ *workerv1.TaskAssign) { _ = w.conn.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var permille []uint32
				r := newPipeRig(t, func(_ *gateway.Config, d *gateway.Deps) {
					d.Progress = func(_ []byte, _ string, _, n uint32) { permille = append(permille, n) }
				})
				w, _ := r.join(t, nil)
				stranger, _ := r.join(t, nil)
				m, _ := w.assign("job", r.spec(t, []byte("a")))
				w.ack(m)
				go w.discardMessages()
				q := &operatorv1.GetTaskReportsRequest{Job: "job"}

				w.sendProgress(&workerv1.TaskProgress{Token: m.Token, Fuel: 5, Stdout: "one"})
				w.sendProgress(&workerv1.TaskProgress{Token: m.Token, Fuel: 1 << 60, Stdout: "two"})
				w.sendProgress(&workerv1.TaskProgress{Token: m.Token, Permille: 7})
				stranger.sendProgress(&workerv1.TaskProgress{Token: m.Token, Fuel: 1, Stdout: "forged"})
				r.expectReports(t, q, "1000 two")
				if !slices.Equal(permille, []uint32{0, 0, 7}) {
					t.Errorf("Deps.Progress has received %v", permille)
				}
				end(w, m)
				r.expectReports(t, q)
			})
		})
	}
}

func TestReportOfASegmentOutlastsItsResultBriefly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w, _ := r.join(t, nil)
		spec := r.spec(t, []byte("a"))
		spec.Pipeline = "run"
		spec.Chunk = 3
		spec.Segment = &eventv1.SegmentOf{Job: "chunk"}
		m, _ := w.assign("segment", spec)
		w.ack(m)
		go w.discardMessages()
		w.sendProgress(&workerv1.TaskProgress{Token: m.Token, Fuel: 5, Stdout: "one"})
		w.sendResult(w.result(m, []byte("b")), []byte("b"))

		time.Sleep(10 * time.Second)
		r.expectReports(t, &operatorv1.GetTaskReportsRequest{Job: "chunk"}, "5 one")
		r.expectReports(t, &operatorv1.GetTaskReportsRequest{Pipeline: "run", Chunk: new(uint32(3))}, "5 one")
		r.expectReports(t, &operatorv1.GetTaskReportsRequest{Pipeline: "run", Chunk: new(uint32(0))})
		r.expectReports(t, &operatorv1.GetTaskReportsRequest{Pipeline: "other"})
		time.Sleep(10 * time.Second)
		r.expectReports(t, &operatorv1.GetTaskReportsRequest{Pipeline: "run"})
	})
}
