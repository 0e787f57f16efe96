package operator_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// longJob runs for a day, which the default max_fuel allows only in segments.
func longJob(t *testing.T, c clients) *operatorv1.NewJob {
	m := mustAdmit(t, c, &admitRequest{Module: echoProgram(t, link.Settings{}), Program: &operatorv1.Program{Resumable: true}})
	return &operatorv1.NewJob{Payload: []byte("in"), Spec: &eventv1.JobSpec{Module: m.Name, FuelLimit: 864e12, SegmentFuel: 12e11}}
}

func mustGetJob(t *testing.T, c clients, id string) *operatorv1.Job {
	t.Helper()
	res, err := c.GetJob(t.Context(), &operatorv1.GetJobRequest{Id: id})
	if err != nil {
		t.Fatal(err)
	}
	return res.Job
}

// segmentWorkers answers one segment at a time.
type segmentWorkers struct {
	t     *testing.T
	world *operatortest.World
	tasks chan actors.Task
}

func holdSegments(t *testing.T) segmentWorkers {
	s := segmentWorkers{t: t, world: operatortest.Start(t, configWithTokens()), tasks: make(chan actors.Task, 64)}
	s.world.Do(func(_ *operatortest.World, task actors.Task) { s.tasks <- task })
	return s
}

// answer ends both replicas of the current segment after its whole length. It returns the fuel used before it.
func (s segmentWorkers) answer(kind framing.Kind) (before uint64) {
	w := s.world
	for range 2 {
		task := <-s.tasks
		input, getErr := w.Blobs.Get(s.t.Context(), [32]byte(task.Spec.Input.Sha256), 1<<20)
		_, end, _ := framing.CutTrailer(input)
		before = end.Used
		end.Kind = kind
		end.Used += 12e11
		ref, err := w.Blobs.Put(s.t.Context(), end.After([]byte("body")))
		if err := errors.Join(getErr, err); err != nil {
			s.t.Fatal(err)
		}
		w.Host.Tell(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: &eventv1.ReturnResult{
			Token: task.Token, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 12e11,
			Output: &eventv1.BlobRef{Sha256: ref.Sum[:], Size: ref.Size}, Attestation: bytes.Repeat([]byte{1}, 64),
		}}}, nil)
	}
	return before
}

func TestSpecsWithSegments(t *testing.T) {
	w := holdSegments(t).world
	c := dial(w, "alice")
	job := longJob(t, c)
	refused := func(want string, change func(*eventv1.JobSpec)) {
		bad := proto.CloneOf(job)
		change(bad.Spec)
		res, err := c.SubmitJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{bad}})
		if err != nil || !strings.Contains(res.Jobs[0].Detail, want) {
			t.Errorf("got %v, %v; want %q", res, err, want)
		}
	}
	refused("needs a resumable module", func(s *eventv1.JobSpec) { s.Module = w.Module(t) })
	refused("max_fuel", func(s *eventv1.JobSpec) { s.SegmentFuel = 0 })
	refused("max_fuel", func(s *eventv1.JobSpec) { s.SegmentFuel = 2e14 })
	refused("use longer ones", func(s *eventv1.JobSpec) { s.SegmentFuel = 1 })
	refused("must not be set", func(s *eventv1.JobSpec) { s.Segment = &eventv1.SegmentOf{} })
	refused("must not be set", func(s *eventv1.JobSpec) { s.Continues = "other" })
	refused("must not be set", func(s *eventv1.JobSpec) { s.MaxStateBytes = 1 })

	p := policy.Default()
	stateBytes := func(request string) uint32 {
		if _, err := dial(w, "root").ChangePolicy(t.Context(), &operatorv1.ChangePolicyRequest{Policy: p, Reason: "test"}); err != nil {
			t.Fatal(err)
		}
		job.Spec.RequestId = request
		return mustGetJob(t, c, submit(t, c, job)[0]).Spec.MaxStateBytes
	}
	p.MaxOutputBytes = 5 << 20
	first := stateBytes("first")
	p.Admission.MaxChunkBytes = 3 << 20
	if again, second := stateBytes("first"), stateBytes("second"); first != 5<<20 || again != first || second != 2<<20 {
		t.Errorf("the states may have %d, %d and %d bytes, want 5, 5 and 2 MiB", first, again, second)
	}
	p.Standard.MaxWrongPerMillion = 1000
	stateBytes("first")
	refused("allowance", func(s *eventv1.JobSpec) { s.RequestId = "" })
}

func TestOnlyItsChunkControlsASegment(t *testing.T) {
	s := holdSegments(t)
	c := dial(s.world, "alice")
	id := submit(t, c, longJob(t, c))[0]
	s.answer(framing.State)
	current := (<-s.tasks).Job
	res, err := c.ExplainJob(t.Context(), &operatorv1.ExplainJobRequest{Id: id})
	wantText(t, fmt.Sprint(res.GetLines(), err), "computed 2m0s of at most 24h0m0s, in 1 segment", current, "in the hands of worker")

	_, err = c.CancelJob(t.Context(), &operatorv1.CancelJobRequest{Id: current})
	wantCode(t, "cancel", err, connect.CodeFailedPrecondition, "SEGMENT")
	_, err = c.EditDeadLetter(t.Context(), editOf(current, &operatorv1.DeadLetterEdit{Priority: new(int32(1))}))
	wantCode(t, "edit", err, connect.CodeFailedPrecondition, "SEGMENT")
	wantOutcome(t, requeue(t, c, "test", current), connect.CodeFailedPrecondition, "SEGMENT")
	_, err = dial(s.world, "bob").GetJob(t.Context(), &operatorv1.GetJobRequest{Id: current})
	wantCode(t, "another tenant", err, connect.CodeNotFound, "NOT_FOUND")

	state := mustGetJob(t, c, current).Spec.Input
	for _, token := range []string{"", "bob"} {
		res, err := operatortest.Client(token).Get(fmt.Sprintf("%s/blob/%x", s.world.URL, state.Sha256))
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode == http.StatusOK {
			t.Errorf("the token %q gives access to the state", token)
		}
	}
}

func TestHigherLimitContinuesFromTheLastState(t *testing.T) {
	for _, how := range []string{"resume", "edit"} {
		t.Run(how, func(t *testing.T) {
			s := holdSegments(t)
			c := dial(s.world, "alice")
			template := longJob(t, c).Spec
			template.FuelLimit = 2e12
			res, err := c.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{
				Spec:   &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{Template: template}}},
				Inputs: []*operatorv1.ChunkInput{{Data: []byte("in")}},
			})
			if err != nil {
				t.Fatal(err)
			}
			s.answer(framing.State)
			chunk := awaitPipeline(t, c, res.Id, func(p *operatorv1.Pipeline) bool { return len(p.Progress) > 0 }).Progress[0]
			if own := mustGetJob(t, c, chunk.Job).Progress; chunk.Fuel != 12e11 || !proto.Equal(chunk, own) {
				t.Errorf("the pipeline shows %v, and the job %v", chunk, own)
			}
			s.answer(framing.State)
			awaitPipelineEnd(t, c, res.Id)

			if how == "edit" {
				_, err = c.EditDeadLetter(t.Context(), editOf(chunk.Job, &operatorv1.DeadLetterEdit{FuelLimit: new(uint64(864e12))}))
			} else {
				outcomes := op.NewPipelineOutcomeServiceClient(operatortest.Client("alice"), s.world.URL)
				for _, limit := range []uint64{1e12, 1e17} {
					_, err = outcomes.ResumePipeline(t.Context(), &operatorv1.ResumePipelineRequest{Id: res.Id, FuelLimit: limit})
					wantText(t, fmt.Sprint(err), "must be from 3m20s to 2184h32m0s")
				}
				_, err = outcomes.ResumePipeline(t.Context(), &operatorv1.ResumePipelineRequest{Id: res.Id, FuelLimit: 864e12})
			}
			if err != nil {
				t.Fatal(err)
			}
			awaitPipeline(t, c, res.Id, func(p *operatorv1.Pipeline) bool { return len(p.Progress) > 0 })
			if used := s.answer(framing.TooLarge); used != 24e11 {
				t.Errorf("the chunk has continued at %d fuel", used)
			}
			s.answer(framing.Result)
			wantText(t, awaitPipelineEnd(t, c, res.Id).SegmentWarning, "chunk 0", "too large", "more chunks")
			wantText(t, outputText(t, c, res.Id), "body")
		})
	}
}

func submitTwoLongChunks(t *testing.T, c clients) string {
	res, err := c.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{
		Spec:   &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{Template: longJob(t, c).Spec}}},
		Inputs: []*operatorv1.ChunkInput{{Data: []byte("a")}, {Data: []byte("b")}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return res.Id
}

func TestProgressOmitsAChunkAsSoonAsItHasEnded(t *testing.T) {
	s := holdSegments(t)
	chunks := []segmentWorkers{s, {t: t, world: s.world, tasks: make(chan actors.Task, 64)}}
	s.world.Do(func(_ *operatortest.World, task actors.Task) { chunks[task.Spec.Chunk].tasks <- task })
	c := dial(s.world, "alice")
	id := submitTwoLongChunks(t, c)
	chunks[0].answer(framing.State)
	chunks[1].answer(framing.State)
	awaitPipeline(t, c, id, func(p *operatorv1.Pipeline) bool { return len(p.Progress) == 2 })
	chunks[0].answer(framing.Result)
	p := awaitPipeline(t, c, id, func(p *operatorv1.Pipeline) bool { return p.Settled == 1 })
	if len(p.Progress) != 1 || p.Progress[0].Chunk != 1 {
		t.Errorf("the progress is %v, want only chunk 1", p.Progress)
	}
}

func TestDeletionOfASegmentNamesItsPipeline(t *testing.T) {
	s := holdSegments(t)
	id := submitTwoLongChunks(t, dial(s.world, "alice"))
	_, err := deletions(s.world, "alice").DeleteContent(t.Context(), ofJob((<-s.tasks).Job))
	wantText(t, fmt.Sprint(err), "is a segment in pipeline "+id)
}

func TestEditKeepsTheLimitOfAnInputTooLargeForSegments(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	w.Do(operatortest.Trap)
	p := policy.Default()
	p.MaxOutputBytes = 64 << 10 // This also limits a state.
	if _, err := dial(w, "root").ChangePolicy(t.Context(), &operatorv1.ChangePolicyRequest{Policy: p, Reason: "test"}); err != nil {
		t.Fatal(err)
	}
	c := dial(w, "alice")
	job := longJob(t, c)
	job.Payload = make([]byte, p.MaxOutputBytes)
	ids := submit(t, c, job)
	await(t, c, ids, operatorv1.JobState_JOB_STATE_DEAD_LETTERED)

	_, err := c.EditDeadLetter(t.Context(), editOf(ids[0], &operatorv1.DeadLetterEdit{FuelLimit: new(job.Spec.FuelLimit + 1)}))
	wantText(t, fmt.Sprint(err), "max_fuel")
	res, err := c.EditDeadLetter(t.Context(), editOf(ids[0], &operatorv1.DeadLetterEdit{Priority: new(int32(-1))}))
	if err != nil || res.Spec.FuelLimit != job.Spec.FuelLimit || res.Spec.SegmentFuel != 0 {
		t.Errorf("got %v, %v; want a job without segments and with the same limit", res.GetSpec(), err)
	}
}
