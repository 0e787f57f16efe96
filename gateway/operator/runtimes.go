package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/runtimes"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// These are the errors of a [RuntimeProvider] that is still registering a runtime, or has failed to.
var (
	ErrRuntimePreparing = errors.New("the orchestrator is preparing the runtime; try again in a moment")
	ErrRuntimeUnusable  = errors.New("the orchestrator cannot register the runtime that it has found")
)

var errRuntime = errors.New("the deployment has no such runtime")

// providerName is the caller that adds the runtimes of a RuntimeProvider.
const providerName = "shardy dev"

var runtimeChoiceServiceDecl = service{
	name: op.RuntimeChoiceServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewRuntimeChoiceServiceHandler(a.runtimeService, opts)
	},
	procedures: map[string]procedure{op.RuntimeChoiceServiceChooseRuntimeProcedure: {roles: access.Everyone}},
	limits:     fieldLimits{"shardy.operator.v1.ChooseRuntimeRequest.imports": MaxInputs},
}

var runtimeServiceDecl = service{
	name: op.RuntimeServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewRuntimeServiceHandler(a.runtimeService, opts)
	},
	procedures: map[string]procedure{
		op.RuntimeServiceAddRuntimeProcedure:     {roles: access.Staff},
		op.RuntimeServiceListRuntimesProcedure:   {roles: access.Everyone},
		op.RuntimeServiceResolveRuntimeProcedure: {roles: access.Submitters},
	},
	requestBytes: moduleRequestBytes,
	limits: fieldLimits{
		"shardy.operator.v1.ResolveRuntimeRequest.shared": job.MaxShared,
		"shardy.event.v1.Runtime.shared":                  maxParts,
		"shardy.event.v1.Runtime.provides":                runtimes.MaxProvides,
	},
	errors: []mapping{
		{err: runtimes.ErrInvalid, code: connect.CodeInvalidArgument, reason: "RUNTIME_INVALID"},
		{err: errRuntime, code: connect.CodeNotFound, reason: "RUNTIME_UNKNOWN"},
		{err: ErrRuntimePreparing, code: connect.CodeUnavailable, reason: "RUNTIME_PREPARING"},
		{err: ErrRuntimeUnusable, code: connect.CodeFailedPrecondition, reason: "RUNTIME_UNUSABLE"},
	},
}

// runtimeService registers runtimes and resolves them to job templates.
type runtimeService struct {
	orchestrator Orchestrator
	policies     *policyCache
	owners       *ownership.Registry
	entities     *entityReader
	content      *contentStore
	modules      *moduleRegistry
	admitter     *moduleAdmitter
	provide      func(name string) error // calls the RuntimeProvider; nil if there is none
	offerer      runtimeOfferer          // may be nil
}

// A runtimeOfferer is a [RuntimeProvider] that lists what it can register, so that clients can choose.
type runtimeOfferer interface {
	// Offered returns new messages without a module.
	Offered() []*eventv1.Runtime
}

func newRuntimeService(c *components, provide func(name string) error) *runtimeService {
	offerer, _ := c.deps.Runtimes.(runtimeOfferer)
	return &runtimeService{
		offerer:      offerer,
		orchestrator: c.deps.Orchestrator,
		policies:     c.policies,
		owners:       c.owners,
		entities:     c.entities,
		content:      c.content,
		modules:      c.modules,
		admitter:     c.admitter,
		provide:      provide,
	}
}

// A RuntimeProvider registers runtimes when they are first needed.
type RuntimeProvider interface {
	// Provide is called before a runtime is looked up, unless a token's holder has added one of that name.
	// It may call api with ctx, which has an admin's rights and lasts as long as api. It MUST NOT wait for
	// that, but return ErrRuntimePreparing instead. It returns nil if it has no such runtime.
	Provide(ctx context.Context, api *API, name string) error
}

// AddRuntime registers an admitted program as a runtime, and lets every tenant use its content.
func (svc *runtimeService) AddRuntime(
	ctx context.Context, req *operatorv1.AddRuntimeRequest,
) (*operatorv1.AddRuntimeResponse, error) {
	if err := runtimes.Check(req.Runtime); err != nil {
		return nil, err
	}
	r := proto.CloneOf(req.Runtime)
	if err := svc.modules.checkModule(ctx, DefaultTenant, r.Module); err != nil {
		return nil, err
	}
	module := svc.modules.find(r.Module)
	if module.Source == nil {
		return nil, invalidField("runtime.module", "must be a WASI program that this release has admitted")
	}
	if err := svc.content.checkShared(ctx, DefaultTenant, r.Shared); err != nil {
		return nil, err
	}
	// The claims also keep the content when work that has used it is deleted.
	for _, ref := range append(moduleContent(module), r.Shared...) {
		if err := svc.owners.Claim(ctx, ownership.Everyone, [32]byte(ref.Sha256), ref.Size); err != nil {
			return nil, err
		}
	}
	r.MemoryBytes, r.AddedBy = module.MemoryBytes, callerOf(ctx).name
	_, err := svc.orchestrator.Do(ctx, actors.RuntimesAddress, &eventv1.Command{
		Kind: &eventv1.Command_AddRuntime{AddRuntime: &eventv1.AddRuntime{Runtime: r}},
	})
	if err != nil {
		return nil, err
	}
	return &operatorv1.AddRuntimeResponse{Runtime: r}, nil
}

// ListRuntimes lists the runtimes, including those that are registered on first use and have no module yet.
func (svc *runtimeService) ListRuntimes(
	ctx context.Context, _ *operatorv1.ListRuntimesRequest,
) (*operatorv1.ListRuntimesResponse, error) {
	s, err := svc.readRuntimes(ctx)
	if err != nil {
		return nil, err
	}
	all := slices.Clone(s.Runtimes)
	if svc.offerer != nil {
		for _, r := range svc.offerer.Offered() {
			if s.Find(r.Name) == nil {
				r.AddedBy = providerName
				all = append(all, r)
			}
		}
	}
	slices.SortFunc(all, func(a, b *eventv1.Runtime) int { return cmp.Compare(a.Name, b.Name) })
	return &operatorv1.ListRuntimesResponse{Runtimes: all}, nil
}

// ChooseRuntime selects among the listed runtimes, without registering any.
func (svc *runtimeService) ChooseRuntime(
	ctx context.Context, req *operatorv1.ChooseRuntimeRequest,
) (*operatorv1.ChooseRuntimeResponse, error) {
	if req.Language == "" {
		return nil, invalidField("language", "is required")
	}
	listed, err := svc.ListRuntimes(ctx, &operatorv1.ListRuntimesRequest{})
	if err != nil {
		return nil, err
	}
	return &operatorv1.ChooseRuntimeResponse{Runtime: bestRuntime(listed.Runtimes, req)}, nil
}

// bestRuntime returns the smallest of the language's runtimes that provide the most of the imports, or nil.
// The first of equal ones wins.
func bestRuntime(listed []*eventv1.Runtime, req *operatorv1.ChooseRuntimeRequest) (best *eventv1.Runtime) {
	wanted := map[string]bool{}
	for _, name := range req.Imports {
		wanted[name] = true
	}
	most := -1
	for _, r := range listed {
		if r.Protocol != req.Protocol || !strings.HasPrefix(r.Name+"-", req.Language+"-") {
			continue
		}
		covered := 0
		for _, name := range r.Provides {
			if wanted[name] {
				covered++
			}
		}
		if covered > most || covered == most && len(r.Provides) < len(best.Provides) {
			best = r
			most = covered
		}
	}
	return best
}

func (svc *runtimeService) readRuntimes(ctx context.Context) (runtimes.State, error) {
	s, err := foldEntity(ctx, svc.entities, actors.RuntimesAddress, &runtimes.EntityType)
	if errors.Is(err, errNotFound) {
		return runtimes.State{}, nil
	}
	return s, err
}

// ResolveRuntime returns the template for jobs that use a runtime, or a variant of it.
func (svc *runtimeService) ResolveRuntime(
	ctx context.Context, req *operatorv1.ResolveRuntimeRequest,
) (*operatorv1.ResolveRuntimeResponse, error) {
	p := req.Program
	if len(p.GetArgs())+len(p.GetEnv())+len(p.GetOkStatuses()) > 0 || p.GetChunkEnv() {
		return nil, invalidField("program",
			"may have only memory_bytes, data, output_files, keep_stderr and resumable; a job sends the other settings with its code")
	}
	if err := svc.content.checkShared(ctx, callerOf(ctx).owner, req.Shared); err != nil {
		return nil, err
	}
	r, err := svc.findRuntime(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	current, err := svc.policies.current(ctx)
	if err != nil {
		return nil, err
	}
	module := &eventv1.ModuleAdmitted{Name: r.Module, MemoryBytes: r.MemoryBytes}
	if proto.Size(p) > 0 {
		if module, err = svc.runtimeVariant(ctx, r, req); err != nil {
			return nil, err
		}
	}
	template := &eventv1.JobSpec{
		Module: module.Name, Shared: slices.Concat(r.Shared, req.Shared),
		FuelLimit: min(r.FuelLimit, current.policy.GetMaxFuel()), MinMemoryBytes: workerMemory(module),
	}
	if module.Resumable { // By this, a client knows that the orchestrator has not ignored the setting.
		template.SegmentFuel = longchunk.DefaultSegmentFuel(template.FuelLimit, current.policy)
	}
	return &operatorv1.ResolveRuntimeResponse{Runtime: r, Template: template}, nil
}

// findRuntime returns the runtime with a name, after the provider has had the chance to register it.
func (svc *runtimeService) findRuntime(ctx context.Context, name string) (*eventv1.Runtime, error) {
	s, err := svc.readRuntimes(ctx)
	if r := s.Find(name); err == nil && svc.provide != nil && (r == nil || r.AddedBy == providerName) {
		err = svc.provide(name)
		if err == nil {
			s, err = svc.readRuntimes(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	if r := s.Find(name); r != nil {
		return r, nil
	}
	remedy := "its operator can register one with `shardy runtime add DIRECTORY`"
	switch name {
	case "python":
		remedy = "register it with `shardy runtime add`, which needs an operator's token. Unless you have installed a release, " +
			"first run `cmd/python-runtime/build.sh` in Shardy's repository; `shardy dev` then finds it by itself"
	case "python-pandas":
		remedy += ", from a release or after `cmd/python-runtime/build.sh --runtime python-pandas` in Shardy's repository"
	}
	return nil, fmt.Errorf("%.80q: %w: %s", name, errRuntime, remedy)
}

// runtimeVariant admits the runtime's program with the request's settings in addition to its own.
func (svc *runtimeService) runtimeVariant(
	ctx context.Context, r *eventv1.Runtime, req *operatorv1.ResolveRuntimeRequest,
) (*eventv1.ModuleAdmitted, error) {
	tenant, err := callerOf(ctx).resolveTenant(req.Tenant)
	if err != nil {
		return nil, err
	}
	added, err := settingsOf(req.Program)
	if err != nil {
		return nil, err
	}
	const mebibyte = 1 << 20
	size := uint64(mebibyte - 1)
	for _, f := range added.Files {
		size += uint64(len(f.Data)) + uint64(f.Shared)
	}
	return svc.admitter.withSettings(ctx, tenant, r.Module, slices.Concat(r.Shared, req.Shared),
		"program", func(s *link.Settings) {
			s.Memory = cmp.Or(added.Memory, r.MemoryBytes+size/mebibyte*mebibyte)
			s.Files = slices.Concat(s.Files, added.Files)
			s.OutputFiles = added.OutputFiles
			s.KeepStderr = added.KeepStderr
			s.Resumable = added.Resumable
		})
}
