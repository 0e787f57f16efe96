package sandbox

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	seccomp "github.com/elastic/go-seccomp-bpf"
	landlocksys "github.com/landlock-lsm/go-landlock/landlock/syscall"
	"golang.org/x/sys/unix"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
)

// A child with the argument "without=NAME" sees a kernel that lacks the named system call.
func init() {
	name, ok := strings.CutPrefix(os.Args[len(os.Args)-1], "without=")
	if !ok {
		return
	}
	err := seccomp.LoadFilter(seccomp.Filter{NoNewPrivs: true, Flag: seccomp.FilterFlagTSync, Policy: seccomp.Policy{
		DefaultAction: seccomp.ActionAllow,
		Syscalls:      []seccomp.SyscallGroup{{Action: seccomp.ActionErrno | seccomp.Action(unix.ENOSYS), Names: []string{name}}},
	}})
	if err != nil {
		panic(err)
	}
}

func skipWithoutConfinement(t *testing.T) {
	t.Helper()
	if _, err := landlocksys.LandlockGetABIVersion(); err != nil || !seccomp.Supported() || runtime.GOARCH != "amd64" && runtime.GOARCH != "arm64" {
		t.Skip("this machine lacks Landlock or seccomp")
	}
}

// Without a privilege, a child that tried to raise its priority would fail to start.
func TestChildNeverRaisesItsPriority(t *testing.T) {
	s := open(t, Config{Command: []string{"nice", "-n", "19", os.Args[0], Argument}})
	checkUsable(t, s)
	if priority, err := unix.Getpriority(unix.PRIO_PROCESS, s.child.cmd.Process.Pid); err != nil || 20-priority != 19 {
		t.Errorf("the child's nice value is %d (%v), want 19", 20-priority, err)
	}
}

func hasAmbient(pid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return !strings.Contains(string(status), "CapAmb:\t0000000000000000")
}

// The start of a sandbox drops the capabilities of a thread, and the tests run once for each engine.
var startedWithAmbient = hasAmbient(os.Getpid())

func TestChildInheritsNoAmbientCapability(t *testing.T) {
	const argument = "as-service"
	if os.Args[len(os.Args)-1] != argument {
		service := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", argument)
		service.SysProcAttr = &unix.SysProcAttr{AmbientCaps: []uintptr{unix.CAP_NET_BIND_SERVICE}}
		out, err := service.CombinedOutput()
		if os.IsPermission(err) {
			t.Skip("this user cannot grant a capability")
		}
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	if !startedWithAmbient {
		t.Fatal("the parent lacks the capability")
	}
	s := open(t, Config{})
	checkUsable(t, s)
	if hasAmbient(s.child.cmd.Process.Pid) {
		t.Error("the child has inherited the capability")
	}
}

func TestChildIsConfinedOnEveryThread(t *testing.T) {
	skipWithoutConfinement(t)
	t.Setenv("SHARDY_TOKEN", "secret")
	secret := filepath.Join(t.TempDir(), "secret")
	leaked, err := unix.Open(secret, unix.O_CREAT|unix.O_RDWR, 0o600) // Without O_CLOEXEC, every child inherits it.
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(leaked)
	s := open(t, Config{CacheDir: t.TempDir(), RequireConfinement: true})
	if c, err := s.Confinement(t.Context()); err != nil || c != (Confinement{Active: "landlock,seccomp"}) {
		t.Fatalf("confinement is %#v, %v", c, err)
	}
	proc := fmt.Sprintf("/proc/%d", s.child.cmd.Process.Pid)
	checkThreadsHaveFilter(t, proc) // before the child has received a module
	checkUsable(t, s)
	checkThreadsHaveFilter(t, proc) // with the engine's threads

	if environment, err := os.ReadFile(proc + "/environ"); err != nil || len(environment) > 0 {
		t.Errorf("environment is %q, %v", environment, err)
	}
	descriptors, _ := filepath.Glob(proc + "/fd/*")
	if len(descriptors) < 3 {
		t.Errorf("descriptors are %q, want at least three", descriptors)
	}
	for _, fd := range descriptors {
		// The Go runtime has its poller, and the files with the CPU limit of its cgroup.
		target, _ := os.Readlink(fd)
		if !strings.HasPrefix(target, "pipe:") && !strings.HasPrefix(target, "anon_inode:") && !strings.HasPrefix(filepath.Base(target), "cpu.") {
			t.Errorf("%s is %q", fd, target)
		}
	}
}

func checkThreadsHaveFilter(t *testing.T, proc string) {
	t.Helper()
	// A container gives every process a filter, so the child must have one more than this process.
	own, _ := os.ReadFile("/proc/self/status")
	_, count, _ := strings.Cut(string(own), "Seccomp_filters:")
	var filters int
	if _, err := fmt.Sscan(count, &filters); err != nil {
		t.Fatal(err)
	}
	threads, _ := filepath.Glob(proc + "/task/*/status")
	if len(threads) < 2 {
		t.Fatalf("threads are %q, want several", threads)
	}
	for _, thread := range threads {
		status, err := os.ReadFile(thread)
		for _, want := range []string{"NoNewPrivs:\t1\n", "Seccomp:\t2\n", fmt.Sprintf("Seccomp_filters:\t%d\n", filters+1)} {
			if err == nil && !strings.Contains(string(status), want) { // A thread may have exited.
				t.Errorf("%s lacks %q", thread, want)
			}
		}
	}
}

func TestMissingMechanismIsReportedOrRefused(t *testing.T) {
	skipWithoutConfinement(t)
	for _, c := range []struct{ call, active, missing string }{
		{"landlock_create_ruleset", "seccomp", "landlock: function not implemented"},
		{"seccomp", "landlock", "seccomp: function not implemented"},
	} {
		cfg := Config{Command: []string{os.Args[0], Argument, "without=" + c.call}}
		s := open(t, cfg)
		if got, err := s.Confinement(t.Context()); err != nil || got.Active != c.active || !strings.HasPrefix(got.Missing, c.missing) {
			t.Errorf("without %s: confinement is %#v, %v", c.call, got, err)
		}
		checkUsable(t, s)

		cfg.RequireConfinement = true
		s, code := open(t, cfg), echo.build()
		for range 2 { // The second call must not find the refused child.
			wantError(t, s.Load(t.Context(), wasm.Name(code), code), ErrStart, ErrUnconfined)
		}
	}
}
