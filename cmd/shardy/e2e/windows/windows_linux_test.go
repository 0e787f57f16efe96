package windows

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
)

func TestWindows(t *testing.T) {
	startWine(t)
	exe := binary(buildBinary(t))
	t.Run("worker and client", exe.testWorkerAndClient)
	t.Run("dev", exe.testDev)
	t.Run("refusals", exe.testRefusals)
	t.Run("packages", func(t *testing.T) {
		out := mustRun(t, forWindows, "go", "test", "-vet=off", "-exec", "wine", "-count=1", "-v", "-run", "^Test(Lock|JobObjectKillsChild|Verdicts)$",
			module+"events/durable", module+"gateway/agent/sandbox")
		if passed := strings.Count(out, "\n--- PASS"); passed != 3 {
			t.Errorf("%d tests passed, want 3:\n%s", passed, out)
		}
	})
}

// binary is the path of shardy.exe.
type binary string

// run runs a command to its end.
func (exe binary) run(t *testing.T, stdin []byte, args ...string) site.Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(time.Minute))
	defer cancel()
	c := exec.CommandContext(ctx, "wine", append([]string{string(exe)}, args...)...)
	var out, errOut strings.Builder
	c.Stdin, c.Stdout, c.Stderr = bytes.NewReader(stdin), &out, &errOut
	err := c.Run()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited || ctx.Err() != nil {
		t.Fatalf("shardy %s: %v\n%s", strings.Join(args, " "), err, &errOut)
	}
	return site.Result{Code: c.ProcessState.ExitCode(), Out: out.String(), ErrOut: errOut.String()}
}

func (exe binary) mustRun(t *testing.T, stdin []byte, args ...string) site.Result {
	t.Helper()
	r := exe.run(t, stdin, args...)
	if r.Code != 0 {
		t.Fatalf("shardy %s: exit %d\n%s%s", strings.Join(args, " "), r.Code, r.Out, r.ErrOut)
	}
	return r
}

// start starts a command that runs until it is interrupted.
func (exe binary) start(s *site.Site, name string, args ...string) *process.Process {
	group := &process.Group{Binary: "wine", LogDir: s.LogDir}
	p, err := group.Start(name, append([]string{string(exe)}, args...)...)
	s.Must(err)
	s.Cleanup(p.Kill)
	return p
}

// interrupt presses Ctrl+C, to which Wine converts SIGINT, and waits for a clean exit.
func interrupt(s *site.Site, p *process.Process) {
	p.Signal(syscall.SIGINT)
	select {
	case <-p.Done():
		s.Must(p.Stop(s.Context())) // It only returns the exit status now.
	case <-time.After(site.Timeout(20 * time.Second)):
		s.Fatalf("%s did not stop", p.Name)
	}
}

// checkRun runs an example over files with the client for Windows, and compares the output with that
// of the Linux binary.
func (exe binary) checkRun(s *site.Site) (pipeline string, want []byte) {
	program := examples.New("primes", true)
	chunks, fuel := program.Chunks()[:4], fmt.Sprint(program.Fuel())
	module := s.WriteFile("primes.wasm", examples.Module("primes"))
	for _, chunk := range chunks {
		want = append(want, s.MustRun("wasm", "run", module, "--input", s.WriteFile("chunk", chunk), "--fuel", fuel).Out...)
	}
	input, output := s.WriteFile("größe 1.in", bytes.Join(chunks, nil)), s.WriteFile("primes.out", []byte("an earlier output"))
	var done struct{ ID string }
	exe.mustRun(s.T, nil, "--address", s.URL(), "run", windowsPath(module), "--input", windowsPath(input), "--output", windowsPath(output),
		"--chunk-size", fmt.Sprint(len(chunks[0])), "--fuel", fuel, "--json").JSON(s.T, &done)
	if got, err := os.ReadFile(output); err != nil || len(want) == 0 || !bytes.Equal(got, want) {
		s.Errorf("output is %x, want %x (error: %v)", got, want, err)
	}
	return done.ID, want
}

// checkDirectories runs the first chunk of checkRun from a nested file, into a directory.
func (exe binary) checkDirectories(s *site.Site, want []byte) {
	program, in, out := examples.New("primes", true), s.TempDir(), filepath.Join(s.TempDir(), "out")
	name := filepath.Join("sub dir", "first")
	s.Must(os.Mkdir(filepath.Join(in, "sub dir"), 0o700))
	s.Must(os.WriteFile(filepath.Join(in, name), program.Chunks()[0], 0o600))
	exe.mustRun(s.T, nil, "--address", s.URL(), "run", windowsPath(s.WriteFile("files.wasm", examples.Module("primes"))),
		"--input", windowsPath(in), "--split", "files", "--output", windowsPath(out), "--fuel", fmt.Sprint(program.Fuel()))
	if got, err := os.ReadFile(filepath.Join(out, name)); len(got) == 0 || !bytes.HasPrefix(want, got) {
		s.Errorf("the output of %s is %x, want the beginning of %x (error: %v)", name, got, want, err)
	}
}

func (exe binary) testWorkerAndClient(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(1) // With only two workers, each verdict needs the one on Windows to agree.
	cache := t.TempDir()
	worker := exe.start(s, "windows", "worker", "--server", s.URL(), "--sandboxes", "1", "--mflops", "300", "--memory", "64", "--nice", "0",
		"--cache-dir", windowsPath(cache))
	s.AwaitIdle(2)
	pipeline, want := exe.checkRun(s)
	exe.checkDirectories(s, want)

	// A saved context works, and bytes pass through the standard streams unchanged.
	exe.mustRun(t, nil, "context", "add", "test", "--to", s.URL())
	if r := exe.mustRun(t, nil, "--context", "test", "pipeline", "output", pipeline); r.Out != string(want) {
		t.Errorf("standard output is %x, want %x", r.Out, want)
	}
	program := examples.New("primes", true)
	r := exe.mustRun(t, program.Chunks()[0], "wasm", "run", windowsPath(s.WriteFile("local.wasm", examples.Module("primes"))), "--input", "-", "--fuel", fmt.Sprint(program.Fuel()))
	if r.Out == "" || !bytes.HasPrefix(want, []byte(r.Out)) {
		t.Errorf("local output is %x, want the beginning of %x", r.Out, want)
	}

	interrupt(s, worker)
	log := strings.Join(s.Group.LastLines("windows", 1000), "\n")
	if !strings.Contains(log, "confinement=job-object") || strings.Count(log, "incomplete confinement") != 1 || strings.Contains(log, "cannot") {
		t.Errorf("the worker's log must show its confinement, warn about it once, and report no failure:\n%s", log)
	}
	status := exe.run(t, nil, "worker", "status")
	const sockets = "need Unix sockets" // Only some versions of Wine have them.
	if strings.Contains(log, sockets) != strings.Contains(status.ErrOut, sockets) || strings.Contains(log, "--state-dir") {
		t.Errorf("the worker must keep its state directory, and warn if commands cannot reach it:\n%s\n%s", log, status.ErrOut)
	}
	if entries, _ := filepath.Glob(filepath.Join(cache, "wazero-*", strings.Repeat("?", 64))); len(entries) == 0 {
		t.Error("the worker cached no compiled code")
	}
	if r := exe.mustRun(t, nil, "worker", "receipts", "--json"); !strings.Contains(r.Out, "job") {
		t.Errorf("the worker kept no receipts:\n%s", r.Out)
	}
	s.Stop()
	s.CheckLog()
	if contradicted := s.ReadHistory().Contradicted(); len(contradicted) > 0 {
		t.Errorf("the workers disagreed: %v", contradicted)
	}
}

func (exe binary) testDev(t *testing.T) {
	s := site.New(t, site.QuickPolicy())
	address := filepath.Join(s.LogDir, "address")
	dev := exe.start(s, "dev", "dev", "--workers", "2", "--listen", "127.0.0.1:0", "--address-file", windowsPath(address))
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(time.Minute))
	defer cancel()
	at, err := dev.AwaitFile(ctx, address)
	s.Must(err)
	s.Connect(at)
	exe.checkRun(s)
	interrupt(s, dev)
}

func (exe binary) testRefusals(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	for _, c := range []struct {
		want string
		args []string
	}{
		{"not supported on Windows", []string{"serve", "--listen", "127.0.0.1:0", "--data-dir", windowsPath(dir)}},
		{"not supported on Windows", []string{"log", "serve", "--data-dir", windowsPath(dir)}},
		{"not supported on Windows", []string{"audit", "replay", "--data-dir", windowsPath(dir)}},
		{"not supported on Windows", []string{"demo", "--data-dir", windowsPath(dir)}},
		{"not supported on Windows", []string{"worker", "--server", "http://" + site.FreeAddress(t), "--gpu", "wgpu_native.dll"}},
		{"omit --require-confinement", []string{"serve", "--listen", "127.0.0.1:0", "--require-confinement"}},
		{"omit --require-confinement", []string{"worker", "--server", "http://" + site.FreeAddress(t), "--require-confinement"}},
	} {
		if r := exe.run(t, nil, c.args...); r.Code == 0 || !strings.Contains(r.ErrOut, c.want) {
			t.Errorf("%q: exit %d, want a refusal with %q:\n%s", c.args, r.Code, c.want, r.ErrOut)
		}
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("a refused command created its data directory")
	}
}
