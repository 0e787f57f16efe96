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
	lru "github.com/hashicorp/golang-lru/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/gateway/operator/internal/gzipcache"
	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
	"github.com/shardy-network/orchestrator/projections/tenants"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// API is the HTTP handler for all services. Serve it with NewServer. Close it before shutting the
// server down, so that open streams end with an error.
type API struct {
	cfg     Config
	deps    Deps
	history string // see historyHeader

	auth        *authenticator
	tokens      *tokenFollower
	requests    requestCounts
	hub         *hub
	modules     *moduleIndex
	policies    *policyCache
	tenants     *tenantCache
	owners      *ownership.Registry
	validKeys   *lru.Cache[[32]byte, uint64]    // sizes of valid verification keys, by hash
	failures    *lru.Cache[string, *sharedView] // by pipeline; see failedPage
	trials      chan struct{}                   // semaphore for module validations
	audits      auditSemaphore
	anonymous   *anonymousClients
	blockHashes *hashIndex
	scans       semaphore // limits scans of blocks and accounts
	checks      semaphore // limits signature checks of transactions
	proofs      semaphore
	compressed  *gzipcache.Cache
	downloads   downloadCounts

	storedModules *lru.Cache[[32]byte, uint64] // the generation in which each was last found in the store

	ctx     context.Context // cancelled by Close, which ends every stream
	end     context.CancelCauseFunc
	stop    func() // unregisters observe from the host
	handler http.Handler
}

// schemaFiles are the protobuf files that define the API's services.
var schemaFiles = []protoreflect.FileDescriptor{
	operatorv1.File_shardy_operator_v1_operator_proto, operatorv1.File_shardy_operator_v1_ledger_proto,
	operatorv1.File_shardy_operator_v1_tenant_proto,
	operatorv1.File_shardy_operator_v1_deletion_proto,
	operatorv1.File_shardy_operator_v1_mesh_proto, operatorv1.File_shardy_operator_v1_cluster_proto,
	operatorv1.File_shardy_operator_v1_pool_proto,
	operatorv1.File_shardy_operator_v1_stream_proto, operatorv1.File_shardy_operator_v1_content_proto,
	operatorv1.File_shardy_operator_v1_backup_proto,
	operatorv1.File_shardy_operator_v1_input_proto, operatorv1.File_shardy_operator_v1_outcome_proto,
	operatorv1.File_shardy_operator_v1_token_proto, operatorv1.File_shardy_operator_v1_runtime_proto,
}

// services lists the names of all services, and streaming is the set of procedures that stream
// responses.
var services, streaming = func() ([]string, map[string]bool) {
	var names []string
	streams := map[string]bool{}
	for _, file := range schemaFiles {
		all := file.Services()
		for i := range all.Len() {
			names = append(names, string(all.Get(i).FullName()))
			eachMethod(all.Get(i), func(procedure string, m protoreflect.MethodDescriptor) {
				if m.IsStreamingServer() {
					streams[procedure] = true
				}
			})
		}
	}
	return names, streams
}()

func eachMethod(s protoreflect.ServiceDescriptor, do func(procedure string, m protoreflect.MethodDescriptor)) {
	for i := range s.Methods().Len() {
		m := s.Methods().Get(i)
		do(fmt.Sprintf("/%s/%s", s.FullName(), m.Name()), m)
	}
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
	a := &API{
		cfg: cfg, deps: deps, auth: newAuthenticator(cfg), trials: make(chan struct{}, cfg.Trials), audits: make(auditSemaphore, MaxAudits),
		anonymous: newAnonymousClients(cfg.Visitors), blockHashes: newHashIndex(maxHashes),
		scans: make(semaphore, maxScans), checks: make(semaphore, maxChecks), proofs: make(semaphore, maxProofs),
		hub: newHub(cfg.WatchQueue), modules: newModuleIndex(), policies: &policyCache{},
		tenants: newTenantCache(), validKeys: newLRU[[32]byte, uint64](maxValidKeys),
		failures: newLRU[string, *sharedView](maxSharedViews), compressed: gzipcache.New(compressedBytes),
	}
	a.owners = ownership.New(deps.Log, deps.Orchestrator, holdingsOf(deps), a.generation)
	a.history = historyID(deps.Restore)
	a.storedModules = newLRU[[32]byte, uint64](maxStoredModules)
	a.ctx, a.end = context.WithCancelCause(context.Background())
	a.tokens, a.requests = newTokenFollower(a.ctx, deps.Log, a.auth), newRequestCounts()
	if deps.Cluster != nil {
		a.auth.catchUp = a.tokens.catchUp
	}
	a.stop = sync.OnceFunc(deps.Orchestrator.Observe(a.observe)) // Observe before loading, so that no fact is missed.
	if err := a.load(ctx); err != nil {
		a.Close()
		return nil, err
	}
	a.handler = a.routes()
	return a, nil
}

func (a *API) load(ctx context.Context) error {
	if err := a.loadTokens(ctx); err != nil {
		return err
	}
	if err := a.modules.load(ctx, a.deps.Catalogue); err != nil {
		return fmt.Errorf("load modules: %w", err)
	}
	if err := a.policies.load(ctx, a.deps.Log); err != nil {
		return fmt.Errorf("load policy: %w", err)
	}
	return nil
}

// Paths returns the patterns of all routes that the API serves, for mounting it on a larger mux.
func Paths() []string {
	paths := []string{"/grpc.health.v1.Health/", "GET /blob/{sha256}", mirrorRoute, outputRoute, "GET /healthz", "GET /readyz"}
	for _, s := range services {
		paths = append(paths, "/"+s+"/")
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
	opts := []connect.HandlerOption{
		strictDecoding,
		connect.WithRequestGate(a.gate),
		connect.WithReadMaxBytes(a.cfg.MaxRequestBytes),
		connect.WithCompressMinBytes(1024),
		fastGzip,
		connect.WithInterceptors(apiInterceptor{a}),
		connect.WithRecover(func(_ context.Context, spec connect.Spec, _ http.Header, p any) error {
			return toConnect(fmt.Errorf("panic in %s: %v", spec.Procedure, p))
		}),
	}
	mux := http.NewServeMux()
	mux.Handle(op.NewJobServiceHandler(a, opts...))
	mux.Handle(op.NewJobStreamServiceHandler(a, append(opts, connect.WithReadMaxBytes(min(a.cfg.MaxRequestBytes, maxStreamedBytes)))...))
	mux.Handle(op.NewPipelineServiceHandler(a, opts...))
	mux.Handle(op.NewPipelineOutcomeServiceHandler(a, opts...))
	mux.Handle(op.NewPipelineInputServiceHandler(a, opts...))
	// The limit leaves space for a module of MaxModuleBytes in JSON, where Base64 makes it a third
	// larger.
	moduleSized := connect.WithReadMaxBytes(max(a.cfg.MaxRequestBytes, MaxModuleBytes/2*3))
	mux.Handle(op.NewModuleServiceHandler(a, append(opts, moduleSized)...))
	mux.Handle(op.NewContentServiceHandler(a, opts...))
	mux.Handle(op.NewRuntimeServiceHandler(a, append(opts, moduleSized)...))
	mux.Handle(op.NewTenantServiceHandler(a, opts...))
	mux.Handle(op.NewWorkerServiceHandler(a, opts...))
	mux.Handle(op.NewPoolServiceHandler(a, opts...))
	mux.Handle(op.NewDeadLetterServiceHandler(a, opts...))
	mux.Handle(op.NewDeletionServiceHandler(a, opts...))
	mux.Handle(op.NewEventServiceHandler(a, opts...))
	mux.Handle(op.NewAuditServiceHandler(a, opts...))
	mux.Handle(op.NewSystemServiceHandler(a, opts...))
	mux.Handle(op.NewTokenServiceHandler(a, opts...))
	mux.Handle(op.NewBackupServiceHandler(a, opts...))
	mux.Handle(op.NewMeshServiceHandler(a, opts...))
	mux.Handle(op.NewClusterServiceHandler(a, opts...))
	mux.Handle(op.NewLedgerServiceHandler(a, append(opts, connect.WithReadMaxBytes(maxLedgerRequestBytes))...))
	mux.Handle(grpchealth.NewHandler(healthChecker{a}, strictDecoding, connect.WithReadMaxBytes(4096)))
	mux.HandleFunc("GET /blob/{sha256}", a.serveBlob)
	mux.HandleFunc(mirrorRoute, a.serveBlob)
	mux.HandleFunc(outputRoute, a.serveOutput)
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", a.serveReady)
	h := limitConcurrency(a.cfg, a.limitAnonymous(mux), mux)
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
		if err := d.api.refuseDuringOutage(ctx, req.Spec().Procedure); err != nil {
			return nil, noteError(ctx, ownDeadline(ctx, err))
		}
		res, err := next(ctx, req)
		if err != nil {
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
			out := newHeartbeatConn(conn, heartbeats[conn.Spec().Procedure], d.api.cfg.Heartbeat)
			defer out.stop()
			return next(ctx, out)
		})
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
	defer context.AfterFunc(a.ctx, func() { cancel(errClosing) })()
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
	if a.ctx.Err() != nil {
		return errClosing
	}
	if a.deps.Ready == nil {
		return nil
	}
	return a.deps.Ready(ctx)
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
	for _, name := range services {
		known = known || name == req.Service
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
