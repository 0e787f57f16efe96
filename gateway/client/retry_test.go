package client

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"

	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

func serverError(code connect.Code, reason string, metadata map[string]string) error {
	err := connect.NewError(code, errors.New("no leader"))
	info, _ := connect.NewErrorDetail(&errdetails.ErrorInfo{Reason: reason, Metadata: metadata})
	err.AddDetail(info)
	return err
}

var (
	errLogDown     = serverError(connect.CodeUnavailable, "LOG_UNAVAILABLE", nil)
	errOldTimeout  = serverError(connect.CodeDeadlineExceeded, "DEADLINE", nil)
	errNotExecuted = serverError(connect.CodeUnavailable, "LOG_UNAVAILABLE", map[string]string{"executed": "false"})
)

// An election is an orchestrator whose calls fail with err for some time.
type election struct {
	err   error
	lasts time.Duration
	delay time.Duration // before each failure

	begin    time.Time
	mu       sync.Mutex
	messages []string
	silence  time.Duration // until the first message
}

func (e *election) fail(ctx context.Context) error {
	if time.Since(e.begin) >= e.lasts {
		return nil
	}
	select {
	case <-time.After(e.delay):
	case <-ctx.Done():
	}
	return e.err
}

var uncompressed = connect.WithCompressMinBytes(1 << 10)

func handleUnary[Req, Res any](mux *http.ServeMux, e *election, procedure string) {
	mux.Handle(procedure, connect.NewUnaryHandlerSimple(procedure, func(ctx context.Context, _ *Req) (*Res, error) { return new(Res), e.fail(ctx) }, uncompressed))
}

func (e *election) dial(t *testing.T, addresses int) *Client {
	return e.dialAt(t, []string{"http://anna.invalid", "http://bert.invalid", "http://carl.invalid"}[:addresses]...)
}

func (e *election) dialAt(t *testing.T, addresses ...string) *Client {
	mux := http.NewServeMux()
	handleUnary[operatorv1.GetStatusRequest, operatorv1.GetStatusResponse](mux, e, op.SystemServiceGetStatusProcedure)
	handleUnary[operatorv1.SubmitPipelineRequest, operatorv1.SubmitPipelineResponse](mux, e, op.PipelineServiceSubmitPipelineProcedure)
	handleUnary[operatorv1.CancelJobRequest, operatorv1.CancelJobResponse](mux, e, op.JobServiceCancelJobProcedure)
	handleUnary[operatorv1.PutBlobRequest, operatorv1.PutBlobResponse](mux, e, op.ModuleServicePutBlobProcedure)
	mux.Handle(op.JobServiceWatchJobsProcedure, connect.NewServerStreamHandlerSimple(op.JobServiceWatchJobsProcedure,
		func(ctx context.Context, _ *operatorv1.WatchJobsRequest, out *connect.ServerStream[operatorv1.WatchJobsResponse]) error {
			_ = out.Send(&operatorv1.WatchJobsResponse{Position: 7})
			return e.fail(ctx)
		}, uncompressed))
	c := dialHandler(t, mux.ServeHTTP, addresses...)
	c.notify = func(message string) {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.messages = append(e.messages, message); len(e.messages) == 1 {
			e.silence = time.Since(e.begin)
		}
	}
	e.begin = time.Now()
	return c
}

var retriedCalls = map[string]func(context.Context, *Client) error{
	"read": func(ctx context.Context, c *Client) error {
		_, err := c.GetStatus(ctx, &operatorv1.GetStatusRequest{})
		return err
	},
	"submission": func(ctx context.Context, c *Client) error {
		_, err := c.SubmitPipeline(ctx, &operatorv1.SubmitPipelineRequest{Spec: &eventv1.PipelineSpec{}})
		return err
	},
	"upload": func(ctx context.Context, c *Client) error {
		_, err := c.Upload(ctx, Chunks(strings.Fields("a b c d e f g h")), nil)
		return err
	},
	"stream": func(ctx context.Context, c *Client) error {
		for _, err := range Stream(ctx, c, func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.WatchJobsResponse], error) {
			return c.WatchJobs(ctx, &operatorv1.WatchJobsRequest{})
		}) {
			if err != nil {
				return err
			}
		}
		return nil
	},
}

// duringElection runs each kind of call against one and two addresses, and against this release and an earlier one.
func duringElection(t *testing.T, lasts, timeout time.Duration, check func(t *testing.T, e *election, took time.Duration, err error)) {
	for name, call := range retriedCalls {
		t.Run(name, func(t *testing.T) {
			for _, failure := range []error{errLogDown, errOldTimeout} {
				for addresses := 1; addresses <= 2; addresses++ {
					synctest.Test(t, func(t *testing.T) {
						e := &election{err: failure, lasts: lasts}
						ctx, cancel := context.WithTimeout(t.Context(), timeout)
						defer cancel()
						err := call(ctx, e.dial(t, addresses))
						t.Logf("%d addresses that answer %v", addresses, failure)
						check(t, e, time.Since(e.begin), err)
					})
				}
			}
		})
	}
}

func TestCallsResumePromptlyAfterAnElection(t *testing.T) {
	soaktest.SkipShort(t)
	duringElection(t, 5*time.Second, time.Hour, func(t *testing.T, e *election, took time.Duration, err error) {
		if err != nil || took > e.lasts+250*time.Millisecond || len(e.messages) != 2 ||
			!strings.Contains(e.messages[0], "no leader") || !strings.Contains(e.messages[1], "available again after 5s") {
			t.Errorf("%v after %s and the messages %q", err, took, e.messages)
		}
	})
}

func TestCallsGiveUpAfterThirtySeconds(t *testing.T) {
	soaktest.SkipShort(t)
	duringElection(t, time.Hour, 100*time.Second, func(t *testing.T, e *election, took time.Duration, err error) {
		if connect.CodeOf(err) != connect.CodeUnavailable || took.Truncate(time.Second) != retryTimeout {
			t.Errorf("%v after %s", err, took)
		}
	})
}

func TestRetriesEndAtTheCallersDeadline(t *testing.T) {
	const timeout = 3050 * time.Millisecond
	duringElection(t, time.Hour, timeout, func(t *testing.T, _ *election, took time.Duration, err error) {
		if connect.CodeOf(err) != connect.CodeDeadlineExceeded || took != timeout {
			t.Errorf("%v after %s", err, took)
		}
	})
}

func TestSlowFailuresCountTowardsTheThirtySeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &election{err: errLogDown, lasts: time.Hour, delay: 9 * time.Second}
		err := retriedCalls["read"](t.Context(), e.dial(t, 1))
		if took := time.Since(e.begin); !errors.Is(err, ErrUnavailable) || Reason(err) != "LOG_UNAVAILABLE" || took != retryTimeout {
			t.Errorf("%v after %s", err, took)
		}
	})
}

// An orchestrator whose log is frozen fails each call after about ten seconds.
func TestFrozenLogIsReportedAtOnceAndCountsTowardsTheThirtySeconds(t *testing.T) {
	for name, call := range retriedCalls {
		for addresses := 1; addresses <= 3; addresses++ {
			synctest.Test(t, func(t *testing.T) {
				e := &election{err: errLogDown, lasts: time.Hour, delay: 10 * time.Second}
				err := call(t.Context(), e.dial(t, addresses))
				took := time.Since(e.begin)
				if connect.CodeOf(err) != connect.CodeUnavailable || took.Truncate(time.Second) != retryTimeout || len(e.messages) != 1 || e.silence > e.delay {
					t.Errorf("%s at %d addresses: %v after %s, and %d messages after %s", name, addresses, err, took, len(e.messages), e.silence)
				}
			})
		}
	}
}

func TestSilentMemberIsRetriedIfTheOtherIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &election{err: errLogDown, lasts: 8 * time.Second, delay: 10 * time.Second}
		if err := retriedCalls["read"](t.Context(), e.dialAt(t, "http://anna.invalid", "http://down.invalid")); err != nil || len(e.messages) != 2 {
			t.Errorf("%v after %s and the messages %q", err, time.Since(e.begin), e.messages)
		}
	})
}

func TestTransfersOfAServedClientOutlastALongOutage(t *testing.T) {
	soaktest.SkipShort(t)
	for _, name := range []string{"upload", "stream"} {
		synctest.Test(t, func(t *testing.T) {
			e := &election{err: errLogDown}
			c := e.dial(t, 1)
			if err := retriedCalls["submission"](t.Context(), c); err != nil {
				t.Fatal(err)
			}
			e.lasts = 45 * time.Second
			if err := retriedCalls[name](t.Context(), c); err != nil || len(e.messages) != 2 {
				t.Errorf("%s: %v after the messages %q", name, err, e.messages)
			}
		})
	}
}

func TestCancellationIsRetriedOnlyIfItWasNotExecuted(t *testing.T) {
	for addresses := 1; addresses <= 2; addresses++ {
		for failure, retried := range map[error]bool{errNotExecuted: true, errLogDown: false, errOldTimeout: false} {
			synctest.Test(t, func(t *testing.T) {
				e := &election{err: failure, lasts: time.Second}
				_, err := e.dial(t, addresses).CancelJob(t.Context(), &operatorv1.CancelJobRequest{})
				if retried && err != nil || !retried && (!errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "may or may not")) {
					t.Errorf("%d addresses that answer %v: %v", addresses, failure, err)
				}
			})
		}
	}
}

func TestOtherFailuresAreNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &election{err: serverError(connect.CodeUnavailable, "BLOBS_UNAVAILABLE", nil), lasts: time.Second}
		if err := retriedCalls["read"](t.Context(), e.dial(t, 1)); err == nil || time.Since(e.begin) != 0 {
			t.Errorf("%v after %s", err, time.Since(e.begin))
		}
	})
}

func TestBatchRepeatsOnlyItsUnavailableJobs(t *testing.T) {
	for _, recovers := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			attempts := map[string]int{} // by request ID
			submit := func(_ context.Context, req *operatorv1.SubmitJobsRequest) (*operatorv1.SubmitJobsResponse, error) {
				res := new(operatorv1.SubmitJobsResponse)
				for _, job := range req.Jobs {
					attempts[job.Spec.RequestId]++
					result := &operatorv1.SubmittedJob{Id: string(job.Payload)}
					if result.Id == "second" && (!recovers || attempts[job.Spec.RequestId] < 3) {
						result = &operatorv1.SubmittedJob{Code: uint32(connect.CodeUnavailable), Detail: "no leader"}
					}
					res.Jobs = append(res.Jobs, result)
				}
				return res, nil
			}
			c := dialHandler(t, connect.NewUnaryHandlerSimple(op.JobServiceSubmitJobsProcedure, submit).ServeHTTP, "http://anna.invalid")
			shared := new(eventv1.JobSpec)
			res, err := c.SubmitJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{
				{Spec: &eventv1.JobSpec{RequestId: "given"}, Payload: []byte("first")},
				{Spec: shared, Payload: []byte("second")},
				{Spec: shared, Payload: []byte("third")},
			}})
			if err != nil {
				t.Fatal(err)
			}
			if len(attempts) != 3 || attempts["given"] != 1 || attempts[""] != 0 || shared.RequestId != "" {
				t.Errorf("attempts %v, and the caller's spec is %v", attempts, shared)
			}
			if res.Jobs[0].Id != "first" || (res.Jobs[1].Id == "second") != recovers || (res.Jobs[1].Code == 0) != recovers || res.Jobs[2].Id != "third" {
				t.Errorf("recovers %t: %v", recovers, res)
			}
		})
	}
}
