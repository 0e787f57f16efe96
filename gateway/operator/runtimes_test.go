package operator_test

import (
	"bytes"
	"context"
	"iter"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

type resolveRequest = operatorv1.ResolveRuntimeRequest

// recordingTrial accepts every module, and sends the input of each trial that has shared data to its channel.
type recordingTrial struct {
	operator.ModuleTrial
	inputs chan string
}

func (r recordingTrial) TrialWithShared(ctx context.Context, _, _, canary []byte, size uint64, shared func(context.Context) iter.Seq2[[]byte, error],
) (operator.TrialResult, error) {
	var input []byte
	for part, err := range shared(ctx) {
		if err != nil {
			return operator.TrialResult{}, err
		}
		input = append(input, part...)
	}
	r.inputs <- string(input[:size]) + "|" + string(canary)
	return operator.TrialResult{}, nil
}

func startWithTrials(t *testing.T) (w *operatortest.World, wantTrial func(input string)) {
	inputs := make(chan string, 16)
	w = operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) { d.Trial = recordingTrial{d.Trial, inputs} })
	for i := range 2 { // The world's own workers take no jobs with shared data.
		w.Host.WorkerReady(dispatch.Worker{
			Key: operatortest.Key(10 + i), Tier: 3, MemoryBytes: 1 << 40, ChunkBytes: 1 << 30, MFlops: 1e6, FuelPerMs: 1e6, Credits: 8, SharedData: true,
		})
	}
	return w, func(want string) {
		t.Helper()
		if len(inputs) != 1 {
			t.Fatalf("%d trials had shared data, want one with %q", len(inputs), want)
		}
		if got := <-inputs; got != want {
			t.Errorf("the trial had %q, want %q", got, want)
		}
	}
}

func runtimesOf(w *operatortest.World, token string) op.RuntimeServiceClient {
	return op.NewRuntimeServiceClient(operatortest.Client(token), w.URL)
}

func mustPut(t *testing.T, c clients, parts ...string) (refs []*eventv1.BlobRef) {
	t.Helper()
	for _, data := range parts {
		if _, err := c.PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: []byte(data)}); err != nil {
			t.Fatal(err)
		}
		refs = append(refs, refOf(data))
	}
	return refs
}

// addRuntime registers the runtime "echo", which has 80 MiB of memory and the shared data "library".
func addRuntime(t *testing.T, w *operatortest.World) *eventv1.Runtime {
	t.Helper()
	shared := mustPut(t, dial(w, "ops"), "lib", "rary")
	program := echoProgram(t, link.Settings{Memory: 80 << 20, Files: []link.File{{Name: "lib", Shared: 7}}})
	module := mustAdmit(t, dial(w, "ops"), &admitRequest{Module: program, Shared: shared, Canary: []byte("canary")})
	res, err := runtimesOf(w, "ops").AddRuntime(t.Context(), &operatorv1.AddRuntimeRequest{Runtime: &eventv1.Runtime{
		Name: "echo", Version: "1", Protocol: 1, Module: module.Name, Shared: shared, FuelLimit: 1 << 60, AddedBy: "somebody else",
	}})
	if err != nil {
		t.Fatal(err)
	}
	return res.Runtime
}

// resolveAndRun runs a job of the template that the request yields, and returns that template.
func resolveAndRun(t *testing.T, w *operatortest.World, token string, req *resolveRequest) *eventv1.JobSpec {
	t.Helper()
	res, err := runtimesOf(w, token).ResolveRuntime(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	c := dial(w, token)
	await(t, c, submit(t, c, &operatorv1.NewJob{Spec: res.Template, Payload: []byte("chunk")}), verified)
	return res.Template
}

func TestEveryTenantCanUseARuntimeEvenAfterADeletion(t *testing.T) {
	w, wantTrial := startWithTrials(t)
	_, err := runtimesOf(w, "alice").ResolveRuntime(t.Context(), &resolveRequest{Name: "python"})
	wantCode(t, "before it is added", err, connect.CodeNotFound, "RUNTIME_UNKNOWN")
	wantRefusal(t, "before it is added", errorText(nil, err), "cmd/python-runtime/build.sh")

	added := addRuntime(t, w)
	wantTrial("library|canary")
	list, err := runtimesOf(w, "eye").ListRuntimes(t.Context(), &operatorv1.ListRuntimesRequest{})
	if err != nil || len(list.Runtimes) != 1 || !proto.Equal(list.Runtimes[0], added) || added.AddedBy != "ops" {
		t.Errorf("added %v, and the list is %v, %v", added, list, err)
	}
	if got := resolveAndRun(t, w, "alice", &resolveRequest{Name: "echo"}); got.FuelLimit != policy.Default().MaxFuel || got.MinMemoryBytes != 80<<20 {
		t.Errorf("got %v, want the policy's fuel and the module's memory", got)
	}
	deleteNow(t, w, "alice", ofTenant("alice"))
	resolveAndRun(t, w, "bob", &resolveRequest{Name: "echo"})
	resolveAndRun(t, w, "bob", &resolveRequest{Name: "echo", Program: &operatorv1.Program{MemoryBytes: 128 << 20}})
	wantCleanReplay(t, w)
}

func TestVariantOfARuntimeBelongsToItsTenant(t *testing.T) {
	w, wantTrial := startWithTrials(t)
	base := addRuntime(t, w)
	request := &resolveRequest{Name: "echo", Shared: mustPut(t, dial(w, "alice"), "words"), Program: &operatorv1.Program{
		Data: []*operatorv1.DataFile{{Name: "secret", Content: []byte("x")}, {Name: "words", SharedBytes: 5}},
	}}
	variant := resolveAndRun(t, w, "alice", request)
	wantTrial("library|canary") // The variant has the same code, so only the runtime itself was tried.
	if bytes.Equal(variant.Module, base.Module) || variant.MinMemoryBytes != 81<<20 || len(variant.Shared) != 3 {
		t.Errorf("got %v, want another module with 81 MiB and three blobs", variant)
	}
	res, err := dial(w, "bob").SubmitJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{newJob(variant.Module, "")}})
	if err != nil || res.Jobs[0].Reason != "MODULE_UNKNOWN" {
		t.Errorf("another tenant's job with the variant: %v, %v", res, err)
	}
	_, err = runtimesOf(w, "bob").ResolveRuntime(t.Context(), request)
	wantCode(t, "another tenant's data", err, connect.CodeFailedPrecondition, "BLOB_UNKNOWN")
	_, err = dial(w, "bob").AdmitModule(t.Context(), &admitRequest{Module: echoProgram(t, link.Settings{}), Shared: request.Shared})
	wantCode(t, "a trial on another tenant's data", err, connect.CodeFailedPrecondition, "BLOB_UNKNOWN")
}

func TestUnusableRuntimeRequestsAreRefused(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	good, api := addRuntime(t, w), runtimesOf(w, "ops")
	for reason, spoil := range map[string]func(*eventv1.Runtime){
		"RUNTIME_INVALID": func(r *eventv1.Runtime) { r.Name = "" },
		"MODULE_UNKNOWN":  func(r *eventv1.Runtime) { r.Module = make([]byte, 32) },
		"BLOB_UNKNOWN":    func(r *eventv1.Runtime) { r.Shared[0] = refOf("absent") },
		"INVALID":         func(r *eventv1.Runtime) { r.Module = w.Module(t) },
	} {
		r := proto.CloneOf(good)
		spoil(r)
		_, err := api.AddRuntime(t.Context(), &operatorv1.AddRuntimeRequest{Runtime: r})
		wantCode(t, reason, err, connect.CodeOf(err), reason)
	}
	for want, program := range map[string]*operatorv1.Program{
		"may have only":       {Args: []string{"-v"}},
		"duplicate file name": {Data: []*operatorv1.DataFile{{Name: "lib"}}},
		"allows 512 MiB":      {MemoryBytes: 1 << 30},
	} {
		wantRefusal(t, want, errorText(api.ResolveRuntime(t.Context(), &resolveRequest{Name: "echo", Program: program})), want)
	}
}

// offeredRuntimes lists runtimes, and never finishes preparing them.
type offeredRuntimes func() []*eventv1.Runtime

func (o offeredRuntimes) Offered() []*eventv1.Runtime { return o() }

func (offeredRuntimes) Provide(context.Context, *operator.API, string) error {
	return operator.ErrRuntimePreparing
}

func TestChooseRuntimeTakesTheSmallestWithTheMostImports(t *testing.T) {
	offered := offeredRuntimes(func() []*eventv1.Runtime {
		return []*eventv1.Runtime{
			{Name: "pythonic", Protocol: 1},
			{Name: "python-next", Protocol: 2, Provides: []string{"pandas"}},
			{Name: "python-all", Protocol: 1, Provides: []string{"os", "pandas", "scipy"}},
			{Name: "python-same", Protocol: 1, Provides: []string{"os", "pandas"}},
			{Name: "python-pandas", Protocol: 1, Provides: []string{"os", "pandas"}},
			{Name: "python", Protocol: 1, Provides: []string{"os"}},
		}
	})
	w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) { d.Runtimes = offered })
	addRuntime(t, w)
	for request, want := range map[string]string{
		"python":              "python",
		"python os torch":     "python",
		"python pandas torch": "python-pandas",
		"python pandas scipy": "python-all",
		"echo pandas":         "echo",
		"lua":                 "",
	} {
		words := strings.Fields(request)
		client := op.NewRuntimeChoiceServiceClient(operatortest.Client("alice"), w.URL)
		res, err := client.ChooseRuntime(t.Context(), &operatorv1.ChooseRuntimeRequest{
			Language: words[0], Protocol: 1, Imports: words[1:],
		})
		if err != nil || res.Runtime.GetName() != want {
			t.Errorf("%s: got %v, %v, want %q", request, res, err, want)
		}
	}
}
