package pythonjob

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

const echoManifest = `{"name": "echo", "version": "1", "protocol": 1, "program": "echo.wasm", "data": ["lib"], "memory_mib": 80, "fuel": 500}`

// build writes a runtime as a build script does, with a new manifest file.
func build(t *testing.T, dir, manifest string) {
	t.Helper()
	program, err := os.ReadFile("../../../../actors/workload/wasm/link/testdata/echo.wasm")
	err = errors.Join(err, os.MkdirAll(dir, 0o700))
	for name, data := range map[string][]byte{"echo.wasm": program, "lib": []byte("library"), "new": []byte(manifest)} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
	if err = errors.Join(err, os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, ManifestFile))); err != nil {
		t.Fatal(err)
	}
}

func TestBadDirectoriesAreRefusedWithTheCause(t *testing.T) {
	dir := t.TempDir()
	if _, err := ReadBuilt(dir); !errors.Is(err, ErrNotBuilt) {
		t.Errorf("got %v for an empty directory", err)
	}
	for want, manifest := range map[string]string{
		`unknown field "memory"`: strings.Replace(echoManifest, "memory_mib", "memory", 1),
		`"../lib": want`:         strings.Replace(echoManifest, `"lib"`, `"../lib"`, 1),
		"absent":                 strings.Replace(echoManifest, `"lib"`, `"absent"`, 1),
		"more text":              echoManifest + "{}",
	} {
		build(t, dir, manifest)
		if _, err := ReadBuilt(dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestProviderFollowsBuildsUntilAnOperatorAddsARuntime(t *testing.T) {
	root := t.TempDir()
	t.Setenv("SHARDY_RUNTIMES", root)
	p := &Provider{Logger: slog.New(slog.DiscardHandler)}
	w := operatortest.StartWith(t, operator.Config{}, func(d *operator.Deps) { d.Runtimes = p })
	api := op.NewRuntimeServiceClient(operatortest.Client(""), w.URL)
	var current *eventv1.Runtime
	expect := func(name, want string) {
		t.Helper()
		res, err := api.ResolveRuntime(t.Context(), &operatorv1.ResolveRuntimeRequest{Name: name})
		p.Wait()
		got := "version " + res.GetRuntime().GetVersion()
		if current = res.GetRuntime(); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	dir := filepath.Join(root, "echo")
	expect("echo", "no such runtime")
	build(t, dir, "{")
	expect("echo", "preparing")
	expect("echo", "runtime.json: unexpected EOF")
	build(t, dir, echoManifest)
	listed, err := api.ListRuntimes(t.Context(), &operatorv1.ListRuntimesRequest{})
	if all := listed.GetRuntimes(); len(all) != 1 || all[0].Name != "echo" || all[0].Module != nil {
		t.Fatalf("the list is %v, want the built runtime without a module (error: %v)", all, err)
	}
	expect("../"+filepath.Base(root)+"/echo", "no such runtime")
	expect("echo", "preparing")
	expect("echo", "version 1")
	build(t, dir, strings.Replace(echoManifest, `"1"`, `"2"`, 1))
	expect("echo", "preparing")
	expect("echo", "version 2")

	current.Version = "chosen"
	if _, err := api.AddRuntime(t.Context(), &operatorv1.AddRuntimeRequest{Runtime: current}); err != nil {
		t.Fatal(err)
	}
	build(t, dir, echoManifest)
	expect("echo", "version chosen")
}

func TestPackagedRuntimeServesUntilOneIsBuilt(t *testing.T) {
	root := t.TempDir()
	prefix := t.TempDir()
	t.Setenv("SHARDY_RUNTIMES", root)
	executable = func() (string, error) { return filepath.Join(prefix, "bin", "shardy"), nil }
	t.Cleanup(func() { executable = os.Executable })
	for _, dir := range []string{filepath.Join(prefix, "share", "shardy", "echo"), filepath.Join(root, "echo")} {
		build(t, dir, echoManifest)
		found, _ := findBuild("echo")
		if offered := new(Provider).Offered(); found != dir || len(offered) != 1 {
			t.Errorf("found %q and offered %v, want only %s", found, offered, dir)
		}
	}
}

// FuzzManifest checks that no manifest names a file outside its directory.
func FuzzManifest(f *testing.F) {
	f.Add([]byte(echoManifest))
	f.Add([]byte(`{"program": "/etc/passwd"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := parseManifest(data)
		for _, name := range append(m.Data, m.Program) {
			if err == nil && !filepath.IsLocal(name) {
				t.Errorf("accepted the file %q", name)
			}
		}
	})
}
