package operator_test

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// streamedRun is a RunJobs call together with the results that it has received.
type streamedRun struct {
	*connect.BidiStreamForClientSimple[operatorv1.RunJobsRequest, operatorv1.RunJobsResponse]
	t         *testing.T
	submitted []*operatorv1.SubmittedJob
	ended     map[uint64]operatorv1.JobState
}

func runJobs(t *testing.T, w *operatortest.World, opts ...connect.ClientOption) *streamedRun {
	stream, err := op.NewJobStreamServiceClient(operatortest.HTTP2Client(t, "alice"), w.URL, opts...).RunJobs(t.Context())
	if err == nil {
		_, err = stream.Receive()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = stream.CloseRequest(), stream.CloseResponse() })
	return &streamedRun{BidiStreamForClientSimple: stream, t: t, ended: map[uint64]operatorv1.JobState{}}
}

// send ignores errors, because receive reports why the call has ended.
func (r *streamedRun) send(jobs ...*operatorv1.NewJob) {
	_ = r.Send(&operatorv1.RunJobsRequest{Jobs: jobs})
}

// receive reads one response and checks the ordering guarantees of the protocol.
func (r *streamedRun) receive() error {
	res, err := r.Receive()
	r.submitted = append(r.submitted, res.GetSubmitted()...)
	for _, end := range res.GetEnded() {
		if i := end.Index; i >= uint64(len(r.submitted)) || r.submitted[i].Id != end.Update.Id || r.ended[i] != 0 {
			r.t.Fatalf("outcome is early, duplicated or for another job: %v", end)
		}
		r.ended[end.Index] = end.Update.State
	}
	return err
}

func (r *streamedRun) awaitSubmitted(n int) {
	for len(r.submitted) < n {
		if err := r.receive(); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *streamedRun) end() (err error) {
	for err == nil {
		err = r.receive()
	}
	return err
}

func (r *streamedRun) finish() {
	r.t.Helper()
	if err := errors.Join(r.CloseRequest(), r.end()); !errors.Is(err, io.EOF) {
		r.t.Fatal(err)
	}
}

func TestRunJobsReportsEveryOutcome(t *testing.T) {
	soaktest.SkipShort(t)
	for name, opts := range map[string][]connect.ClientOption{"connect": nil, "json": {connect.WithProtoJSON()}, "grpc": {connect.WithGRPC()}} {
		t.Run(name, func(t *testing.T) {
			w := operatortest.Start(t, configWithTokens())
			module, r := w.Module(t), runJobs(t, w, opts...)
			foreign := newJob(module, "not hers")
			foreign.Spec.Tenant = "bob"
			for i := range 50 {
				r.send(newJob(module, fmt.Sprint(i)), foreign)
			}
			r.finish()
			if len(r.submitted) != 100 || len(r.ended) != 50 {
				t.Fatalf("%d submitted, %d ended", len(r.submitted), len(r.ended))
			}
			for i := range uint64(50) {
				got, err := result(t, dial(w, "alice"), r.submitted[2*i].Id)
				if got != fmt.Sprint(i) || r.ended[2*i] != verified || connect.Code(r.submitted[2*i+1].Code) != connect.CodePermissionDenied {
					t.Errorf("job %d is %v with %q, %v; the following job: %v", i, r.ended[2*i], got, err, r.submitted[2*i+1])
				}
			}
		})
	}
}

// A client resubmits its jobs after its call broke. One job has ended in the meantime and the other
// has not.
func TestRunJobsResubmission(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	module, alice := w.Module(t), dial(w, "alice")
	done, open := newJob(module, "done"), newJob(module, "open")
	done.Spec.RequestId, open.Spec.RequestId = "1", "2"
	ids := submit(t, alice, done)
	await(t, alice, ids, verified)
	review, err := events.Encode(events.Origin{ID: events.NewCommandID()}, []events.Fact{&eventv1.RefereeDecided{Again: true}})
	if err == nil { // Make sure that the verdict is not the job's last fact.
		_, err = w.Log.Append(t.Context(), actors.JobAddress(ids[0]).Stream(), events.Exists, review...)
	}
	if err != nil {
		t.Fatal(err)
	}
	w.Do(operatortest.Hold)
	ids = append(ids, submit(t, alice, open)...)

	r := runJobs(t, w)
	r.send(done, open, open)
	r.awaitSubmitted(3)
	w.Release(operatortest.Trap)
	r.finish()
	for i, want := range []operatorv1.JobState{verified, deadState, deadState} {
		if r.submitted[i].Id != ids[min(i, 1)] || r.ended[uint64(i)] != want {
			t.Errorf("%v is %v, want %v", r.submitted[i], r.ended[uint64(i)], want)
		}
	}
}

// TestRunJobsAppliesBackpressure waits for several heartbeats to verify that no further jobs are
// accepted. The call also outlasts ReadTimeout.
func TestRunJobsAppliesBackpressure(t *testing.T) {
	soaktest.SkipShort(t)
	cfg := configWithTokens()
	cfg.WatchQueue, cfg.Heartbeat, cfg.ReadTimeout = 4, 20*time.Millisecond, 20*time.Millisecond
	w := operatortest.Start(t, cfg)
	w.Do(operatortest.Hold)
	r := runJobs(t, w)
	jobs := slices.Repeat([]*operatorv1.NewJob{newJob(w.Module(t), "x")}, 10)
	r.send(jobs...)
	r.awaitSubmitted(4)
	for range 3 {
		if err := r.receive(); err != nil || len(r.submitted) != 4 {
			t.Fatalf("%d jobs were accepted, %v", len(r.submitted), err)
		}
	}
	w.Release(operatortest.Echo)
	r.send(jobs...)
	if r.finish(); len(r.ended) != 20 {
		t.Errorf("%d jobs ended", len(r.ended))
	}
}

func TestRunJobsReportsWhyItEnds(t *testing.T) {
	soaktest.SkipShort(t)
	w := operatortest.Start(t, configWithTokens())
	module, r := w.Module(t), runJobs(t, w)
	r.send(slices.Repeat([]*operatorv1.NewJob{newJob(module, "x")}, operator.MaxBatch+1)...)
	wantCode(t, "too many", r.end(), connect.CodeInvalidArgument, "")

	r = runJobs(t, w)
	r.send(newJob(module, strings.Repeat("x", 4<<20)))
	wantCode(t, "too large", r.end(), connect.CodeResourceExhausted, "")

	r = runJobs(t, w)
	w.API.Close()
	wantCode(t, "closed while the client is silent", r.end(), connect.CodeUnavailable, "")
}
