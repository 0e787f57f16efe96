package submit

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// describe returns the program and the runtime of the script's stage.
func (s *script) describe(runtime *eventv1.Runtime) provenance.Stage {
	code := append(pythonjob.Encode(s.packages), s.Encode()...)
	for _, d := range s.variant.Data {
		code = append(code, pythonjob.Encode([]pythonjob.File{{Name: d.Name, Data: d.Content}})...)
	}
	return provenance.Stage{
		Program: sha256.Sum256(code),
		Runtime: provenance.Runtime{
			Name:     runtime.GetName(),
			Version:  runtime.GetVersion(),
			Shared:   provenance.SumOfParts(runtime.GetShared()),
			Bytecode: s.compiled,
		},
	}
}

// declarePackage declares the files of a --package flag as inputs. It refuses the name of an installed package, which
// only a native Python could resolve.
func declarePackage(ws *Workspace, arg string) error {
	info, err := os.Stat(arg)
	if err != nil {
		return provenance.Uncheckedf("a provenance file needs the path of each package: name its directory, or its wheel from `pip download`")
	}
	if !info.IsDir() {
		return ws.DeclareInput(arg)
	}
	return fs.WalkDir(os.DirFS(arg), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case name == "." || !pythonjob.IsOmitted(entry.Name()):
			return ws.DeclareInput(strings.TrimSuffix(arg, "/") + "/" + name)
		case entry.IsDir():
			return fs.SkipDir
		}
		return nil
	})
}

// replay is the counterpart of template for this machine's own build of the recorded runtime. It compiles the packages
// itself. It cannot do without their bytecode, because the fuel for an import affects a script's clocks and its limit.
func (s *script) replay(
	ctx context.Context, ws *Workspace, r *Replay, recorded provenance.Runtime, p *provenance.Program,
) error {
	runtime, err := r.loadRuntime(ctx, recorded.Name)
	if err != nil {
		return err
	}
	site, err := s.readPackages(ctx, ws, runtime.Provides)
	if err != nil {
		return err
	}
	s.disclose(ws, site)
	if err := s.checkPackages(ws, runtime.Runtime); err != nil {
		return err
	}
	packages := pythonjob.Encode(s.packages)
	s.compiled = recorded.Bytecode
	if s.compiled {
		bytecode, err := r.compile(ctx, runtime, s.packages)
		if err != nil {
			return err
		}
		packages = append(packages, bytecode...)
	}
	module, err := s.bindVariant(runtime, len(packages))
	if err != nil {
		return err
	}
	p.Stage = s.describe(runtime.Runtime)
	p.Fuel = runtime.FuelLimit
	if s.req.IsGiven("fuel") {
		p.Fuel = s.req.Fuel
	}
	return cmp.Or(p.Prepare(module), share(p, &Chunks{InMemory: runtime.Parts}, &s.req.SharedData, s.code(packages)))
}

func (r *Replay) loadRuntime(ctx context.Context, name string) (*pythonjob.Local, error) {
	if !pythonjob.IsRuntime(name) {
		return nil, provenance.Uncheckedf("the file names no Python runtime for a script")
	}
	dir := pythonjob.FindBuilt(r.Runtimes, name)
	built, err := pythonjob.ReadBuilt(dir)
	if errors.Is(err, pythonjob.ErrNotBuilt) {
		return nil, provenance.Uncheckedf("the script needs a runtime in %s: %s, or set SHARDY_RUNTIMES", dir, pythonjob.Remedy(name, dir))
	}
	if err != nil {
		return nil, err
	}
	return built.Local(ctx, sandbox.Config{CacheDir: r.Machine.CacheDir})
}

// compile returns the records of the packages' bytecode.
func (r *Replay) compile(ctx context.Context, runtime *pythonjob.Local, packages []pythonjob.File) ([]byte, error) {
	p := &provenance.Program{Stage: provenance.Stage{Fuel: runtime.FuelLimit}}
	job := &Chunks{InMemory: [][]byte{pythonjob.CompileJob()}}
	if err := cmp.Or(p.Prepare(runtime.Program), share(p, &Chunks{InMemory: runtime.Parts}, job)); err != nil {
		return nil, err
	}
	return r.Machine.Concatenate(ctx, p, pythonjob.SourceChunks(packages))
}

// bindVariant returns the module that ResolveRuntime admits for the script, whose packages have the given size.
func (s *script) bindVariant(runtime *pythonjob.Local, packages int) ([]byte, error) {
	v := s.variant
	v.MemoryBytes = cmp.Or(v.MemoryBytes, s.memory(runtime.Runtime, packages))
	if proto.Size(v) == 0 {
		return runtime.Program, nil
	}
	program, settings, err := link.Unbind(runtime.Program)
	if err != nil {
		return nil, err
	}
	const mebibyte = 1 << 20
	size := uint64(mebibyte - 1)
	for _, d := range v.Data {
		size += uint64(len(d.Content)) + uint64(d.SharedBytes)
		settings.Files = append(settings.Files, link.File{Name: d.Name, Data: d.Content, Shared: d.SharedBytes})
	}
	settings.Memory = cmp.Or(v.MemoryBytes, runtime.MemoryBytes+size/mebibyte*mebibyte)
	settings.OutputFiles = v.OutputFiles
	settings.KeepStderr = v.KeepStderr
	settings.Resumable = v.Resumable
	return link.Bind(program, settings)
}
