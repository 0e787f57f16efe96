package operator

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/module"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var moduleServiceDecl = service{
	name: op.ModuleServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewModuleServiceHandler(a.moduleService, opts)
	},
	procedures: map[string]procedure{
		op.ModuleServicePutBlobProcedure:     {roles: access.Submitters},
		op.ModuleServiceAdmitModuleProcedure: {roles: access.Submitters},
		op.ModuleServiceListModulesProcedure: {roles: access.Everyone},
	},
	requestBytes: moduleRequestBytes,
	limits: fieldLimits{
		"shardy.operator.v1.AdmitModuleRequest.shared": job.MaxShared,
		"shardy.operator.v1.Program.args":              link.MaxArguments,
		"shardy.operator.v1.Program.env":               link.MaxArguments,
		"shardy.operator.v1.Program.data":              link.MaxDataEntries,
		"shardy.operator.v1.Program.ok_statuses":       255,
	},
	errors: []mapping{
		{err: ErrTrialInconclusive, code: connect.CodeUnavailable, reason: "TRIAL_INCONCLUSIVE"},
		{err: module.ErrInvalid, code: connect.CodeInvalidArgument, reason: "MODULE_INVALID"},
	},
}

// moduleRequestBytes leaves space for a module of MaxModuleBytes in JSON, where Base64 makes it a third larger.
// A runtime fits only in the binary encoding.
func moduleRequestBytes(configured int) int { return max(configured, link.MaxRuntime+1<<20) }

// moduleLimit returns the size in bytes of the largest module that the caller may send.
func moduleLimit(ctx context.Context) int {
	if callerOf(ctx).Is(access.Client) {
		return MaxModuleBytes
	}
	return link.MaxRuntime
}

// moduleService admits and lists modules, and stores single blobs.
type moduleService struct {
	catalogue Catalogue
	owners    *ownership.Registry
	content   *contentStore
	uploads   *uploader
	modules   *moduleRegistry
	admitter  *moduleAdmitter
}

func newModuleService(c *components) *moduleService {
	return &moduleService{
		catalogue: c.deps.Catalogue,
		owners:    c.owners,
		content:   c.content,
		uploads:   c.uploads,
		modules:   c.modules,
		admitter:  c.admitter,
	}
}

// AdmitModule admits a module, or finds one that the caller has admitted before.
func (svc *moduleService) AdmitModule(
	ctx context.Context, req *operatorv1.AdmitModuleRequest,
) (*operatorv1.AdmitModuleResponse, error) {
	ctx, stored := trackPayloads(ctx)
	res, err := svc.admitModule(ctx, req)
	return res, svc.uploads.claimIfRefused(ctx, upload{owner: callerOf(ctx).owner}, stored.refs(), err)
}

func (svc *moduleService) admitModule(
	ctx context.Context, req *operatorv1.AdmitModuleRequest,
) (*operatorv1.AdmitModuleResponse, error) {
	switch {
	case len(req.Sha256) > 0 && len(req.Module) > 0:
		return nil, invalidField("sha256", "set either module or sha256, not both")
	case len(req.Sha256) > 0 && len(req.Sha256) != sha256.Size:
		return nil, invalidField("sha256", "must be 32 bytes long")
	case len(req.Module) == 0 && len(req.Sha256) == 0 || len(req.Module) > moduleLimit(ctx):
		return nil, invalidField("module", fmt.Sprintf("must be 1 byte to %d MiB long", moduleLimit(ctx)>>20))
	case len(req.Canary) > MaxCanaryBytes:
		return nil, invalidField("canary", "must be at most 64 KiB")
	case req.Reviewed && !callerOf(ctx).Is(access.Admin):
		return nil, errRole
	}
	err := svc.content.checkShared(ctx, callerOf(ctx).owner, req.Shared)
	if err != nil {
		return nil, err
	}
	var admitted *eventv1.ModuleAdmitted
	switch {
	case req.Program != nil:
		admitted, err = svc.admitter.admitProgram(ctx, req)
	case len(req.Sha256) > 0:
		admitted, err = svc.admitter.findModule(ctx, [32]byte(req.Sha256))
	default:
		admitted, err = svc.admitter.admitForCaller(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	content := moduleContent(admitted)
	// A claim gives access, so a client that has only named the source by its hash gets none.
	claimsSource := admitted.Source != nil && callerOf(ctx).Is(access.Client) &&
		(req.Program != nil || len(req.Module) > 0)
	if claimsSource {
		content = append(content, admitted.Source)
	}
	release, err := svc.uploads.admitUpload(ctx, content) // Another tenant may have stored it.
	defer release()
	if err == nil {
		err = svc.admitter.claimModule(ctx, admitted.Name, req.Keep)
	}
	if err == nil && claimsSource {
		err = svc.owners.Claim(ctx, callerOf(ctx).owner, [32]byte(admitted.Source.Sha256), admitted.Source.Size)
	}
	if err != nil {
		return nil, err
	}
	return &operatorv1.AdmitModuleResponse{Module: admitted}, nil
}

// ListModules lists the admitted modules. A client sees those that its tenants have admitted or run.
func (svc *moduleService) ListModules(
	ctx context.Context, req *operatorv1.ListModulesRequest,
) (*operatorv1.ListModulesResponse, error) {
	cursor, page, err := openPage(req.PageSize, req.PageToken, "modules")
	if err != nil {
		return nil, err
	}
	rows, next, err := svc.visibleModules(ctx, page)
	if err != nil {
		return nil, err
	}
	for i, m := range rows {
		rows[i] = callerOf(ctx).viewModule(m, 0)
	}
	return &operatorv1.ListModulesResponse{Modules: rows, NextPageToken: cursor.token(next)}, nil
}

// PutBlob stores a blob or, given only a hash, checks that the blob is already stored.
func (svc *moduleService) PutBlob(
	ctx context.Context, req *operatorv1.PutBlobRequest,
) (*operatorv1.PutBlobResponse, error) {
	switch {
	case len(req.Data) > MaxBlobBytes:
		return nil, invalidField("data", "must be at most 16 MiB")
	case len(req.Sha256) > 0 && len(req.Data) > 0:
		return nil, invalidField("sha256", "set either data or sha256, not both")
	case len(req.Sha256) > 0:
		ref, err := svc.content.findBlob(ctx, req.Sha256)
		return &operatorv1.PutBlobResponse{Ref: ref}, err
	}
	refs, err := svc.uploads.putBlobs(ctx, req.Pipeline, req.Data)
	return &operatorv1.PutBlobResponse{Ref: refs[0]}, err
}

// TenantModules returns a predicate that reports whether a module is listed for a client with these
// tenants, which is the case if they have admitted or run it. A module that an operator admitted is
// not listed until then, because it may have been meant for another tenant.
func (svc *moduleService) TenantModules(ctx context.Context, tenants []string) (func(name []byte) bool, error) {
	owns, err := svc.owners.OwnedBy(ctx, append(slices.Clip(tenants), ownership.Owner(tenants))...)
	if err != nil {
		return nil, err
	}
	return func(name []byte) bool { return len(name) == 32 && owns([32]byte(name)) }, nil
}

// visibleModules returns a page of the modules that the caller may see.
func (svc *moduleService) visibleModules(
	ctx context.Context, page readmodel.Page,
) ([]*eventv1.ModuleAdmitted, string, error) {
	c := callerOf(ctx)
	if !c.Is(access.Client) {
		if svc.content.generation() == 0 {
			return svc.catalogue.Modules(ctx, page)
		}
		return readmodel.FilterPage(ctx, page, svc.catalogue.Modules, func(m *eventv1.ModuleAdmitted) bool {
			return !svc.modules.moduleErased(ctx, m.Name)
		})
	}
	owns, err := svc.TenantModules(ctx, c.Tenants)
	if err != nil {
		return nil, "", err
	}
	return readmodel.FilterPage(ctx, page, svc.catalogue.Modules, func(m *eventv1.ModuleAdmitted) bool {
		return owns(m.Name)
	})
}
