package operator

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	"github.com/shardy-network/orchestrator/actors/admission/link"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/module"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// moduleIndex holds the records of all admitted modules, by name. Entries are never removed or modified.
type moduleIndex struct {
	mu     sync.RWMutex
	byName map[[32]byte]*eventv1.ModuleAdmitted
}

func newModuleIndex() *moduleIndex {
	return &moduleIndex{byName: map[[32]byte]*eventv1.ModuleAdmitted{}}
}

func (x *moduleIndex) admitted(name []byte) bool { return x.find(name) != nil }

// find returns the record of a module, or nil.
func (x *moduleIndex) find(name []byte) *eventv1.ModuleAdmitted {
	if len(name) != 32 {
		return nil
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.byName[[32]byte(name)]
}

// add adds a record. Different originals can have the same rewritten form, and then one with a source is kept.
func (x *moduleIndex) add(m *eventv1.ModuleAdmitted) {
	if len(m.Name) != 32 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byName[[32]byte(m.Name)].GetSource() == nil {
		x.byName[[32]byte(m.Name)] = m
	}
}

// load adds all modules that the catalogue lists.
func (x *moduleIndex) load(ctx context.Context, list Catalogue) error {
	page := readmodel.Page{Limit: maxPage}
	for {
		rows, next, err := list.Modules(ctx, page)
		if err != nil {
			return err
		}
		for _, m := range rows {
			x.add(m)
		}
		if next == "" {
			return nil
		}
		page.After = next
	}
}

func moduleAddress(original [32]byte) actors.Address {
	return actors.Address{Room: actors.ModuleType, ID: fmt.Sprintf("%x", original)}
}

// AdmitModule admits a module, or finds one that the caller has admitted before.
func (a *API) AdmitModule(ctx context.Context, req *operatorv1.AdmitModuleRequest) (*operatorv1.AdmitModuleResponse, error) {
	switch {
	case len(req.Sha256) > 0 && len(req.Module) > 0:
		return nil, invalidField("sha256", "set either module or sha256, not both")
	case len(req.Sha256) > 0 && len(req.Sha256) != sha256.Size:
		return nil, invalidField("sha256", "must be 32 bytes long")
	case len(req.Module) == 0 && len(req.Sha256) == 0 || len(req.Module) > MaxModuleBytes:
		return nil, invalidField("module", "must be 1 byte to 32 MiB long")
	case len(req.Canary) > MaxCanaryBytes:
		return nil, invalidField("canary", "must be at most 64 KiB")
	case req.Reviewed && !callerOf(ctx).hasRole(byAdmin):
		return nil, errRole
	}
	err := a.checkTrialData(ctx, req.Shared)
	if err != nil {
		return nil, err
	}
	var admitted *eventv1.ModuleAdmitted
	switch {
	case req.Program != nil:
		admitted, err = a.admitProgram(ctx, req)
	case len(req.Sha256) > 0:
		admitted, err = a.findModule(ctx, [32]byte(req.Sha256))
	default:
		admitted, err = a.admitForCaller(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	content := moduleContent(admitted)
	// A claim gives access, so a client that has only named the source by its hash gets none.
	claimsSource := admitted.Source != nil && callerOf(ctx).role == Client && (req.Program != nil || len(req.Module) > 0)
	if claimsSource {
		content = append(content, admitted.Source)
	}
	release, err := a.admitUpload(ctx, content) // Another tenant may have stored it.
	defer release()
	if err == nil {
		err = a.claimModule(ctx, admitted.Name)
	}
	if err == nil && claimsSource {
		err = a.owners.Claim(ctx, callerOf(ctx).owner, [32]byte(admitted.Source.Sha256), admitted.Source.Size)
	}
	if err != nil {
		return nil, err
	}
	return &operatorv1.AdmitModuleResponse{Module: admitted}, nil
}

// findModule returns an admitted module by the hash of its original. The record's name gives access to the module's
// code, so a client finds only a module that it has sent itself. Every other case has the same error.
func (a *API) findModule(ctx context.Context, original [32]byte) (*eventv1.ModuleAdmitted, error) {
	known, err := a.knownModule(ctx, moduleAddress(original))
	if _, refused := errors.AsType[*ModuleRefusal](err); refused || known == nil && err == nil {
		return nil, errModule
	}
	if err != nil {
		return nil, err
	}
	if c := callerOf(ctx); c.role == Client {
		if claimed, err := a.owners.Claimed(ctx, c.owner, [32]byte(known.Name)); !claimed {
			return nil, cmp.Or(err, errModule)
		}
	}
	if stands, err := a.admissionStands(ctx, known); !stands {
		return nil, cmp.Or(err, errModule)
	}
	a.modules.add(known)
	return callerOf(ctx).viewModule(known, 0), nil
}

// admit returns the record of the request's module. If there is none, it lints, rewrites and test-runs the module,
// records the outcome, and also returns the trial's result. Failures that are not the module's fault are not recorded.
func (a *API) admit(ctx context.Context, req *operatorv1.AdmitModuleRequest) (*eventv1.ModuleAdmitted, *TrialResult, error) {
	at := moduleAddress(sha256.Sum256(req.Module))
	// Trials can take minutes on a busy machine, and a known module does not wait for them.
	known, stands, err := a.standingModule(ctx, at)
	if stands || err != nil {
		return known, nil, err
	}
	release, err := a.acquireTrial(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer release()
	known, stands, err = a.standingModule(ctx, at)
	if stands || err != nil {
		return known, nil, err
	}
	cmd, err := a.validateModule(ctx, req, known != nil)
	if err != nil {
		return nil, nil, err
	}
	trial := &TrialResult{Fuel: cmd.GetAdmitModule().GetCanaryFuel()}
	known, err = a.recordVerdict(ctx, at, cmd)
	return known, trial, err
}

// standingModule is like knownModule, and also reports whether the module can be used without a new admission.
func (a *API) standingModule(ctx context.Context, at actors.Address) (*eventv1.ModuleAdmitted, bool, error) {
	known, err := a.knownModule(ctx, at)
	if known == nil {
		return nil, false, err
	}
	stands, err := a.admissionStands(ctx, known)
	if stands {
		a.modules.add(known)
	}
	return known, stands, err
}

// knownModule returns the recorded outcome of a module's validation, with a refusal as an error, or
// nil, nil if there is none. An admitted module keeps its name (the hash of its rewritten form)
// until it is deleted. A refusal applies only until wasm.RewriterVersion increases, and never if it
// is inconclusive.
func (a *API) knownModule(ctx context.Context, at actors.Address) (admitted *eventv1.ModuleAdmitted, err error) {
	var verdict events.Fact
	err = a.readFacts(ctx, at.Stream(), events.Span{Back: true, Limit: 1}, func(f events.Fact, _ events.Record) bool {
		verdict = f
		return false
	})
	if errors.Is(err, errNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	v, refused := verdict.(*eventv1.ModuleRefused)
	if refused && (v.Rewriter < wasm.RewriterVersion || module.Inconclusive(v.Code, v.Detail)) {
		return nil, nil
	}
	return moduleVerdict(verdict)
}

// moduleVerdict converts a verdict, as the module entity returns and records it, to a result or an
// error.
func moduleVerdict(v any) (*eventv1.ModuleAdmitted, error) {
	switch v := v.(type) {
	case *eventv1.ModuleAdmitted:
		return v, nil
	case *eventv1.ModuleRefused:
		return nil, &ModuleRefusal{Code: v.Code, Detail: v.Detail}
	default:
		return nil, fmt.Errorf("%w: unexpected module verdict of type %T", events.ErrMalformed, v)
	}
}

// validateModule validates a module and returns the command that records the verdict. again says that it was
// admitted before, and then deleted.
func (a *API) validateModule(ctx context.Context, req *operatorv1.AdmitModuleRequest, again bool) (*eventv1.Command, error) {
	sum := sha256.Sum256(req.Module)
	cmd := &eventv1.Command{}
	admit, err := a.tryModule(ctx, req)
	if r, ok := errors.AsType[*ModuleRefusal](err); ok {
		cmd.Kind = &eventv1.Command_RefuseModule{RefuseModule: &eventv1.RefuseModule{
			Original: sum[:], Code: r.Code, Detail: phrase.ClipBytes(r.Detail, module.MaxDetail), Rewriter: wasm.RewriterVersion,
		}}
	} else if err != nil {
		return nil, err
	} else {
		admit.Original, admit.Again = sum[:], again
		cmd.Kind = &eventv1.Command_AdmitModule{AdmitModule: admit}
	}
	return cmd, nil
}

// recordVerdict sends a verdict to the module's entity, and returns the verdict that is then in force.
func (a *API) recordVerdict(ctx context.Context, at actors.Address, cmd *eventv1.Command) (*eventv1.ModuleAdmitted, error) {
	admits := cmd.GetAdmitModule() != nil
	verdict, err := a.deps.Orchestrator.Do(ctx, at, cmd)
	if err != nil {
		return nil, err
	}
	if v, ok := verdict.(*eventv1.ModuleRefused); ok && admits && module.Inconclusive(v.Code, v.Detail) {
		return nil, fmt.Errorf("replace the module's earlier refusal (%s): %w", v.Code, host.ErrUpgrading)
	}
	admitted, err := moduleVerdict(verdict)
	if err == nil {
		a.modules.add(admitted)
	}
	return admitted, err
}

var moduleClasses = map[wasm.Class]eventv1.ModuleClass{
	wasm.Integer:     eventv1.ModuleClass_MODULE_CLASS_INTEGER,
	wasm.Float:       eventv1.ModuleClass_MODULE_CLASS_FLOAT,
	wasm.FloatVector: eventv1.ModuleClass_MODULE_CLASS_VECTOR,
}

// tryModule links, lints, rewrites and test-runs a module, and stores the rewritten binary. It also stores
// a program's source, so that its settings can be changed later.
func (a *API) tryModule(ctx context.Context, req *operatorv1.AdmitModuleRequest) (*eventv1.AdmitModule, error) {
	form, err := link.Prepare(req.Module, req.Reviewed)
	if err != nil {
		return nil, moduleRefusal(err)
	}
	// Exceeding this orchestrator's memory limit is not the module's fault, so no refusal is
	// recorded.
	if needs := uint64(form.Info.MemoryPages) << 16; needs > a.cfg.MaxModuleMemory {
		return nil, invalidField("module", fmt.Sprintf("needs %d MiB of memory, but this orchestrator allows %d MiB; ask for less, or have its operator "+
			"raise the limit (shardy serve --module-memory)",
			needs>>20, a.cfg.MaxModuleMemory>>20))
	}
	stored := [][]byte{form.Metered}
	if link.IsProgram(req.Module) {
		stored = append(stored, req.Module)
	}
	release, err := a.admitUpload(ctx, nil, stored...)
	defer release()
	if err != nil {
		return nil, err
	}
	trial, err := a.runTrial(ctx, form, req)
	if err != nil {
		return nil, err
	}
	ref, err := a.storeBlob(ctx, form.Metered)
	if err != nil {
		return nil, err
	}
	var source *eventv1.BlobRef
	if link.IsProgram(req.Module) {
		if source, err = a.storeBlob(ctx, req.Module); err != nil {
			return nil, err
		}
	}
	return &eventv1.AdmitModule{
		Name: ref.Sha256, Rewriter: wasm.RewriterVersion, Class: moduleClasses[form.Info.Class], Source: source,
		MemoryBytes: uint64(form.Info.MemoryPages) << 16, CanaryFuel: trial.Fuel, Size: ref.Size, CanonicalNan: form.Canonical,
	}, nil
}

// moduleRefusal converts an error of the linter or rewriter to a *ModuleRefusal with the matching
// code. Other errors are returned unchanged.
func moduleRefusal(err error) error {
	for _, r := range moduleReasons {
		if errors.Is(err, r.err) {
			return &ModuleRefusal{Code: r.code, Detail: err.Error()}
		}
	}
	return err
}

var moduleReasons = []struct {
	err  error
	code string
}{
	{wasm.ErrMalformed, "malformed"},
	{wasm.ErrUnsupported, "unsupported"},
	{wasm.ErrTooLarge, "too_large"},
	{wasm.ErrComplex, "complex"},
	{wasm.ErrImports, "imports"},
	{link.ErrImport, "imports"},
	{wasm.ErrMemory, "memory"},
	{wasm.ErrTable, "table"},
	{wasm.ErrStart, "start"},
	{wasm.ErrExports, "exports"},
	{wasm.ErrSegment, "segment"},
	{wasm.ErrRecursion, "recursion"},
	{wasm.ErrThreads, "threads"},
	{wasm.ErrRelaxedSIMD, "relaxed_simd"},
	{wasm.ErrReserved, "reserved"},
	{kernel.ErrRefused, "kernel"},
}

// ListModules lists the admitted modules. A client sees those that its tenants have admitted or run.
func (a *API) ListModules(ctx context.Context, req *operatorv1.ListModulesRequest) (*operatorv1.ListModulesResponse, error) {
	cursor, page, err := openPage(req.PageSize, req.PageToken, "modules")
	if err != nil {
		return nil, err
	}
	rows, next, err := a.visibleModules(ctx, page)
	if err != nil {
		return nil, err
	}
	for i, m := range rows {
		rows[i] = callerOf(ctx).viewModule(m, 0)
	}
	return &operatorv1.ListModulesResponse{Modules: rows, NextPageToken: cursor.token(next)}, nil
}
