package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// RequestID returns the idempotency key for a submission: the given key, or a random one if that is
// empty. The client sets such a key in every submission, because it may have to repeat one that has
// failed, and a failed submission may still have been written.
func (c *Client) RequestID(given string) string {
	if given != "" {
		return given
	}
	return rand.Text()
}

func isSubmission(req connect.AnyRequest) bool {
	switch req.Any().(type) {
	case *operatorv1.SubmitJobsRequest, *operatorv1.SubmitPipelineRequest:
		return true
	}
	return false
}

// intercept adds request IDs, retries and failover to unary calls. It does not modify the caller's message.
func (f failover) intercept(next connect.UnaryFunc) connect.UnaryFunc {
	call := f.retryTransient(f.wrap(next))
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		switch req := req.(type) {
		case *connect.Request[operatorv1.SubmitJobsRequest]:
			return f.submitJobs(ctx, req, next)
		case *connect.Request[operatorv1.SubmitPipelineRequest]:
			if spec := req.Msg.GetSpec(); spec != nil && spec.RequestId == "" {
				req.Msg = proto.CloneOf(req.Msg)
				req.Msg.Spec.RequestId = f.RequestID("")
			}
		}
		return call(ctx, req)
	}
}

// submitJobs submits a batch. The orchestrator reports an outage for each job in a successful response, so
// the jobs that it could not accept are retried like a failed call.
func (f failover) submitJobs(ctx context.Context, req *connect.Request[operatorv1.SubmitJobsRequest], next connect.UnaryFunc) (connect.AnyResponse, error) {
	b := &jobBatch{jobs: slices.Clone(req.Msg.GetJobs()), next: next}
	for i, job := range b.jobs {
		if spec := job.GetSpec(); spec != nil && spec.RequestId == "" {
			b.jobs[i] = proto.CloneOf(job)
			b.jobs[i].Spec.RequestId = f.RequestID("")
		}
	}
	req.Msg = &operatorv1.SubmitJobsRequest{Jobs: b.jobs}
	defer func() { req.Msg.Jobs = b.jobs }()
	res, err := f.retryTransient(f.wrap(b.attempt))(ctx, req)
	if err == nil || !slices.ContainsFunc(b.results, isFinal) {
		return res, err
	}
	// The caller needs the outcome of the other jobs. The rest keep their last refusal.
	f.submitted.Store(true)
	return b.response, nil
}

// A jobBatch collects the results of the attempts to submit its jobs.
type jobBatch struct {
	jobs []*operatorv1.NewJob
	next connect.UnaryFunc

	response connect.AnyResponse        // the first response, or nil
	results  []*operatorv1.SubmittedJob // the list in that response, which later attempts update
}

// isFinal reports whether the result for a job would be the same in a further attempt.
func isFinal(j *operatorv1.SubmittedJob) bool {
	code := connect.Code(j.GetCode())
	return code != connect.CodeUnavailable && code != connect.CodeDeadlineExceeded
}

// attempt submits the jobs that have no final result. It returns the refusal of the first job that still has none.
func (b *jobBatch) attempt(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
	var open []int
	msg := req.Any().(*operatorv1.SubmitJobsRequest)
	msg.Jobs = nil
	for i, job := range b.jobs {
		if b.response == nil || !isFinal(b.results[i]) {
			open, msg.Jobs = append(open, i), append(msg.Jobs, job)
		}
	}
	res, err := b.next(ctx, req)
	if err != nil {
		return nil, err
	}
	results := res.Any().(*operatorv1.SubmitJobsResponse).Jobs
	if len(results) != len(open) {
		return nil, connect.NewError(connect.CodeDataLoss, fmt.Errorf("the orchestrator's response has %d jobs, want %d", len(results), len(open)))
	}
	if b.response == nil {
		b.response, b.results = res, results
	}
	for i, at := range open {
		b.results[at] = results[i]
	}
	for _, j := range results {
		if isFinal(j) {
			continue
		}
		// An earlier release gives no reason.
		return nil, unavailableBecause(cmp.Or(j.GetReason(), reasonLogUnavailable), errors.New(j.GetDetail()))
	}
	return b.response, nil
}
