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
)

// api is the whole operator API.
type Client struct {
	op.JobServiceClient
	op.PipelineServiceClient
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

// answers remembers whether any orchestrator has ever answered, and whether one has accepted work from this command.
type callHistory struct{ answered, submitted atomic.Bool }

// dial reads the settings; the first call connects.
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

// dialAt speaks to an orchestrator, or to whichever of several serves.
func DialAt(token string, all ...string) *Client {
	addresses, history := &AddressList{all: all}, new(callHistory)
	h, at := routingClient{&http.Client{Transport: bearerTransport{token, sharedTransport}}, addresses}, all[0]
	opts := connect.WithInterceptors(failover{addresses, history}, retryLedgerReads)
	return &Client{
		op.NewJobServiceClient(h, at, opts), op.NewPipelineServiceClient(h, at, opts), op.NewModuleServiceClient(h, at, opts),
		op.NewWorkerServiceClient(h, at, opts), op.NewDeadLetterServiceClient(h, at, opts),
		op.NewEventServiceClient(h, at, opts), op.NewAuditServiceClient(h, at, opts), op.NewSystemServiceClient(h, at, opts),
		op.NewLedgerServiceClient(h, at, opts), op.NewMeshServiceClient(h, at, opts), op.NewClusterServiceClient(h, at, opts),
		addresses, history,
	}
}

// uploads is how many chunks travel at once.
const ParallelUploads = 8

// connections are kept while an upload uses them.
var sharedTransport = func() *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.MaxIdleConnsPerHost = ParallelUploads
	return t
}()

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

// insistent asks again when the ledger's door says that this address has asked too often: to verify a ledger is to read all
// of it.
var retryLedgerReads = connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		for wait := 100 * time.Millisecond; ; wait = min(2*wait, 2*time.Second) {
			res, err := next(ctx, req)
			if connect.CodeOf(err) != connect.CodeResourceExhausted || req.Spec().IdempotencyLevel != connect.IdempotencyNoSideEffects ||
				!isLedgerProcedure(req.Spec().Procedure) || isRefusal(err) {
				return res, err
			}
			select {
			case <-time.After(max(wait, min(retryDelay(err), 30*time.Second))):
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}
	}
})

// retryDelay is when the door says that one may come back; 0 when it does not.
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

// receive hands every message of a stream to do, until the stream ends, or do says stop.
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

// closed tells a connection that was closed in the middle of a request, which connect reports as cancelled, from a request
// that was given up here.
func mapClosedConnection(ctx context.Context, err error) error {
	if e, ok := errors.AsType[*connect.Error](err); ok && e.Code() == connect.CodeCanceled && len(e.Details()) == 0 && ctx.Err() == nil {
		return connect.NewError(connect.CodeUnavailable, errors.New("the connection was closed"))
	}
	return err
}

// broken says in plain words that the connection ended in the middle of a stream.
func explainStreamError(err error) error {
	if e, ok := errors.AsType[*connect.Error](err); ok && len(e.Details()) == 0 && strings.Contains(e.Message(), "EOF") {
		return Exitf(ExitUnavailable, "the connection to the orchestrator broke: %w", err)
	}
	return err
}
