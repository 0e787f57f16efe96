package core

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"

	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// Client is a client for all services of the operator API.
type Client struct {
	op.JobServiceClient
	op.PipelineServiceClient
	op.PipelineInputServiceClient
	op.ModuleServiceClient
	op.WorkerServiceClient
	op.DeadLetterServiceClient
	op.EventServiceClient
	op.AuditServiceClient
	op.SystemServiceClient
	op.LedgerServiceClient
	op.MeshServiceClient
	op.ClusterServiceClient

	Addresses *AddressList
	*callHistory
}

// callHistory records whether any orchestrator has responded to this command, and whether one has
// accepted work from it.
type callHistory struct{ answered, submitted atomic.Bool }

// Dial returns a client for the address and token in effect. The client connects on its first call.
func (a *App) Dial() (*Client, error) {
	r, err := a.ResolveSettings()
	if err != nil {
		return nil, err
	}
	all, err := CleanAddresses(r.Address.Value)
	if err != nil {
		return nil, err
	}
	return DialAt(r.Token.Value, all...), nil
}

// DialAt returns a client that fails over between the given addresses, of which there must be at
// least one.
func DialAt(token string, all ...string) *Client {
	addresses, history := &AddressList{all: all}, new(callHistory)
	h, at := routingClient{&http.Client{Transport: bearerTransport{token, sharedTransport}}, addresses}, all[0]
	opts := connect.WithInterceptors(failover{addresses, h.Transport, history}, retryLedgerReads)
	return &Client{
		op.NewJobServiceClient(h, at, opts), op.NewPipelineServiceClient(h, at, opts), op.NewPipelineInputServiceClient(h, at, opts),
		op.NewModuleServiceClient(h, at, opts),
		op.NewWorkerServiceClient(h, at, opts), op.NewDeadLetterServiceClient(h, at, opts),
		op.NewEventServiceClient(h, at, opts), op.NewAuditServiceClient(h, at, opts), op.NewSystemServiceClient(h, at, opts),
		op.NewLedgerServiceClient(h, at, opts), op.NewMeshServiceClient(h, at, opts), op.NewClusterServiceClient(h, at, opts),
		addresses, history,
	}
}

// ParallelUploads is the number of chunks that are uploaded concurrently.
const ParallelUploads = 8

// sharedTransport keeps enough idle connections for all concurrent uploads to reuse theirs.
var sharedTransport = func() *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.MaxIdleConnsPerHost = ParallelUploads
	return t
}()

// bearerTransport adds the token, if there is one, to every request.
type bearerTransport struct {
	token string
	next  http.RoundTripper
}

func (b bearerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+b.token)
	}
	return b.next.RoundTrip(r)
}

// retryLedgerReads retries, with backoff, ledger reads that exceeded the server's rate limit.
// Verifying a ledger reads every block, so it can reach that limit in normal use.
var retryLedgerReads = connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		for wait := 100 * time.Millisecond; ; wait = min(2*wait, 2*time.Second) {
			res, err := next(ctx, req)
			if connect.CodeOf(err) != connect.CodeResourceExhausted || req.Spec().IdempotencyLevel != connect.IdempotencyNoSideEffects ||
				!isLedgerProcedure(req.Spec().Procedure) || isRefusal(err) {
				return res, err
			}
			if ctxtime.Sleep(ctx, max(wait, min(retryDelay(err), 30*time.Second))) != nil {
				return nil, context.Cause(ctx)
			}
		}
	}
})

// retryDelay returns the retry delay that the server attached to err, or 0 if there is none.
func retryDelay(err error) time.Duration {
	e, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return 0
	}
	for _, d := range e.Details() {
		if v, err := d.Value(); err == nil {
			if info, ok := v.(*errdetails.RetryInfo); ok {
				return info.GetRetryDelay().AsDuration()
			}
		}
	}
	return 0
}

// Receive calls do for each message of a stream until the stream ends or do returns true or an
// error. If err, the error from opening the stream, is not nil, Receive returns it.
func Receive[T any](stream *connect.ServerStreamForClient[T], err error, do func(*T) (stop bool, err error)) error {
	if err != nil {
		return err
	}
	defer stream.Close()
	for stream.Receive() {
		stop, err := do(stream.Msg())
		if err != nil || stop {
			return err
		}
	}
	return explainStreamError(stream.Err())
}

// mapClosedConnection returns an Unavailable error if the connection was closed during a request.
// Connect reports that case as a cancellation, so ctx is needed to distinguish it from a request
// that the caller cancelled.
func mapClosedConnection(ctx context.Context, err error) error {
	if e, ok := errors.AsType[*connect.Error](err); ok && e.Code() == connect.CodeCanceled && len(e.Details()) == 0 && ctx.Err() == nil {
		return connect.NewError(connect.CodeUnavailable, errors.New("the connection was closed"))
	}
	return err
}

// explainStreamError replaces a bare EOF error in the middle of a stream with a message that names
// the lost connection.
func explainStreamError(err error) error {
	if e, ok := errors.AsType[*connect.Error](err); ok && len(e.Details()) == 0 && strings.Contains(e.Message(), "EOF") {
		return Exitf(ExitUnavailable, "lost the connection to the orchestrator: %w", err)
	}
	return err
}
