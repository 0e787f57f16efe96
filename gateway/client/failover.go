package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/apischema"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// An addressList holds the API addresses of the members of one cluster. Any member can serve any
// call. The client uses one address until it fails, and then moves on to the next.
type addressList struct {
	all []string // never empty

	mu    sync.Mutex
	index int // index of the current address; guarded by mu
}

func (l *addressList) current() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.index
}

// advance moves on to the next address, unless another call has already moved past the failed one.
func (l *addressList) advance(failed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.index == failed {
		l.index = (failed + 1) % len(l.all)
	}
}

// addressIndexKey is the context key for the index of the address that a request is sent to.
type addressIndexKey struct{}

// routingClient redirects requests, which the generated clients build for the first address. It
// sends each request to the address whose index is in the request's context, or else to the current
// address.
type routingClient struct {
	*http.Client
	addresses *addressList
}

func (c routingClient) Do(r *http.Request) (*http.Response, error) {
	at, ok := r.Context().Value(addressIndexKey{}).(int)
	if !ok {
		at = c.addresses.current()
	}
	if at != 0 {
		u, err := url.Parse(c.addresses.all[at] + strings.TrimPrefix(r.URL.String(), c.addresses.all[0]))
		if err != nil {
			return nil, err
		}
		r = r.Clone(r.Context())
		r.URL = u
		r.Host = u.Host
	}
	res, err := c.Client.Do(r)
	if err == nil {
		err = checkResponse(r, res)
	}
	if err != nil {
		return nil, err
	}
	return res, nil
}

// failover is an interceptor that retries a unary call at the next address when an orchestrator is
// unavailable. It always retries idempotent calls. It retries other calls only if the request was
// certainly not executed.
type failover struct {
	*Client
	transport http.RoundTripper // for health checks
}

// failoverTimeout is how long a quick call waits for one address while others remain to be tried.
// The last address has no such limit. The timeout is needed because a frozen process accepts
// connections but never responds.
const failoverTimeout = 5 * time.Second

// healthCheckInterval is the pause before each health check during an upload.
const healthCheckInterval = 5 * time.Second

var (
	errNoResponse      = errors.New("no response")
	errFailoverTimeout = fmt.Errorf("no response within %s", failoverTimeout)
)

func (f failover) wrap(next connect.UnaryFunc, observe failureObserver) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		var failures allFailedError
		for {
			at := f.addresses.current()
			last := len(failures.errs) == len(f.addresses.all)-1
			call := next
			if len(f.addresses.all) > 1 && isUpload(req) {
				call = f.whileResponsive(at, next)
			}
			if !last && isAdmission(req) {
				call = f.ifResponsive(at, call)
			}
			res, err := f.callThrottled(ctx, at, !last && expectsQuickResponse(req), call, req)
			if err == nil {
				f.answered.Store(true)
				f.served.Store(true)
				if isSubmission(req) {
					f.submitted.Store(true)
				}
				return res, nil
			}
			address := f.addresses.all[at]
			if ctx.Err() != nil || !shouldFailOver(err) {
				return res, explainUnreachable(address, err)
			}
			f.addresses.advance(at)
			switch {
			case len(f.addresses.all) == 1 && !isTransient(err):
				return res, explainUnreachable(address, err)
			case !wasNotExecuted(err) && !isIdempotent(req):
				return res, unavailablef("%s may or may not have executed the request, so it was not retried%s: %w",
					address, f.elsewhere(), err)
			}
			more := observe(err)
			if len(f.addresses.all) == 1 {
				return res, err
			}
			failures.add(address, err)
			if last || !more {
				return res, &failures
			}
		}
	}
}

func (f failover) elsewhere() string {
	if len(f.addresses.all) == 1 {
		return ""
	}
	return " at another address"
}

func callAddress(
	ctx context.Context, index int, limited bool, next connect.UnaryFunc, req connect.AnyRequest,
) (connect.AnyResponse, error) {
	callCtx := context.WithValue(ctx, addressIndexKey{}, index)
	if limited {
		var cancel context.CancelFunc
		callCtx, cancel = context.WithTimeoutCause(callCtx, failoverTimeout, errFailoverTimeout)
		defer cancel()
	}
	res, err := next(callCtx, req)
	if err = mapForeignTimeout(callCtx, err); err != nil && ctx.Err() == nil && callCtx.Err() != nil {
		err = connect.NewError(connect.CodeUnavailable, errFailoverTimeout)
	}
	return res, mapClosedConnection(ctx, err)
}

// whileResponsive wraps a call that may take any time. While the call lasts, it sends health checks to
// the same address, and ends the call as unavailable if none is answered for [streamIdleTimeout]. This
// distinguishes a frozen process from a slow link.
func (f failover) whileResponsive(index int, next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		ctx, watchdog := withIdleWatchdog(ctx, true)
		go func() {
			for ctxtime.Sleep(ctx, healthCheckInterval) == nil {
				if f.responds(ctx, index) {
					watchdog.start()
				}
			}
		}()
		res, err := next(ctx, req)
		return res, watchdog.end(err)
	}
}

// ifResponsive wraps a call so that it is made only if the address answers a health check within [failoverTimeout].
func (f failover) ifResponsive(index int, next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		check, cancel := context.WithTimeout(ctx, failoverTimeout)
		defer cancel()
		if !f.responds(check, index) && check.Err() != nil && ctx.Err() == nil {
			return nil, connect.NewError(connect.CodeUnavailable, errFailoverTimeout)
		}
		return next(ctx, req)
	}
}

// responds reports whether an address answers a health check. Any status counts, because a proxy may
// refuse the path.
func (f failover) responds(ctx context.Context, index int) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, f.addresses.all[index]+"/healthz", nil)
	if err != nil {
		return false
	}
	res, err := f.transport.RoundTrip(req)
	if err != nil {
		return false
	}
	res.Body.Close()
	return true
}

// shouldFailOver reports whether err is specific to one address: the connection failed, or that
// orchestrator cannot serve requests at the moment.
func shouldFailOver(err error) bool {
	// An HTTP error from a proxy may be specific to this address (a size limit or a redirect, for
	// example), so the next address is worth trying. Authentication and path errors would recur at
	// every address.
	if isRefusal(err) {
		code := connect.CodeOf(err)
		return code == connect.CodeResourceExhausted || code == connect.CodeFailedPrecondition
	}
	return isConnectionError(err) && connect.CodeOf(err) != connect.CodeResourceExhausted
}

// wasNotExecuted reports whether err proves that the request had no effect: it never reached an
// orchestrator, or the orchestrator has said so.
func wasNotExecuted(err error) bool {
	if all, ok := errors.AsType[*allFailedError](err); ok {
		return !slices.ContainsFunc(all.errs, func(err error) bool { return !wasNotExecuted(err) })
	}
	e, ok := errors.AsType[*net.OpError](err)
	return ok && e.Op == "dial" || isRefusal(err) || Reason(err) == "RATE" ||
		detail[*errdetails.ErrorInfo](err).GetMetadata()["executed"] == "false"
}

// isIdempotent reports whether a call is safe to repeat: it has no side effects, it is a
// submission, which always has a request ID, or repeating it has the same effect as sending
// it once.
func isIdempotent(req connect.AnyRequest) bool {
	spec := req.Spec()
	return spec.IdempotencyLevel != connect.IdempotencyUnknown || apischema.IdempotentProcedures(spec.Procedure)
}

// expectsQuickResponse reports whether [failoverTimeout] applies to a call. That requires that the
// call is safe to repeat and that a healthy orchestrator responds quickly even over a slow link.
func expectsQuickResponse(req connect.AnyRequest) bool {
	// Ledger calls may wait for a block or read in bulk.
	return !isUpload(req) && !isLedgerProcedure(req.Spec().Procedure) && isIdempotent(req)
}

// isUpload reports whether a call can carry chunks or shares the link with those that do, so that
// its duration depends on the link.
func isUpload(req connect.AnyRequest) bool {
	switch m := req.Any().(type) {
	case *operatorv1.PutBlobRequest, *operatorv1.PutBlobsRequest, *operatorv1.FindBlobsRequest,
		*operatorv1.JoinBlobsRequest, *operatorv1.AddChunksRequest,
		*operatorv1.FindBlocksRequest, *operatorv1.PutBlocksRequest, *operatorv1.JoinBlocksRequest:
		return true
	case *operatorv1.ReadBackupRecordsRequest, *operatorv1.ReadBackupContentRequest: // Their responses are as large.
		return true
	case *operatorv1.SubmitPipelineRequest:
		return len(m.Inputs) > 0
	}
	return isAdmission(req)
}

// isAdmission reports whether a call may carry a module and wait for its trial, which takes any time on a busy machine.
func isAdmission(req connect.AnyRequest) bool {
	switch m := req.Any().(type) {
	case *operatorv1.AdmitModuleRequest:
		return true
	case *operatorv1.ResolveRuntimeRequest:
		return m.Program != nil
	}
	return false
}

func isLedgerProcedure(procedure string) bool {
	return strings.HasPrefix(procedure, "/"+op.LedgerServiceName+"/") || strings.HasPrefix(procedure, "/"+op.ChainBackupServiceName+"/") ||
		strings.HasPrefix(procedure, "/"+op.VerdictServiceName+"/")
}
