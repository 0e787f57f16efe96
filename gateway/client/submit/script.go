package submit

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"time"
	"unicode/utf8"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// runtimePoll is the pause between two requests for a runtime that is being prepared.
const runtimePoll = 200 * time.Millisecond

// A script is a Python script that a stage runs with the deployment's runtime.
type script struct {
	pythonjob.Script
	req *Request
	// variant holds the settings that the runtime's own module cannot provide. It is empty for most scripts.
	variant *operatorv1.Program

	// These fields are set by chooseRuntime.
	runtime          *operatorv1.ResolveRuntimeResponse
	packages         []pythonjob.File
	credentials, own []string // of the packages; see pythonjob.Disclosure

	compiled bool // jobs receive the bytecode of the packages
}

// readScript returns the script in a file, with the settings of f.
func readScript(ws *Workspace, file string, source []byte, f *Request) (*script, error) {
	set, err := f.settings()
	if err != nil {
		return nil, err
	}
	if f.Canary != "" {
		return nil, Usagef("--canary does not apply to a script, because its runtime is already admitted")
	}
	name := filepath.Base(file)
	if file == "-" {
		name = "script.py"
	}
	for _, text := range slices.Concat([]string{name}, set.Args, set.Env) {
		if !utf8.ValidString(text) {
			return nil, Usagef("%q is not UTF-8, as a script's name, arguments and variables must be", text)
		}
	}
	if len(f.Data) > 0 {
		set.Files, err = readDataFiles(ws, &f.ProgramOptions, 0)
		if err != nil {
			return nil, err
		}
	}
	s := &script{req: f, variant: &operatorv1.Program{
		MemoryBytes: set.Memory,
		OutputFiles: set.OutputFiles,
		KeepStderr:  set.KeepStderr,
	}}
	s.Script = pythonjob.Script{
		File:       pythonjob.File{Name: name, Data: source},
		Args:       set.Args,
		Env:        set.Env,
		OKStatuses: set.OKStatuses,
		ChunkEnv:   set.ChunkEnv,
	}
	for _, d := range set.Files {
		s.variant.Data = append(s.variant.Data, &operatorv1.DataFile{Name: d.Name, Content: d.Data, SharedBytes: d.Shared})
	}
	return s, nil
}

// chooseRuntime finds the runtime for the script's imports, and reads the packages.
func (s *script) chooseRuntime(ctx context.Context, ws *Workspace, api *Remote) error {
	if s.runtime != nil {
		return nil
	}
	listed, err := api.ListRuntimes(ctx, &operatorv1.ListRuntimesRequest{})
	if err != nil {
		return ExplainNoRuntimes(err)
	}
	smallest, err := runtimeWith(ctx, api, listed.Runtimes, nil)
	if err != nil {
		return err
	}
	provided := smallest.GetProvides()
	if len(provided) == 0 { // Either this fails with advice, or an earlier "shardy dev" registers its runtime now.
		res, err := resolveRuntime(ctx, ws, api, s.request(pythonjob.Runtime))
		if err != nil {
			return err
		}
		provided = res.Runtime.GetProvides()
	}
	site, err := s.readPackages(ctx, ws, slices.Concat(provided, pythonjob.NativePackages(listed.Runtimes)))
	if err != nil {
		return err
	}
	imports := append(pythonjob.Imports(s.Data), s.req.Packages...)
	chosen, err := runtimeWith(ctx, api, listed.Runtimes, pythonjob.Wanted(listed.Runtimes, imports, site.Files()))
	if err != nil {
		return err
	}
	res, err := resolveRuntime(ctx, ws, api, s.request(cmp.Or(chosen.GetName(), pythonjob.Runtime)))
	if err != nil {
		return err
	}
	if !slices.Equal(res.Runtime.GetProvides(), provided) { // It may satisfy more of the packages' requirements.
		site, err = s.readPackages(ctx, ws, res.Runtime.GetProvides())
		if err != nil {
			return err
		}
	}
	s.disclose(ws, site)
	s.runtime = res
	return s.checkPackages(ws, res.Runtime)
}

// disclose chooses the files of the site that may be uploaded.
func (s *script) disclose(ws *Workspace, site *pythonjob.Site) {
	if s.req.Credentials == CredentialsSend {
		s.packages = site.Files()
		return
	}
	d := pythonjob.Disclose(s.Script, site.Files(), site.IsInstalled)
	s.packages = d.Packages
	s.credentials = d.Credentials
	s.own = d.Own
	if len(d.Withheld) > 0 {
		ws.Warn(fmt.Sprintf("jobs do not receive these files, which seem to hold credentials: %s; "+
			"if the script needs them, set --credentials send", firstNames(d.Withheld)))
	}
}

// runtimeWith returns the Python runtime that the orchestrator chooses for the modules, or nil.
func runtimeWith(
	ctx context.Context, api *Remote, listed []*eventv1.Runtime, modules []string,
) (*eventv1.Runtime, error) {
	res, err := api.ChooseRuntime(ctx, &operatorv1.ChooseRuntimeRequest{
		Language: pythonjob.Runtime, Protocol: pythonjob.Protocol, Imports: modules,
	})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return pythonjob.FirstWith(listed, modules), nil
	}
	return res.GetRuntime(), err
}

func (s *script) request(runtime string) *operatorv1.ResolveRuntimeRequest {
	return &operatorv1.ResolveRuntimeRequest{Name: runtime, Tenant: s.req.Tenant}
}

// template uploads the script with its packages and data, and returns the template for its jobs and their memory.
func (s *script) template(ctx context.Context, ws *Workspace, api *Remote) (_ *eventv1.JobSpec, memory uint64, _ error) {
	f := s.req
	if err := s.chooseRuntime(ctx, ws, api); err != nil {
		return nil, 0, err
	}
	if len(s.own) > 0 {
		ws.Logf("sending these files of yours, which workers can read: %s", firstNames(s.own))
	}
	runtime := s.runtime
	request := s.request(runtime.Runtime.GetName())
	bytecode, err := s.bytecode(ctx, ws, api, runtime.Template)
	if err != nil {
		return nil, 0, err
	}
	s.compiled = len(bytecode) > 0
	packages := append(pythonjob.Encode(s.packages), bytecode...)
	request.Shared, err = uploadShared(ctx, api, &f.SharedData)
	if err != nil {
		return nil, 0, fmt.Errorf("shared data: %w", err)
	}
	request.Program = s.variant
	s.variant.MemoryBytes = cmp.Or(s.variant.MemoryBytes, s.memory(runtime.Runtime, len(packages)))
	work, err := f.withSegments(ctx, ws, api, s.Name, func(resumable bool) (*eventv1.JobSpec, error) {
		s.variant.Resumable = resumable
		return s.variantTemplate(ctx, ws, api, request)
	})
	if err != nil {
		return nil, 0, err
	}
	code, err := Upload(ctx, api, s.code(packages))
	work.Shared = slices.Concat(work.Shared, code)
	return work, cmp.Or(s.variant.MemoryBytes, runtime.Runtime.GetMemoryBytes()), err
}

// variantTemplate returns the template for the runtime with the request's settings, without the script's code.
func (s *script) variantTemplate(
	ctx context.Context, ws *Workspace, api *Remote, request *operatorv1.ResolveRuntimeRequest,
) (_ *eventv1.JobSpec, err error) {
	f := s.req
	runtime := s.runtime
	if proto.Size(request.Program) > 0 {
		if runtime, err = resolveRuntime(ctx, ws, api, request); err != nil {
			return nil, err
		}
	}
	if request.Program.Resumable && runtime.Template.GetSegmentFuel() == 0 {
		return nil, errEarlierRelease
	}
	work, err := f.jobSpec(runtime.Template.GetModule())
	if err != nil {
		return nil, err
	}
	if !f.IsGiven("fuel") {
		work.FuelLimit = runtime.Template.GetFuelLimit()
	}
	if !f.IsGiven("min-memory") {
		work.MinMemoryBytes = runtime.Template.GetMinMemoryBytes()
	}
	work.Shared = runtime.Template.GetShared()
	return work, nil
}

// code returns the last parts of the shared data. The script has its own, so that a change to it leaves those of the
// packages as they are.
func (s *script) code(packages []byte) *Chunks {
	parts := slices.Collect(slices.Chunk(packages, PartBytes))
	return &Chunks{InMemory: slices.AppendSeq(parts, slices.Chunk(s.Encode(), PartBytes))}
}

// memory returns the memory in bytes for a script whose packages have the given size, or 0 if the default is enough.
// A job holds the packages twice: as shared data and as files. Powers of two keep the number of modules small.
func (s *script) memory(runtime *eventv1.Runtime, packages int) uint64 {
	if uint64(packages) <= runtime.GetMemoryBytes()/8 {
		return 0
	}
	need := runtime.GetMemoryBytes() + 2*uint64(packages)
	for _, d := range s.variant.Data {
		need += uint64(len(d.Content)) + uint64(d.SharedBytes)
	}
	return 1 << bits.Len64(need-1)
}

// resolveRuntime asks for the Python runtime, and waits while the orchestrator is preparing it.
func resolveRuntime(
	ctx context.Context, ws *Workspace, api *Remote, req *operatorv1.ResolveRuntimeRequest,
) (*operatorv1.ResolveRuntimeResponse, error) {
	defer ws.Waiting("the orchestrator to prepare the Python runtime")()
	for first := true; ; first = false {
		res, err := api.ResolveRuntime(ctx, req)
		switch {
		case client.Reason(err) == "RUNTIME_PREPARING":
		case err != nil:
			return nil, ExplainNoRuntimes(err)
		case res.Runtime.GetProtocol() != pythonjob.Protocol:
			return nil, Refusedf(
				"the deployment's Python runtime has protocol %d, but this client needs %d: use the same release for both",
				res.Runtime.GetProtocol(), pythonjob.Protocol,
			)
		default:
			return res, nil
		}
		if first {
			ws.Logf("the orchestrator is preparing the Python runtime, which may take a minute")
		}
		if err := ctxtime.Sleep(ctx, runtimePoll); err != nil {
			return nil, err
		}
	}
}

// isProvided reports whether the value of a --package flag names a module of the runtime.
func isProvided(arg string, provided []string) bool {
	_, err := os.Stat(arg)
	return err != nil && slices.Contains(provided, arg)
}

// readPackages returns the files of the --package flags, for a runtime with the given modules.
func (s *script) readPackages(ctx context.Context, ws *Workspace, provided []string) (*pythonjob.Site, error) {
	site := &pythonjob.Site{Provided: provided}
	for _, arg := range s.req.Packages {
		if isProvided(arg, provided) {
			continue
		}
		if isProvided(arg, []string{"pandas"}) {
			return nil, Refusedf("--package pandas needs the runtime python-pandas: an operator registers it with " +
				"`shardy runtime add DIRECTORY`, from a release or after `cmd/python-runtime/build.sh --runtime python-pandas`")
		}
		if ws.OnlyFiles {
			if err := declarePackage(ws, arg); err != nil {
				return nil, Usagef("--package %s: %w", arg, err)
			}
		}
		if err := site.Add(ctx, arg); err != nil {
			return nil, Refusedf("--package %s: %w", arg, err)
		}
	}
	return site, nil
}

// checkPackages refuses packages whose names conflict with the script or the runtime.
func (s *script) checkPackages(ws *Workspace, runtime *eventv1.Runtime) error {
	for _, arg := range s.req.Packages {
		if isProvided(arg, runtime.GetProvides()) && runtime.GetName() == pythonjob.Runtime {
			ws.AddNotes(fmt.Sprintf("--package %s is not needed: the script gets the runtime's own %[1]s", arg))
		}
	}
	for _, f := range s.packages {
		switch top := f.TopModule(); {
		case f.Name == s.Name && !bytes.Equal(f.Data, s.Data):
			return Usagef("a package has a module with the script's name, %s: rename the script", s.Name)
		case slices.Contains(runtime.GetProvides(), top):
			return Usagef("--package: the runtime has its own module %s, which a package cannot replace: rename or omit it", top)
		}
	}
	return nil
}

// ExplainNoRuntimes replaces the error of an orchestrator that lacks RuntimeService.
func ExplainNoRuntimes(err error) error {
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return Refusedf("this orchestrator's release has no runtimes for scripts: upgrade it")
	}
	return err
}
