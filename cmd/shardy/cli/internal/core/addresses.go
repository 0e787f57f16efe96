package core

import (
	"context"
	"crypto/rand"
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

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/redact"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// maxAddresses bounds how many orchestrators are named at once.
const maxAddresses = 64

// CleanAddresses takes one address or several with commas between them, each as [CleanAddress] does.
func CleanAddresses(text string) ([]string, error) {
	var all []string
	for part := range strings.SplitSeq(text, ",") {
		at, err := CleanAddress(strings.TrimSpace(part))
		if hidden := redact.Passwords(text); err != nil && hidden != text { // a comma may have cut a password in two
			return nil, Usagef("address %q: want http://host:port, with reserved characters escaped", hidden)
		}
		if err != nil {
			return nil, err
		}
		if !slices.Contains(all, at) {
			all = append(all, at)
		}
	}
	if len(all) > maxAddresses {
		return nil, Usagef("%d addresses: at most %d", len(all), maxAddresses)
	}
	return all, nil
}

// addresses are where the processes of one cluster answer: each takes every call. One is in use until it fails.
type AddressList struct {
	all []string // at least one

	mu    sync.Mutex
	index int // index of the one in use
}

func (l *AddressList) current() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.index
}

// leave goes on to the next address, unless somebody has left this one already.
func (l *AddressList) advance(failed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.index == failed {
		l.index = (failed + 1) % len(l.all)
	}
}

type addressIndexKey struct{}

// sender sends requests, which are made for the first address, to the one that their context names, or that is in use.
type routingClient struct {
	*http.Client
	addresses *AddressList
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
		r.URL, r.Host = u, u.Host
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

// reaching brings a call to an orchestrator that answers. Reads, and calls whose repetition changes nothing, are made again
// at the next address where one does not serve; any other only if nobody has heard it.
type failover struct {
	addresses *AddressList
	*callHistory
}

// ample is how long an address may take for a call that others could answer; the last one may take any time. A process that
// is frozen accepts connections and says nothing.
const failoverTimeout = 5 * time.Second

var errNoResponse = errors.New("no answer")

func (f failover) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		var failures allFailedError
		for {
			at := f.addresses.current()
			last := len(failures.errs) == len(f.addresses.all)-1
			res, err := callAddress(ctx, at, !last && expectsQuickResponse(req), next, req)
			if err == nil {
				f.answered.Store(true)
				switch req.Any().(type) {
				case *operatorv1.SubmitJobsRequest, *operatorv1.SubmitPipelineRequest:
					f.submitted.Store(true)
				}
				return res, nil
			}
			address := f.addresses.all[at]
			if ctx.Err() != nil || !shouldFailOver(err) {
				return res, explainCallError(address, req.Spec().Procedure, err)
			}
			f.addresses.advance(at)
			switch {
			case len(f.addresses.all) == 1:
				return res, explainCallError(address, req.Spec().Procedure, err)
			case !wasNotDelivered(err) && !isIdempotent(req):
				return res, Exitf(ExitUnavailable, "%s may have done it or not, so no other was asked: %w", address, err)
			}
			if failures.add(address, err); last {
				return res, &failures
			}
		}
	}
}

func callAddress(ctx context.Context, index int, limited bool, next connect.UnaryFunc, req connect.AnyRequest) (connect.AnyResponse, error) {
	callCtx := context.WithValue(ctx, addressIndexKey{}, index)
	if limited {
		var cancel context.CancelFunc
		callCtx, cancel = context.WithTimeoutCause(callCtx, failoverTimeout, errNoResponse)
		defer cancel()
	}
	res, err := next(callCtx, req)
	if err != nil && ctx.Err() == nil && callCtx.Err() != nil {
		err = connect.NewError(connect.CodeUnavailable, fmt.Errorf("%w within %s", errNoResponse, failoverTimeout))
	}
	return res, mapClosedConnection(ctx, err)
}

// isAway reports whether an error is of the way to an orchestrator, or says that this one cannot serve now.
func shouldFailOver(err error) bool {
	if isRefusal(err) { // the proxy of another address may accept the request, but credentials and paths are the same everywhere
		code := connect.CodeOf(err)
		return code == connect.CodeResourceExhausted || code == connect.CodeFailedPrecondition
	}
	return IsConnectionError(err) && connect.CodeOf(err) != connect.CodeResourceExhausted
}

// unheard reports whether nobody was there who could have heard a call.
func wasNotDelivered(err error) bool {
	e, ok := errors.AsType[*net.OpError](err)
	return ok && e.Op == "dial" || isRefusal(err)
}

// repeatable reports whether a call may be made twice: it changes nothing, carries a request id, or names what it makes by
// its content.
func isIdempotent(req connect.AnyRequest) bool {
	if req.Spec().IdempotencyLevel == connect.IdempotencyNoSideEffects {
		return true
	}
	switch m := req.Any().(type) {
	case *operatorv1.SubmitJobsRequest:
		return !slices.ContainsFunc(m.Jobs, func(j *operatorv1.NewJob) bool { return j.GetSpec().GetRequestId() == "" })
	case *operatorv1.SubmitPipelineRequest:
		return m.GetSpec().GetRequestId() != ""
	case *operatorv1.PutBlobRequest, *operatorv1.AdmitModuleRequest, *operatorv1.EditDeadLetterRequest, *operatorv1.SubmitTransactionRequest,
		*operatorv1.DrainNodeRequest:
		return true
	}
	return false
}

// requestID is what a submission carries: what the user has given, or, where it may be made again elsewhere, one of its own.
// With one address there is none, and the orchestrator chooses an id that suits it.
func (l *AddressList) RequestID(given string) string {
	if given != "" || len(l.all) == 1 {
		return given
	}
	return rand.Text()
}

// isBrief reports whether a call is answered soon by who can, whatever the line: it may be made again where it is not.
func expectsQuickResponse(req connect.AnyRequest) bool {
	_, large := req.Any().(*operatorv1.PutBlobRequest)
	return !large && !isLedgerProcedure(req.Spec().Procedure) && isIdempotent(req) // the ledger's are waited for, and read in bulk
}

func isLedgerProcedure(procedure string) bool {
	return strings.HasPrefix(procedure, "/"+op.LedgerServiceName+"/")
}

// explained says where nobody answered, or where there is no ledger or cluster.
func explainCallError(address, procedure string, err error) error {
	e, ok := errors.AsType[*connect.Error](err)
	switch {
	case !ok:
	case e.Code() == connect.CodeUnavailable && len(e.Details()) == 0:
		return Exitf(ExitUnavailable, "no orchestrator answers at %s%s: %w", address, startHint(address), err)
	case e.Code() == connect.CodeUnimplemented && (isLedgerProcedure(procedure) || strings.HasPrefix(procedure, "/"+op.MeshServiceName+"/")):
		return Exitf(ExitRefused, "the orchestrator at %s shares no ledger (serve --mesh): %w", address, err)
	case e.Code() == connect.CodeUnimplemented && strings.HasPrefix(procedure, "/"+op.ClusterServiceName+"/"):
		return Exitf(ExitRefused, "the orchestrator at %s is in no cluster (serve --cluster): %w", address, err)
	}
	return err
}

// startHint says how there would be an orchestrator on this machine.
func startHint(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
		return ""
	}
	return " (shardy dev starts one with workers)"
}

func (f failover) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (f failover) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

// unreached says why none of several addresses could serve.
type allFailedError struct {
	addresses []string
	errs      []error
}

func (u *allFailedError) add(at string, err error) {
	u.addresses, u.errs = append(u.addresses, at), append(u.errs, err)
}

func (u *allFailedError) Error() string {
	all := make([]string, len(u.errs))
	for i, err := range u.errs {
		all[i] = u.addresses[i] + ": " + err.Error()
	}
	return "none of the orchestrators serves: " + strings.Join(all, "; ")
}

func (u *allFailedError) Unwrap() []error { return u.errs }
