package operator_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

type reportsRequest = operatorv1.GetTaskReportsRequest

// reportingWorkers stands for gateways that never drop a report.
type reportingWorkers struct {
	segmentWorkers
	mu      sync.Mutex // guards reports
	reports []*operatorv1.TaskReport
}

func startReporting(t *testing.T) *reportingWorkers {
	s := new(reportingWorkers)
	world := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) {
		d.TaskReports = func(context.Context, *reportsRequest) (copies []*operatorv1.TaskReport) {
			s.mu.Lock()
			defer s.mu.Unlock()
			for _, r := range s.reports {
				copies = append(copies, proto.CloneOf(r))
			}
			return copies
		}
	})
	s.segmentWorkers = segmentWorkers{t: t, world: world, tasks: make(chan actors.Task, 64)}
	world.Do(func(_ *operatortest.World, task actors.Task) { s.tasks <- task })
	return s
}

// report adds a report for the next task, which it returns and leaves in the queue.
func (s *reportingWorkers) report(fuel uint64, stdout string) actors.Task {
	task := <-s.tasks
	s.tasks <- task
	s.reportOf(task, fuel, stdout)
	return task
}

func (s *reportingWorkers) reportOf(task actors.Task, fuel uint64, stdout string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	of := task.Spec.Segment
	s.reports = append(s.reports, &operatorv1.TaskReport{Job: of.Job, Chunk: task.Spec.Chunk, Segment: of.Index, TaskFuel: fuel, Stdout: stdout})
}

func (s *reportingWorkers) get(token string, req *reportsRequest) (*operatorv1.GetTaskReportsResponse, error) {
	return op.NewTaskReportServiceClient(operatortest.Client(token), s.world.URL).GetTaskReports(s.t.Context(), req)
}

func (s *reportingWorkers) expect(req *reportsRequest, want ...string) {
	s.t.Helper()
	res, err := s.get("alice", req)
	var got []string
	for _, r := range res.GetReports() {
		got = append(got, fmt.Sprint(float64(r.Fuel), " ", r.Stdout))
	}
	if res.GetEnded() {
		got = append(got, "ended")
	}
	if err != nil || !slices.Equal(got, want) {
		s.t.Errorf("the reports for %v are %q, %v; want %q", req, got, err, want)
	}
}

func TestReportsFollowAChunkThroughItsSegments(t *testing.T) {
	s := startReporting(t)
	c := dial(s.world, "alice")
	res, err := c.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{
		Spec:   &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{Template: longJob(t, c).Spec}}},
		Inputs: []*operatorv1.ChunkInput{{Data: []byte("in")}},
	})
	if err != nil {
		t.Fatal(err)
	}
	awaitReported := func(fuel uint64) {
		awaitPipeline(t, c, res.Id, func(p *operatorv1.Pipeline) bool { return len(p.Progress) == 1 && p.Progress[0].ReportedFuel == fuel })
	}
	s.report(9e11, "liar")
	first := s.report(1e11, "one")
	pipeline := &reportsRequest{Pipeline: res.Id}
	chunk := &reportsRequest{Job: first.Spec.Segment.Job}
	for _, req := range []*reportsRequest{pipeline, chunk, {Job: first.Job}} {
		s.expect(req, "1e+11 one", "9e+11 liar")
	}
	awaitReported(1e11)

	s.answer(framing.State)
	awaitReported(0)
	s.expect(chunk, "1.2e+12 one", "1.2e+12 liar")
	s.expect(&reportsRequest{Job: first.Job}, "ended")

	s.report(1e11, "two")
	s.expect(pipeline, "1.3e+12 two")
	awaitReported(13e11)
	if p := mustGetJob(t, dial(s.world, "eye"), chunk.Job).Progress; p.Fuel != 12e11 || p.ReportedFuel != 13e11 {
		t.Errorf("a viewer sees the progress %v", p)
	}

	for _, req := range []*reportsRequest{pipeline, chunk} {
		_, err = s.get("bob", req)
		wantCode(t, "another tenant", err, connect.CodeNotFound, "NOT_FOUND")
		if _, err = s.get("eye", req); connect.CodeOf(err) != connect.CodePermissionDenied {
			t.Errorf("a viewer gets %v", err)
		}
	}
}

func TestPipelineHasReportsOfTwentyChunks(t *testing.T) {
	s := startReporting(t)
	c := dial(s.world, "alice")
	submission := &operatorv1.SubmitPipelineRequest{Spec: &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{Template: longJob(t, c).Spec}}}}
	for i := range 21 {
		submission.Inputs = append(submission.Inputs, &operatorv1.ChunkInput{Data: []byte{byte(i)}})
	}
	run, err := c.SubmitPipeline(t.Context(), submission)
	if err != nil {
		t.Fatal(err)
	}
	for chunks := map[uint32]bool{}; len(chunks) < 21; {
		task := <-s.tasks
		s.reportOf(task, 1, "")
		chunks[task.Spec.Chunk] = true
	}
	res, err := s.get("alice", &reportsRequest{Pipeline: run.Id})
	if err != nil || !res.Truncated || res.Reports[len(res.Reports)-1].Chunk != 19 {
		t.Errorf("got %v, %v; want the chunks up to 19", res, err)
	}
}

func TestDeletedWorkHasNoReports(t *testing.T) {
	s := startReporting(t)
	id := submitTwoLongChunks(t, dial(s.world, "alice"))
	task := s.report(1, "secret")
	s.expect(&reportsRequest{Pipeline: id}, "1 secret")
	deletion := ofPipeline(id)
	deletion.Cancel = true
	deleteNow(t, s.world, "alice", deletion)
	for _, req := range []*reportsRequest{{Pipeline: id}, {Job: task.Job}, {Job: task.Spec.Segment.Job}} {
		s.expect(req, "ended")
	}
}

func TestInvalidRequestsForReports(t *testing.T) {
	s := startReporting(t)
	for _, req := range []*reportsRequest{{}, {Job: "a", Pipeline: "b"}, {Job: "a", Chunk: new(uint32(0))}, {Job: "../a"}} {
		if _, err := s.get("alice", req); connect.CodeOf(err) != connect.CodeInvalidArgument {
			t.Errorf("the request %v gives %v", req, err)
		}
	}
}
