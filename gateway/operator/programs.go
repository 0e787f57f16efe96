package operator

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// admitProgram admits the program that the request carries or names by its hash, with the request's settings.
func (ma *moduleAdmitter) admitProgram(
	ctx context.Context, req *operatorv1.AdmitModuleRequest,
) (*eventv1.ModuleAdmitted, error) {
	settings, err := settingsOf(req.Program)
	if err != nil {
		return nil, err
	}
	program := req.Module
	if len(program) == 0 {
		if program, err = ma.readUpload(ctx, req.Sha256); err != nil {
			return nil, err
		}
	}
	if !link.IsProgram(program) {
		return nil, invalidField("program", "must not be set, because the module is not a WASI program")
	}
	plain, _, err := link.Unbind(program)
	if err != nil {
		return nil, moduleRefusal(err)
	}
	if len(plain) != len(program) {
		return nil, invalidField("program",
			"must not be set, because the module already has settings: send the compiler's output instead")
	}
	bound, err := link.Bind(program, settings)
	if err != nil {
		return nil, invalidField("program", err.Error())
	}
	admitted, err := ma.admitForCaller(ctx, &operatorv1.AdmitModuleRequest{
		Module:   bound,
		Canary:   req.Canary,
		Shared:   req.Shared,
		Reviewed: req.Reviewed,
	})
	if err != nil {
		return nil, err
	}
	if len(req.Module) > 0 { // The caller can then name the program by its hash, with any settings.
		_, err = ma.uploads.putBlobs(ctx, "", program)
	}
	return admitted, err
}

// settingsOf converts a request's settings. The linker checks their sizes.
func settingsOf(p *operatorv1.Program) (link.Settings, error) {
	s := link.Settings{
		Args:        p.Args,
		Env:         p.Env,
		Memory:      p.MemoryBytes,
		ChunkEnv:    p.ChunkEnv,
		OutputFiles: p.OutputFiles,
		KeepStderr:  p.KeepStderr,
		Resumable:   p.Resumable,
	}
	for i, v := range p.Env {
		if name, _, ok := strings.Cut(v, "="); !ok || name == "" {
			return s, invalidField(fmt.Sprintf("program.env[%d]", i), "must have the form NAME=VALUE")
		}
	}
	for i, status := range p.OkStatuses {
		if status < 1 || status > 255 {
			return s, invalidField(fmt.Sprintf("program.ok_statuses[%d]", i), fmt.Sprintf("must be 1 to 255, got %d", status))
		}
		s.OKStatuses = append(s.OKStatuses, uint8(status))
	}
	for _, f := range p.Data {
		s.Files = append(s.Files, link.File{Name: f.GetName(), Data: f.GetContent(), Shared: f.GetSharedBytes()})
	}
	return s, nil
}

// readUpload returns the bytes of a program that the caller has sent before.
func (ma *moduleAdmitter) readUpload(ctx context.Context, sum []byte) ([]byte, error) {
	ref, err := ma.content.findBlob(ctx, sum)
	if errors.Is(err, errBlob) {
		return nil, errModule
	}
	if err != nil {
		return nil, err
	}
	if limit := moduleLimit(ctx); ref.Size > uint64(limit) {
		return nil, invalidField("sha256", fmt.Sprintf("names content of more than %d MiB", limit>>20))
	}
	program, err := ma.content.readWhole(ctx, ref)
	if isLost(err) {
		return nil, errModule // The client then sends the program.
	}
	return program, err
}

// withMemory admits the program of some work again, with another memory setting in bytes. The result's MemoryBytes is
// what its jobs need as min_memory_bytes (see workerMemory).
func (ma *moduleAdmitter) withMemory(
	ctx context.Context, work *eventv1.JobSpec, memory uint64,
) (*eventv1.ModuleAdmitted, error) {
	return ma.withSettings(ctx, work.Tenant, work.Module, work.Shared,
		"memory_bytes", func(s *link.Settings) { s.Memory = memory })
}

// withSettings admits a program that the tenant may use again, with the settings that change leaves. The caller may use
// the result in the tenant's work. shared is for the trial run, and an error names field as its cause.
func (ma *moduleAdmitter) withSettings(ctx context.Context, tenant string, module []byte, shared []*eventv1.BlobRef,
	field string,
	change func(*link.Settings),
) (*eventv1.ModuleAdmitted, error) {
	if err := ma.modules.checkModule(ctx, tenant, module); err != nil {
		return nil, err
	}
	old := ma.modules.find(module)
	source := old.GetSource()
	if source == nil {
		return nil, invalidField(field,
			"cannot be changed, because the module is not a WASI program or was admitted by an earlier release: "+
				"admit it with more memory and submit the work again")
	}
	bound, err := ma.rebind(ctx, source, field, change)
	if err != nil {
		return nil, err
	}
	ctx, stored := trackPayloads(ctx)
	// The code is the same, so an admin's review still holds, and NaNs keep the bits that they had in earlier chunks.
	admitted, _, err := ma.admit(ctx, &operatorv1.AdmitModuleRequest{
		Module:   bound,
		Shared:   shared,
		Reviewed: wasReviewed(old),
	}, ma.trialForVariant(old))
	// Only the tenant gains the new module, even if an operator asks for it.
	if err == nil && !ma.tokenless {
		err = ma.owners.Claim(ctx, tenant, [32]byte(admitted.Name), admitted.Size)
	}
	return admitted, ma.uploads.claimIfRefused(ctx, upload{owner: tenant}, stored.refs(), err)
}

// rebind returns the source of an admitted program with the settings that change leaves.
func (ma *moduleAdmitter) rebind(ctx context.Context, source *eventv1.BlobRef, field string, change func(*link.Settings)) ([]byte, error) {
	bound, err := ma.content.readWhole(ctx, source)
	if err != nil {
		return nil, err
	}
	program, settings, err := link.Unbind(bound)
	if err != nil {
		return nil, moduleRefusal(err)
	}
	change(&settings)
	if bound, err = link.Bind(program, settings); err != nil {
		return nil, invalidField(field, err.Error())
	}
	return bound, nil
}

// maxOrdinarySources is the number of resumable modules for which the source of the ordinary form is remembered.
const maxOrdinarySources = 1024

// ordinaryForm returns StageSpec.ordinary_module for a module, or nil if the tenant has none. An error also gives nil,
// because the chunks can be computed instead of being reused.
func (ma *moduleAdmitter) ordinaryForm(ctx context.Context, tenant string, module []byte) []byte {
	m := ma.modules.find(module)
	if !m.GetResumable() || m.Source == nil {
		return nil
	}
	sum, known := ma.ordinarySources.Get([32]byte(module))
	if !known {
		bound, err := ma.rebind(ctx, m.Source, "module", func(s *link.Settings) { s.Resumable = false })
		if err != nil {
			return nil
		}
		sum = sha256.Sum256(bound)
		ma.ordinarySources.Add([32]byte(module), sum)
	}
	ordinary, _ := ma.knownModule(ctx, moduleAddress(sum))
	// An outdated admission may have given the program other behaviour.
	if min(ordinary.GetRewriter(), m.Rewriter) < oldestProgramRewriter || wasReviewed(ordinary) || ma.modules.checkModule(ctx, tenant, ordinary.Name) != nil {
		return nil
	}
	return ordinary.Name
}

// wasReviewed reports whether an admin has admitted a module without the canonicalisation of its NaNs.
func wasReviewed(m *eventv1.ModuleAdmitted) bool {
	return !m.CanonicalNan && m.Class != eventv1.ModuleClass_MODULE_CLASS_INTEGER
}
