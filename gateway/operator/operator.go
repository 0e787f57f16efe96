// Package operator implements the API for people and programs that submit work. It serves the
// Connect API (gRPC, gRPC-Web and JSON over HTTP from one schema), blobs by hash, audits, health
// checks, and public access to the ledger that is shared with other orchestrators.
//
// The API guarantees that:
//
//   - A change is acknowledged only after it is durable.
//   - Every error is typed: it has a Connect code and an ErrorInfo with a reason.
//   - A client sees only the work of its own tenants and can refer only to their content (see
//     owners.go).
//   - A result stays hidden until its job is decided. Package secrecy defines which data is hidden.
//   - Anonymous clients, which use the ledger without a token, have separate limits, so they cannot
//     use up the request capacity of callers with tokens (see anonymous.go).
//
// Each service of the schema has a type of its own, beside which a declaration states its roles, limits and error
// codes (see service.go). The parts that several services use are listed in components.go.
//
// The API makes no decisions and stores no state of its own. It reads entities from the log, lists
// from the [Catalogue], and the ledger through the [Ledger] interface. Watches see the events that
// this process appends. The handler does not implement TLS; that is left to the server or to a
// proxy.
package operator

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"connectrpc.com/connect"
	"connectrpc.com/grpchealth"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/projections/tenants"
)

// API is the HTTP handler for all services. Serve it with NewServer. Close it before shutting the
// server down, so that open streams end with an error.
type API struct {
	*localCalls

	shared   *components
	auth     *authenticator
	history  string // see historyHeader
	requests requestCounts

	end     context.CancelCauseFunc // ends shared.closed, and with it every stream
	stop    func()                  // unregisters shared.observe from the host
	handler http.Handler
}

// New returns an API that uses deps. It loads the tokens, the admitted modules and the policy before it
// returns, so the catalogue must have caught up with the log.
func New(ctx context.Context, cfg Config, deps Deps) (*API, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	for name, missing := range map[string]bool{
		"orchestrator": deps.Orchestrator == nil, "log": deps.Log == nil, "blobs": deps.Blobs == nil,
		"catalogue": deps.Catalogue == nil, "module trial": deps.Trial == nil,
	} {
		if missing {
			return nil, fmt.Errorf("%w: missing dependency: %s", ErrConfig, name)
		}
	}
	cfg = cfg.withDefaults()
	if deps.Tenants == nil {
		deps.Tenants = tenants.NewDirectory(deps.Log, deps.Cluster != nil)
	}
	if deps.Address == nil {
		deps.Address = addressOf
	}
	if deps.Rules == nil {
		deps.Rules = func() uint32 { return actors.Rules }
	}
	closed, end := context.WithCancelCause(context.Background())
	shared := newComponents(closed, cfg, deps)
	a := &API{
		shared:   shared,
		auth:     shared.auth,
		history:  historyID(deps.Restore),
		requests: newRequestCounts(),
		end:      end,
	}
	var provide func(runtime string) error
	if deps.Runtimes != nil {
		provide = a.provideRuntime
	}
	a.localCalls = &localCalls{localServices: newLocalServices(shared, provide), localAdmin: a.auth.localAdmin}
	a.stop = sync.OnceFunc(deps.Orchestrator.Observe(shared.observe)) // Observe before loading, so that no fact is missed.
	if err := a.load(ctx); err != nil {
		a.Close()
		return nil, err
	}
	a.handler = a.routes()
	return a, nil
}

// provideRuntime lets Deps.Runtimes register a runtime with an admin's rights.
func (a *API) provideRuntime(name string) error {
	admin := a.auth.newCaller(Token{Name: providerName, Role: Admin})
	return a.shared.deps.Runtimes.Provide(withCaller(a.shared.closed, admin), a, name)
}

func (a *API) load(ctx context.Context) error {
	if err := a.loadTokens(ctx); err != nil {
		return err
	}
	if err := a.shared.modules.load(ctx, a.shared.deps.Catalogue); err != nil {
		return fmt.Errorf("load modules: %w", err)
	}
	if err := a.shared.policies.load(ctx); err != nil {
		return fmt.Errorf("load policy: %w", err)
	}
	return nil
}

// Paths returns the patterns of all routes that the API serves, for mounting it on a larger mux.
func Paths() []string {
	paths := []string{
		"/grpc.health.v1.Health/", "GET /blob/{sha256}", mirrorRoute, outputRoute, "GET /healthz", "GET /readyz",
	}
	for _, s := range services {
		paths = append(paths, s.path())
	}
	return paths
}

// ServeHTTP serves the Connect services, the blobs and the health checks.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set(historyHeader, a.history)
	a.handler.ServeHTTP(w, r)
}

// Close ends every stream with CodeUnavailable. It does not wait for the handlers to return; the
// server's shutdown does that. Close is idempotent.
func (a *API) Close() {
	a.stop()
	a.end(errClosing)
}

func (a *API) routes() http.Handler {
	opts := connect.WithHandlerOptions(
		strictDecoding,
		connect.WithRequestGate(a.gate),
		connect.WithCompressMinBytes(1024),
		fastGzip,
		connect.WithInterceptors(apiInterceptor{a}),
		connect.WithRecover(func(_ context.Context, spec connect.Spec, _ http.Header, p any) error {
			return toConnect(fmt.Errorf("panic in %s: %v", spec.Procedure, p))
		}),
	)
	mux := http.NewServeMux()
	for _, s := range services {
		limit := a.shared.cfg.MaxRequestBytes
		if s.requestBytes != nil {
			limit = s.requestBytes(limit)
		}
		mux.Handle(s.handler(a, connect.WithHandlerOptions(opts, connect.WithReadMaxBytes(limit))))
	}
	blobs := newBlobServer(a.shared)
	mux.Handle(grpchealth.NewHandler(healthChecker{a}, strictDecoding, connect.WithReadMaxBytes(4096)))
	mux.HandleFunc("GET /blob/{sha256}", blobs.serveBlob)
	mux.HandleFunc(mirrorRoute, blobs.serveBlob)
	mux.HandleFunc(outputRoute, a.serveOutput)
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", a.serveReady)
	h := limitConcurrency(a.shared.cfg, a.limitAnonymous(mux), mux)
	if a.auth.localAdmin != nil {
		h = localOnly(h)
	}
	return a.requests.count(h)
}

// apiInterceptor converts errors to Connect errors and accounts for responses to anonymous clients.
// For streams, it enforces the limit per token, sends heartbeats, and ends them when the API is
// closed.
type apiInterceptor struct{ api *API }

func (d apiInterceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		if err := d.api.refuseDuringOutage(ctx, req.Spec()); err != nil {
			return nil, noteError(ctx, ownDeadline(ctx, err))
		}
		res, err := next(ctx, req)
		if err != nil {
			err = d.api.shared.entities.explainDropped(ctx, err)
			return nil, noteError(ctx, ownDeadline(ctx, err))
		}
		if v := anonymousRequestOf(ctx); v != nil {
			m, _ := res.Any().(proto.Message)
			if err := v.reserveResponse(proto.Size(m)); err != nil {
				return nil, noteError(ctx, err)
			}
		}
		return res, nil
	}
}

func (d apiInterceptor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (d apiInterceptor) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		err := d.api.runStream(ctx, func(ctx context.Context) error {
			out := newHeartbeatConn(conn, procedures[conn.Spec().Procedure].heartbeat, d.api.shared.cfg.Heartbeat)
			defer out.stop()
			return next(ctx, out)
		})
		err = d.api.shared.entities.explainDropped(ctx, err)
		return noteError(ctx, ownDeadline(ctx, err))
	}
}

// runStream runs a streaming call within its token's limit of streams, and ends it when the API is closed
// or the token is no longer valid.
func (a *API) runStream(ctx context.Context, run func(context.Context) error) error {
	c := callerOf(ctx)
	if !c.streams.acquire() {
		return errStreams
	}
	defer c.streams.release()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(a.shared.closed, func() { cancel(errClosing) })()
	defer c.onLapse(cancel)()
	err := run(ctx)
	for _, cause := range []error{errClosing, errRevoked, errExpired, errBadToken, errTokenChanged} {
		if err != nil && errors.Is(context.Cause(ctx), cause) {
			return cause
		}
	}
	return err
}

// ready returns an error if the process cannot serve requests.
func (a *API) ready(ctx context.Context) error {
	if a.shared.closed.Err() != nil {
		return errClosing
	}
	if a.shared.deps.Ready == nil {
		return nil
	}
	return a.shared.deps.Ready(ctx)
}

func (a *API) serveReady(w http.ResponseWriter, r *http.Request) {
	if err := a.ready(r.Context()); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ready")
}

// healthChecker implements the gRPC health protocol. It reports serving exactly when /readyz
// reports ready.
type healthChecker struct{ api *API }

func (c healthChecker) Check(ctx context.Context, req *grpchealth.CheckRequest) (*grpchealth.CheckResponse, error) {
	known := req.Service == ""
	for _, s := range services {
		known = known || string(s.name) == req.Service
	}
	if !known {
		return nil, toConnect(fmt.Errorf("%w: service %q", errNotFound, req.Service))
	}
	status := grpchealth.StatusServing
	if c.api.ready(ctx) != nil {
		status = grpchealth.StatusNotServing
	}
	return &grpchealth.CheckResponse{Status: status}, nil
}
