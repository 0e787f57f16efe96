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

	"github.com/shardy-network/orchestrator/gateway/apischema"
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

// An UnknownOutcomeError is the error of a submission that may have been accepted, because one of its
// attempts has ended without a definite answer. It is safe to repeat with the same request IDs.
type UnknownOutcomeError struct {
	RequestIDs []string // of the pipeline, or of each job in order
	Err        error    // the reason why the attempts have ended
}

func (e *UnknownOutcomeError) Error() string { return e.Err.Error() + "; " + e.Outcome() }

func (e *UnknownOutcomeError) Unwrap() error { return e.Err }

// Outcome returns the part of the error's text that does not describe Err.
func (e *UnknownOutcomeError) Outcome() string {
	if len(e.RequestIDs) == 1 {
		return unknownOutcome(e.RequestIDs[0])
	}
	return fmt.Sprintf("the orchestrator may or may not have accepted the %d jobs", len(e.RequestIDs))
}

func unknownOutcome(requestID string) string {
	return "the orchestrator may or may not have accepted the submission with the request ID " + requestID
}

// mayHaveExecuted reports whether an attempt has failed in a way that leaves its effect unknown.
func mayHaveExecuted(err error) bool {
	if err == nil || wasNotExecuted(err) {
		return false
	}
	return isIndefinite(connect.CodeOf(err)) || Reason(err) == "" && isConnectionError(err)
}

func isIndefinite(code connect.Code) bool {
	return slices.Contains([]connect.Code{
		connect.CodeUnavailable, connect.CodeDeadlineExceeded, connect.CodeCanceled, connect.CodeUnknown, connect.CodeInternal,
	}, code)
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
	call := f.retryTransient(next)
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		switch req := req.(type) {
		case *connect.Request[operatorv1.SubmitJobsRequest]:
			return f.submitJobs(ctx, req, next)
		case *connect.Request[operatorv1.SubmitPipelineRequest]:
			return f.submitPipeline(ctx, req, next)
		case *connect.Request[operatorv1.ChangePolicyRequest]:
			if req.Msg != nil && req.Msg.StatedFields == "" { // The caller's message type has every field.
				req.Msg = proto.CloneOf(req.Msg)
				req.Msg.StatedFields = apischema.Added
			}
		}
		return call(ctx, req)
	}
}

func (f failover) submitPipeline(ctx context.Context, req *connect.Request[operatorv1.SubmitPipelineRequest], next connect.UnaryFunc) (connect.AnyResponse, error) {
	if spec := req.Msg.GetSpec(); spec != nil && spec.RequestId == "" {
		req.Msg = proto.CloneOf(req.Msg)
		req.Msg.Spec.RequestId = f.RequestID("")
	}
	unknown := false
	res, err := f.retryTransient(func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		res, err := next(ctx, req)
		unknown = unknown || mayHaveExecuted(err)
		return res, err
	})(ctx, req)
	if err != nil && unknown {
		return nil, &UnknownOutcomeError{RequestIDs: []string{req.Msg.GetSpec().GetRequestId()}, Err: err}
	}
	return res, err
}

// submitJobs submits a batch. The orchestrator reports an outage for each job in a successful response, so
// the jobs that it could not accept are retried like a failed call.
func (f failover) submitJobs(ctx context.Context, req *connect.Request[operatorv1.SubmitJobsRequest], next connect.UnaryFunc) (connect.AnyResponse, error) {
	b := &jobBatch{jobs: slices.Clone(req.Msg.GetJobs()), next: next, unknown: make([]bool, len(req.Msg.GetJobs()))}
	for i, job := range b.jobs {
		if spec := job.GetSpec(); spec != nil && spec.RequestId == "" {
			b.jobs[i] = proto.CloneOf(job)
			b.jobs[i].Spec.RequestId = f.RequestID("")
		}
	}
	req.Msg = &operatorv1.SubmitJobsRequest{Jobs: b.jobs}
	defer func() { req.Msg.Jobs = b.jobs }()
	_, err := f.retryTransient(b.attempt)(ctx, req)
	if len(b.jobs) > 0 && !slices.Contains(b.unknown, false) {
		return nil, b.unknownOutcomeError(err)
	}
	if err != nil && !slices.ContainsFunc(b.results, isFinal) {
		return nil, err
	}
	// The caller needs the outcome of the other jobs. The rest keep their last refusal.
	f.submitted.Store(true)
	for i, j := range b.results {
		if b.unknown[i] {
			j.Detail += "; " + unknownOutcome(b.jobs[i].GetSpec().GetRequestId())
		}
	}
	return b.response, nil
}

// A jobBatch collects the results of the attempts to submit its jobs.
type jobBatch struct {
	jobs []*operatorv1.NewJob
	next connect.UnaryFunc

	response connect.AnyResponse        // the first response, or nil
	results  []*operatorv1.SubmittedJob // the list in that response, which later attempts update
	unknown  []bool                     // for each job, whether it may have been accepted without confirmation
}

// unknownOutcomeError returns the error for a batch in which no job's outcome is known. If err is nil, the
// attempts have ended with a refusal of each job.
func (b *jobBatch) unknownOutcomeError(err error) error {
	if err == nil {
		first := b.results[0]
		err = withReason(connect.Code(first.GetCode()), first.GetReason(), errors.New(first.GetDetail()))
	}
	e := &UnknownOutcomeError{Err: err}
	for _, job := range b.jobs {
		e.RequestIDs = append(e.RequestIDs, job.GetSpec().GetRequestId())
	}
	return e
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
	if mayHaveExecuted(err) {
		for _, at := range open {
			b.unknown[at] = true
		}
	}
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
		code := connect.Code(results[i].GetCode())
		b.results[at], b.unknown[at] = results[i], code != 0 && (b.unknown[at] || isIndefinite(code))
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
