package operator

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/module"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A moduleAdmitter validates modules and records the verdicts. The services share one, so that Config.Trials
// limits all of them together.
type moduleAdmitter struct {
	orchestrator Orchestrator
	trial        ModuleTrial
	maxMemory    uint64 // see Config.MaxModuleMemory
	tokenless    bool   // no tokens are configured, so there are no clients
	owners       *ownership.Registry
	entities     *entityReader
	content      *contentStore
	uploads      *uploader
	modules      *moduleRegistry

	trials chan struct{} // semaphore for module validations

	ordinarySources *lru.Cache[[32]byte, [32]byte] // by resumable module; see ordinaryForm
}

func newModuleAdmitter(c *components) *moduleAdmitter {
	return &moduleAdmitter{
		orchestrator: c.deps.Orchestrator,
		trial:        c.deps.Trial,
		maxMemory:    c.cfg.MaxModuleMemory,
		tokenless:    c.auth.localAdmin != nil,
		owners:       c.owners,
		entities:     c.entities,
		content:      c.content,
		uploads:      c.uploads,
		modules:      c.modules,
		trials:       make(chan struct{}, c.cfg.Trials),

		ordinarySources: newLRU[[32]byte, [32]byte](maxOrdinarySources),
	}
}

func moduleAddress(original [32]byte) actors.Address {
	return actors.Address{Room: actors.ModuleType, ID: fmt.Sprintf("%x", original)}
}

// findModule returns an admitted module by the hash of its original. The record's name gives access to the module's
// code, so a client finds only a module that it has sent itself. Every other case has the same error.
func (ma *moduleAdmitter) findModule(ctx context.Context, original [32]byte) (*eventv1.ModuleAdmitted, error) {
	known, err := ma.knownModule(ctx, moduleAddress(original))
	if _, refused := errors.AsType[*ModuleRefusal](err); refused || known == nil && err == nil {
		return nil, errModule
	}
	if err != nil {
		return nil, err
	}
	if c := callerOf(ctx); c.Is(access.Client) {
		if claimed, err := ma.owners.Claimed(ctx, c.owner, [32]byte(known.Name)); !claimed {
			return nil, cmp.Or(err, errModule)
		}
	}
	if stands, err := ma.modules.admissionStands(ctx, known); !stands {
		return nil, cmp.Or(err, errModule) // The client then sends it.
	}
	ma.modules.add(known)
	return callerOf(ctx).viewModule(known, 0), nil
}

// admit returns the record of the request's module. If there is none, it lints, rewrites and test-runs the module,
// records the outcome, and also returns the trial's result. Failures that are not the module's fault are not recorded.
func (ma *moduleAdmitter) admit(
	ctx context.Context, req *operatorv1.AdmitModuleRequest, try trialFunc,
) (*eventv1.ModuleAdmitted, *TrialResult, error) {
	sum := sha256.Sum256(req.Module)
	at := moduleAddress(sum)
	// Trials can take minutes on a busy machine, and a known module does not wait for them.
	known, stands, err := ma.standingModule(ctx, at)
	if stands || err != nil {
		return known, nil, err
	}
	release, err := ma.acquireTrial(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer release()
	known, stands, err = ma.standingModule(ctx, at)
	if stands || err != nil {
		return known, nil, err
	}
	cmd, err := ma.validateModule(ctx, req, sum, try, known != nil)
	if err != nil {
		return nil, nil, err
	}
	trial := &TrialResult{Fuel: cmd.GetAdmitModule().GetCanaryFuel()}
	known, err = ma.recordVerdict(ctx, at, cmd)
	return known, trial, err
}

// standingModule is like knownModule, and also reports whether the module can be used without a new admission.
func (ma *moduleAdmitter) standingModule(ctx context.Context, at actors.Address) (*eventv1.ModuleAdmitted, bool, error) {
	known, err := ma.knownModule(ctx, at)
	if known == nil {
		return nil, false, err
	}
	stands, err := ma.modules.admissionStands(ctx, known)
	if stands {
		ma.modules.add(known)
	}
	return known, stands, err
}

// knownModule returns the recorded outcome of a module's validation, with a refusal as an error, or
// nil, nil if there is none. An admitted module keeps its name (the hash of its rewritten form)
// until it is deleted or outdated. A refusal applies only until wasm.RewriterVersion increases, and
// never if it is inconclusive.
func (ma *moduleAdmitter) knownModule(
	ctx context.Context, at actors.Address,
) (admitted *eventv1.ModuleAdmitted, err error) {
	verdict, err := ma.entities.lastFact(ctx, at)
	if verdict == nil {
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
// admitted before, but is deleted or outdated.
func (ma *moduleAdmitter) validateModule(
	ctx context.Context, req *operatorv1.AdmitModuleRequest, sum [32]byte, try trialFunc, again bool,
) (*eventv1.Command, error) {
	cmd := &eventv1.Command{}
	admit, err := ma.tryModule(ctx, req, try)
	if r, ok := errors.AsType[*ModuleRefusal](err); ok {
		cmd.Kind = &eventv1.Command_RefuseModule{RefuseModule: &eventv1.RefuseModule{
			Original: sum[:], Code: r.Code, Detail: phrase.ClipBytes(r.Detail, module.MaxDetail), Rewriter: wasm.RewriterVersion,
		}}
	} else if err != nil {
		return nil, err
	} else {
		admit.Original = sum[:]
		admit.Again = again
		cmd.Kind = &eventv1.Command_AdmitModule{AdmitModule: admit}
	}
	return cmd, nil
}

// recordVerdict sends a verdict to the module's entity, and returns the verdict that is then in force.
func (ma *moduleAdmitter) recordVerdict(
	ctx context.Context, at actors.Address, cmd *eventv1.Command,
) (*eventv1.ModuleAdmitted, error) {
	admits := cmd.GetAdmitModule() != nil
	verdict, err := ma.orchestrator.Do(ctx, at, cmd)
	if err != nil {
		return nil, err
	}
	if v, ok := verdict.(*eventv1.ModuleRefused); ok && admits && module.Inconclusive(v.Code, v.Detail) {
		return nil, fmt.Errorf("replace the module's earlier refusal (%s): %w", v.Code, host.ErrUpgrading)
	}
	admitted, err := moduleVerdict(verdict)
	if err == nil {
		ma.modules.add(admitted)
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
func (ma *moduleAdmitter) tryModule(
	ctx context.Context, req *operatorv1.AdmitModuleRequest, try trialFunc,
) (*eventv1.AdmitModule, error) {
	form, err := ma.prepare(req.Module, req.Reviewed)
	if err != nil {
		return nil, moduleRefusal(err)
	}
	// Exceeding this orchestrator's memory limit is not the module's fault, so no refusal is
	// recorded.
	if needs := uint64(form.Info.MemoryPages) << 16; needs > ma.maxMemory {
		return nil, invalidField("module",
			fmt.Sprintf("needs %d MiB of memory, but this orchestrator allows %d MiB; ask for less, or have its operator "+
				"raise the limit (shardy serve --module-memory)",
				needs>>20, ma.maxMemory>>20))
	}
	stored := [][]byte{form.Metered}
	if link.IsProgram(req.Module) {
		stored = append(stored, req.Module)
	}
	release, err := ma.uploads.admitUpload(ctx, nil, stored...)
	defer release()
	if err != nil {
		return nil, err
	}
	trial, err := try(ctx, form, req)
	if err != nil {
		return nil, err
	}
	ref, err := ma.content.storeBlob(ctx, form.Metered)
	if err != nil {
		return nil, err
	}
	var source *eventv1.BlobRef
	if link.IsProgram(req.Module) {
		if source, err = ma.content.storeBlob(ctx, req.Module); err != nil {
			return nil, err
		}
	}
	return &eventv1.AdmitModule{
		Name:         ref.Sha256,
		Rewriter:     wasm.RewriterVersion,
		Class:        moduleClasses[form.Info.Class],
		Source:       source,
		MemoryBytes:  uint64(form.Info.MemoryPages) << 16,
		CanaryFuel:   trial.Fuel,
		Size:         ref.Size,
		CanonicalNan: form.Canonical,
		Resumable:    form.Resumable,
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
	{err: wasm.ErrMalformed, code: "malformed"},
	{err: wasm.ErrUnsupported, code: "unsupported"},
	{err: wasm.ErrTooLarge, code: "too_large"},
	{err: wasm.ErrComplex, code: "complex"},
	{err: wasm.ErrImports, code: "imports"},
	{err: link.ErrImport, code: "imports"},
	{err: wasm.ErrMemory, code: "memory"},
	{err: wasm.ErrTable, code: "table"},
	{err: wasm.ErrStart, code: "start"},
	{err: wasm.ErrExports, code: "exports"},
	{err: wasm.ErrSegment, code: "segment"},
	{err: wasm.ErrRecursion, code: "recursion"},
	{err: wasm.ErrThreads, code: "threads"},
	{err: wasm.ErrRelaxedSIMD, code: "relaxed_simd"},
	{err: wasm.ErrReserved, code: "reserved"},
	{err: wgsl.ErrRefused, code: "kernel"},
}

// claimModule records who may use a module that the caller has admitted: a client's tenants, or every tenant if an
// admin or operator admitted it. The latter claim keeps the module for good. Without tokens, every caller is an admin, and
// the program of a run contains its arguments and files, which must remain deletable. The caller then has to ask for that.
func (ma *moduleAdmitter) claimModule(ctx context.Context, name []byte, keep bool) error {
	if ma.tokenless && !keep {
		return nil
	}
	// The admission has its size.
	return ma.owners.Claim(ctx, cmp.Or(callerOf(ctx).owner, ownership.Everyone), [32]byte(name), 0)
}
