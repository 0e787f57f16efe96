package operator_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

type admitRequest = operatorv1.AdmitModuleRequest

func echoProgram(t *testing.T, s link.Settings) []byte {
	t.Helper()
	program, err := os.ReadFile("../../actors/workload/wasm/link/testdata/echo.wasm")
	if err == nil {
		program, err = link.Bind(program, s)
	}
	if err != nil {
		t.Fatal(err)
	}
	return program
}

func mustAdmit(t *testing.T, c clients, req *admitRequest) *eventv1.ModuleAdmitted {
	t.Helper()
	res, err := c.AdmitModule(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return res.Module
}

func TestProgramSettingsGiveTheSameModuleAsTheCLI(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	got := mustAdmit(t, dial(w, "alice"), &admitRequest{Module: echoProgram(t, link.Settings{}), Program: &operatorv1.Program{
		Args: []string{"-v"}, Env: []string{"A=b"}, MemoryBytes: 80 << 20, OkStatuses: []uint32{1}, ChunkEnv: true, OutputFiles: true,
		Data: []*operatorv1.DataFile{{Name: "a", Content: []byte("x")}, {Name: "b", SharedBytes: 9}},
	}})
	want := refOf(string(echoProgram(t, link.Settings{
		Args: []string{"-v"}, Env: []string{"A=b"}, Memory: 80 << 20, OKStatuses: []uint8{1}, ChunkEnv: true, OutputFiles: true,
		Files: []link.File{{Name: "a", Data: []byte("x")}, {Name: "b", Shared: 9}},
	})))
	if !bytes.Equal(got.Original, want.Sha256) || !bytes.Equal(got.Source.GetSha256(), want.Sha256) || got.Source.GetSize() != want.Size {
		t.Fatalf("got %v, want the source %v", got, want)
	}
	if kept, err := projections.References(t.Context(), w.Log, w.Blobs); err != nil || !kept.Has([32]byte(want.Sha256)) {
		t.Errorf("a sweep would remove the source: %v", err)
	}
	for token, status := range map[string]int{"": http.StatusUnauthorized, "bob": http.StatusForbidden, "ops": http.StatusOK} {
		res, err := operatortest.Client(token).Get(fmt.Sprintf("%s/blob/%x", w.URL, want.Sha256))
		if err != nil {
			t.Fatal(err)
		}
		if res.Body.Close(); res.StatusCode != status {
			t.Errorf("the source with the token %q: %s", token, res.Status)
		}
	}
}

func TestInvalidProgramSettingsAreRefused(t *testing.T) {
	c, plain := dial(operatortest.Start(t, configWithTokens()), "alice"), echoProgram(t, link.Settings{})
	with := func(p *operatorv1.Program) *admitRequest { return &admitRequest{Module: plain, Program: p} }
	args := &operatorv1.Program{Args: []string{"a"}}
	for want, req := range map[string]*admitRequest{
		"not a WASI program":   {Module: operatortest.EchoModule, Program: args},
		"already has settings": {Module: echoProgram(t, link.Settings{Env: []string{"A=b"}}), Program: args},
		"not both":             {Module: plain, Sha256: make([]byte, 32)},
		"32 bytes":             {Sha256: []byte{1}},
		"env[0]":               with(&operatorv1.Program{Env: []string{"A"}}),
		"ok_statuses[1]":       with(&operatorv1.Program{OkStatuses: []uint32{1, 257}}),
		"zero byte":            with(&operatorv1.Program{Args: []string{"\x00"}}),
		"invalid file name":    with(&operatorv1.Program{Data: []*operatorv1.DataFile{{Name: "../a"}}}),
		"memory exceeds":       with(&operatorv1.Program{MemoryBytes: 1 << 63}),
	} {
		_, err := c.AdmitModule(t.Context(), req)
		wantCode(t, want, err, connect.CodeInvalidArgument, "INVALID")
		wantRefusal(t, want, errorText(nil, err), want)
	}
}

func TestOutdatedProgramIsAdmittedAgain(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	c, plain := dial(w, "ops"), echoProgram(t, link.Settings{})
	old := mustAdmit(t, c, &admitRequest{Module: plain})
	for rewriter, outdated := range map[uint32]bool{4: true, 7: true, 10: false} {
		args := []string{fmt.Sprint(rewriter)}
		bound := echoProgram(t, link.Settings{Args: args, ChunkEnv: true})
		if _, err := w.Blobs.Put(t.Context(), bound); err != nil {
			t.Fatal(err)
		}
		source := refOf(string(bound))
		earlier := &eventv1.AdmitModule{
			Original: source.Sha256, Name: old.Name, Rewriter: rewriter, Class: old.Class, Size: old.Size,
		}
		if rewriter > 4 {
			earlier.Source = source
		}
		at := actors.Address{Room: actors.ModuleType, ID: fmt.Sprintf("%x", source.Sha256)}
		if _, err := w.Host.Do(t.Context(), at, &eventv1.Command{Kind: &eventv1.Command_AdmitModule{AdmitModule: earlier}}); err != nil {
			t.Fatal(err)
		}
		lookup := &admitRequest{Sha256: source.Sha256}
		if _, err := c.AdmitModule(t.Context(), lookup); (client.Reason(err) == "MODULE_UNKNOWN") != outdated {
			t.Errorf("rewriter %d: the lookup gave %v", rewriter, err)
		}
		withSettings := &admitRequest{Module: plain, Program: &operatorv1.Program{Args: args, ChunkEnv: true}}
		for _, req := range []*admitRequest{withSettings, {Module: bound}, lookup} {
			if m := mustAdmit(t, c, req); bytes.Equal(m.Name, old.Name) == outdated {
				t.Errorf("rewriter %d: got %v", rewriter, m)
			}
		}
	}
}

func TestProgramMayHaveThousandsOfDataFiles(t *testing.T) {
	p := new(operatorv1.Program)
	for i := range 2000 {
		p.Data = append(p.Data, &operatorv1.DataFile{Name: fmt.Sprint(i), Content: []byte("x")})
	}
	mustAdmit(t, dial(operatortest.Start(t, configWithTokens()), "alice"), &admitRequest{Module: echoProgram(t, link.Settings{}), Program: p})
}

func TestHashFindsOnlyTheCallersModules(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	alice, bob, ops := dial(w, "alice"), dial(w, "bob"), dial(w, "ops")
	plain, args := echoProgram(t, link.Settings{}), &operatorv1.Program{Args: []string{"a"}}
	own := mustAdmit(t, alice, &admitRequest{Module: plain, Program: args})
	common := mustAdmit(t, ops, &admitRequest{Module: operatortest.EchoModule})
	if _, err := alice.AdmitModule(t.Context(), &admitRequest{Module: []byte("refused")}); err == nil {
		t.Fatal("a malformed module was admitted")
	}
	lookups := []*admitRequest{{Sha256: own.Original}, {Sha256: refOf(string(plain)).Sha256, Program: args}}
	for _, req := range lookups {
		if got := mustAdmit(t, alice, req); !bytes.Equal(got.Name, own.Name) {
			t.Errorf("%v: got %v, want %v", req, got, own)
		}
	}
	for _, req := range append(lookups, &admitRequest{Sha256: common.Original}, &admitRequest{Sha256: refOf("refused").Sha256},
		&admitRequest{Sha256: refOf("never sent").Sha256}, &admitRequest{Sha256: own.Original, Program: args}) {
		_, err := bob.AdmitModule(t.Context(), req)
		wantCode(t, req.String(), err, connect.CodeFailedPrecondition, "MODULE_UNKNOWN")
	}
	wantRefusal(t, "bob's job", trySpec(t, bob, &eventv1.JobSpec{Module: own.Name, Input: upload(t, bob, "x")}), unknownModule)
}

func TestWithMemoryKeepsTheOtherSettings(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	alice, bob := dial(w, "alice"), dial(w, "bob")
	small := mustAdmit(t, alice, &admitRequest{Module: echoProgram(t, link.Settings{Args: []string{"a"}})})
	for i, token := range []string{"alice", "ops"} {
		memory := uint64(100+i) << 20
		large, err := w.API.WithMemory(t.Context(), token, "alice", small.Name, memory)
		want := refOf(string(echoProgram(t, link.Settings{Args: []string{"a"}, Memory: memory})))
		if err != nil || large.MemoryBytes != memory || !bytes.Equal(large.Original, want.Sha256) {
			t.Fatalf("as %s: %v, %v", token, large, err)
		}
		wantRefusal(t, "alice's job", trySpec(t, alice, &eventv1.JobSpec{Module: large.Name, Input: upload(t, alice, "x")}), "")
		wantRefusal(t, "bob's job", trySpec(t, bob, &eventv1.JobSpec{Module: large.Name, Input: upload(t, bob, "x")}), unknownModule)
	}
	wantRefusal(t, "another tenant", errorText(w.API.WithMemory(t.Context(), "bob", "bob", small.Name, 100<<20)), unknownModule)
	wantRefusal(t, "no source", errorText(w.API.WithMemory(t.Context(), "alice", "alice", w.Module(t), 100<<20)), "not a WASI program")
	wantRefusal(t, "too much", errorText(w.API.WithMemory(t.Context(), "alice", "alice", small.Name, 1<<30)), "this orchestrator allows 512 MiB")
}

func TestDefaultLimits(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	c := dial(w, "root")
	program := mustAdmit(t, c, &admitRequest{Module: echoProgram(t, link.Settings{})}).Name
	large := mustAdmit(t, c, &admitRequest{Module: echoProgram(t, link.Settings{Memory: 100 << 20})}).Name
	setMaxFuel := func(fuel uint64) {
		res, err := c.GetPolicy(t.Context(), &operatorv1.GetPolicyRequest{})
		if err == nil {
			res.Policy.MaxFuel = fuel
			_, err = c.ChangePolicy(t.Context(), &operatorv1.ChangePolicyRequest{Policy: res.Policy, Reason: "test"})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	check := func(spec *eventv1.JobSpec, fuel, memory uint64) {
		t.Helper()
		res, err := c.GetJob(t.Context(), &operatorv1.GetJobRequest{Id: submit(t, c, &operatorv1.NewJob{Spec: spec, Payload: []byte("x")})[0]})
		if got := res.GetJob().GetSpec(); got.GetFuelLimit() != fuel || got.GetMinMemoryBytes() != memory {
			t.Errorf("got %v, %v, want %d fuel and %d bytes", got, err, fuel, memory)
		}
	}
	pipeline := func() {
		t.Helper()
		if _, err := c.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{
			Spec:   &eventv1.PipelineSpec{RequestId: "r", Stages: []*eventv1.StageSpec{{Template: &eventv1.JobSpec{Module: large}}}},
			Inputs: []*operatorv1.ChunkInput{{Data: []byte("x")}},
		}); err != nil {
			t.Error(err)
		}
	}
	check(&eventv1.JobSpec{Module: w.Module(t)}, 1e9, 0)
	check(&eventv1.JobSpec{Module: program}, 1e11, 0)
	check(&eventv1.JobSpec{Module: large, FuelLimit: 7, MinMemoryBytes: 8}, 7, 8)
	for _, maxFuel := range []uint64{5e9, 1e12} { // The second round repeats the requests.
		setMaxFuel(maxFuel)
		check(&eventv1.JobSpec{Module: large, RequestId: "r"}, 5e9, 100<<20)
		pipeline()
	}
}
