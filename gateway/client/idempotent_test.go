package client

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

func TestUnknownOutcomeNamesTheRequestID(t *testing.T) {
	refused, hangs := serverError(connect.CodePermissionDenied, "ROLE", nil), errors.New("no answer")
	for name, c := range map[string]struct {
		first, later error
		timeout      time.Duration
		unknown      bool
	}{
		"retries end":          {errLogDown, errLogDown, time.Hour, true},
		"deadline in a pause":  {errLogDown, errNotExecuted, 3050 * time.Millisecond, true},
		"deadline in the call": {hangs, hangs, time.Second, true},
		"connection lost":      {errLogDown, connect.NewError(connect.CodeUnavailable, errors.New("closed")), time.Hour, true},
		"refused later":        {errLogDown, refused, time.Hour, true},
		"refused":              {refused, refused, time.Hour, false},
		"never executed":       {errNotExecuted, errNotExecuted, time.Hour, false},
	} {
		for _, kind := range []string{"job", "pipeline"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ids, failure := make(chan string, 1000), c.first
					fail := func(ctx context.Context, id string) (err error) {
						if err, failure = failure, c.later; err == hangs {
							defer func() { <-ctx.Done() }()
						}
						ids <- id
						return err
					}
					mux := http.NewServeMux()
					mux.Handle(op.JobServiceSubmitJobsProcedure, connect.NewUnaryHandlerSimple(op.JobServiceSubmitJobsProcedure,
						func(ctx context.Context, req *operatorv1.SubmitJobsRequest) (*operatorv1.SubmitJobsResponse, error) {
							return nil, fail(ctx, req.Jobs[0].Spec.RequestId)
						}))
					mux.Handle(op.PipelineServiceSubmitPipelineProcedure, connect.NewUnaryHandlerSimple(op.PipelineServiceSubmitPipelineProcedure,
						func(ctx context.Context, req *operatorv1.SubmitPipelineRequest) (*operatorv1.SubmitPipelineResponse, error) {
							return nil, fail(ctx, req.Spec.RequestId)
						}))
					api := dialHandler(t, mux.ServeHTTP, "http://anna.invalid")
					ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
					defer cancel()
					var err error
					if kind == "job" {
						_, err = api.SubmitJobs(ctx, &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{{Spec: &eventv1.JobSpec{}}}})
					} else {
						err = retriedCalls["submission"](ctx, api)
					}
					if id := <-ids; err == nil || strings.Contains(err.Error(), id) != c.unknown || strings.Contains(err.Error(), "may or may not") != c.unknown {
						t.Errorf("request ID %s: %v", id, err)
					}
				})
			})
		}
	}
}

func TestBatchNamesTheRequestIDOfAJobWithAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := map[string]int{}
		submit := func(_ context.Context, req *operatorv1.SubmitJobsRequest) (*operatorv1.SubmitJobsResponse, error) {
			res := new(operatorv1.SubmitJobsResponse)
			for _, job := range req.Jobs {
				code, reason := connect.CodeResourceExhausted, "FULL"
				if attempts[job.Spec.RequestId]++; job.Spec.RequestId != "refused" && attempts[job.Spec.RequestId] == 1 {
					code, reason = connect.CodeUnavailable, reasonLogUnavailable
				}
				res.Jobs = append(res.Jobs, &operatorv1.SubmittedJob{Code: uint32(code), Reason: reason, Detail: "no"})
			}
			return res, nil
		}
		c := dialHandler(t, connect.NewUnaryHandlerSimple(op.JobServiceSubmitJobsProcedure, submit).ServeHTTP, "http://anna.invalid")
		job := func(id string) *operatorv1.NewJob { return &operatorv1.NewJob{Spec: &eventv1.JobSpec{RequestId: id}} }
		res, err := c.SubmitJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{job("refused"), job("second")}})
		if err != nil || res.Jobs[0].Detail != "no" || !strings.Contains(res.Jobs[1].Detail, "request ID second") {
			t.Errorf("%v, %v", res, err)
		}
		_, err = c.SubmitJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{job("only")}})
		if connect.CodeOf(err) != connect.CodeResourceExhausted || Reason(err) != "FULL" || !strings.Contains(err.Error(), "request ID only") {
			t.Errorf("a single job: %v", err)
		}
	})
}
