package confine

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/elastic/go-seccomp-bpf/arch"
	landlocksys "github.com/landlock-lsm/go-landlock/landlock/syscall"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

func TestMain(m *testing.M) {
	switch {
	case len(os.Args) == 5 && os.Args[1] == "probe":
		probe(os.Args[2], os.Args[3], os.Args[4])
	case len(os.Args) == 2 && os.Args[1] == "nothing":
	default:
		m.Run()
	}
}

// probe applies the named mechanisms, tries each operation on the test's own directory, listener
// and process, and prints the errors.
func probe(mechanisms, dir, address string) {
	// The operations run on a thread that exists before the confinement and does not apply it.
	started, confined, results := make(chan struct{}), make(chan struct{}), make(chan map[string]string)
	parent := os.Getppid()
	go func() {
		runtime.LockOSThread()
		close(started)
		<-confined
		results <- operations(dir, address, parent)
	}()
	<-started
	for name := range strings.FieldsSeq(mechanisms) {
		if err := map[string]func() error{"landlock": Landlock, "seccomp": Seccomp, "close": CloseInherited}[name](); err != nil {
			fmt.Fprintln(os.Stderr, name, err)
			os.Exit(1)
		}
	}
	close(confined)
	_ = json.NewEncoder(os.Stdout).Encode(<-results)
	os.Exit(0)
}

func operations(dir, address string, parent int) map[string]string {
	results := map[string]string{}
	try := func(name string, err error) {
		if results[name] = ""; err != nil {
			results[name] = err.Error()
		}
	}
	_, err := unix.Pread(inheritedFD, make([]byte, 1), 0)
	try("inherited", err)
	_, err = os.ReadFile(filepath.Join(dir, "secret"))
	try("read", err)
	try("create", os.WriteFile(filepath.Join(dir, "new"), nil, 0o600))
	_, err = unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	try("socket", err)
	_, err = net.Dial("tcp", address)
	try("connect", err)
	p, err := os.StartProcess(os.Args[0], []string{os.Args[0], "nothing"}, &os.ProcAttr{})
	if try("exec", err); err == nil {
		_, _ = p.Wait()
	}
	try("signal", unix.Kill(parent, 0)) // Signal 0 only checks the permission.
	try("compute", compute())
	return results
}

// compute does what a confined process still needs: it starts threads, collects garbage and sets
// its CPU time limit.
func compute() error {
	locked, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	for range 16 {
		go func() {
			runtime.LockOSThread()
			locked <- struct{}{}
			<-release
		}()
		<-locked
	}
	runtime.GC()
	var limit unix.Rlimit
	return errors.Join(unix.Getrlimit(unix.RLIMIT_CPU, &limit), unix.Setrlimit(unix.RLIMIT_CPU, &limit))
}

// inheritedFD is the probe's descriptor of the file that it must not read.
const inheritedFD = 3

func TestConfinedProcessIsDenied(t *testing.T) {
	abi, _ := landlocksys.LandlockGetABIVersion()
	t.Log("Landlock ABI version:", abi)
	byLandlock := []string{"read", "create", "exec"}
	if abi >= 4 {
		byLandlock = append(byLandlock, "connect")
	}
	if errata, _ := landlocksys.LandlockGetErrata(); abi >= 6 && errata&2 != 0 { // The library needs this fix to restrict signals.
		byLandlock = append(byLandlock, "signal")
	}
	bySeccomp := []string{"read", "create", "exec", "socket", "connect", "signal"}
	for mechanisms, denied := range map[string][]string{
		"":                       nil,
		"close":                  {"inherited"},
		"landlock":               byLandlock,
		"seccomp":                bySeccomp,
		"close landlock seccomp": append([]string{"inherited"}, bySeccomp...),
	} {
		t.Run("with "+mechanisms, func(t *testing.T) {
			if strings.Contains(mechanisms, "landlock") && abi < 1 {
				t.Skip("this kernel has no Landlock")
			}
			if strings.Contains(mechanisms, "seccomp") {
				skipWithoutFilter(t)
			}
			results := runProbe(t, mechanisms)
			if len(results) != 8 {
				t.Errorf("results are %v, want 8", results)
			}
			for operation, failure := range results {
				if want := slices.Contains(denied, operation); want != (failure != "") {
					t.Errorf("%s: error %q, want an error: %t", operation, failure, want)
				}
			}
		})
	}
}

func skipWithoutFilter(t *testing.T) {
	if runtime.GOARCH != "amd64" && runtime.GOARCH != "arm64" {
		t.Skip("there is no filter for", runtime.GOARCH)
	}
}

func runProbe(t *testing.T, mechanisms string) (results map[string]string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "secret"), []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	secret, err := os.Open(filepath.Join(dir, "secret"))
	if err != nil {
		t.Fatal(err)
	}
	defer secret.Close()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), os.Args[0], "probe", mechanisms, dir, listener.Addr().String())
	cmd.Env, cmd.Stderr, cmd.ExtraFiles = []string{}, &stderr, []*os.File{secret}
	out, err := cmd.Output()
	if err = errors.Join(err, json.Unmarshal(out, &results)); err != nil {
		t.Fatalf("%v\n%s", err, &stderr)
	}
	return results
}

func TestSystemCallsExistOnBothArchitectures(t *testing.T) {
	names := slices.Clone(allowed)
	for _, call := range restricted(1) {
		names = append(names, call.Name)
	}
	for _, a := range []*arch.Info{arch.X86_64, arch.AARCH64} {
		for _, name := range names {
			if _, ok := a.SyscallNames[name]; !ok {
				t.Errorf("%s has no %s", a.Name, name)
			}
		}
	}
}

// The filter runs in an interpreter here, so that the test can cover calls that it must never make.
func TestFilterChecksArguments(t *testing.T) {
	skipWithoutFilter(t)
	const pid, other = 4242, 4243
	native, allows := interpretFilter(t, pid)
	for _, c := range []struct {
		name string
		args []uint64
		want bool
	}{
		{"clone", []uint64{unix.CLONE_VM | unix.CLONE_SIGHAND | unix.CLONE_THREAD}, true},
		{"clone", []uint64{uint64(unix.SIGCHLD)}, false},
		{"clone", []uint64{unix.CLONE_THREAD << 32}, false},
		{"clone", []uint64{unix.CLONE_THREAD | unix.CLONE_NEWNET}, false},
		{"mmap", []uint64{0, 0, 0, unix.MAP_PRIVATE | unix.MAP_ANONYMOUS}, true},
		{"mmap", []uint64{0, 0, 0, unix.MAP_SHARED | unix.MAP_ANONYMOUS}, false},
		{"tgkill", []uint64{pid, pid + 7}, true},
		{"kill", []uint64{pid}, true},
		{"kill", []uint64{1<<64 - 1}, false},
		{"madvise", []uint64{0, 0, unix.MADV_DONTNEED}, true},
		{"madvise", []uint64{0, 0, unix.MADV_HWPOISON}, false},
		{"madvise", []uint64{0, 0, 1<<32 | unix.MADV_HWPOISON}, false},
		{"prlimit64", []uint64{0, unix.RLIMIT_CPU, 8}, true},
		{"prlimit64", []uint64{0, unix.RLIMIT_AS, 0, 8}, true},
		{"prlimit64", []uint64{0, unix.RLIMIT_AS, 8}, false},
		{"prlimit64", []uint64{other, unix.RLIMIT_CPU, 8}, false},
		{"prctl", []uint64{unix.PR_SET_PDEATHSIG}, false},
	} {
		if got := allows(native.ID, native.SyscallNames[c.name], c.args...); got != c.want {
			t.Errorf("%s%#x is allowed: %t, want %t", c.name, c.args, got, c.want)
		}
	}
	for n := range 1024 {
		name := native.SyscallNumbers[n]
		if got := allows(native.ID, n, other, other, other, other); got != slices.Contains(allowed, name) {
			t.Errorf("system call %d (%s) is allowed: %t", n, name, got)
		}
		if allows(arch.I386.ID, n) || allows(native.ID, n|arch.X32.SeccompMask) {
			t.Errorf("system call %d of a 32-bit ABI is allowed", n)
		}
		// A process ID that equals the number of an allowed call must not pass for that call.
		if allows(native.ID, native.SyscallNames["tgkill"], uint64(n)) || allows(native.ID, native.SyscallNames["kill"], uint64(n)) {
			t.Errorf("a signal to process %d is allowed", n)
		}
	}
}

func interpretFilter(t *testing.T, pid int) (*arch.Info, func(abi arch.AuditArch, number int, args ...uint64) bool) {
	native, err := arch.GetInfo("")
	if err != nil {
		t.Fatal(err)
	}
	raw, err := filter(pid)
	if err != nil {
		t.Fatal(err)
	}
	program, _ := bpf.Disassemble(raw)
	vm, err := bpf.NewVM(program)
	if err != nil {
		t.Fatal(err)
	}
	return native, func(abi arch.AuditArch, number int, args ...uint64) bool {
		words := [16]uint32{uint32(number), uint32(abi)} // struct seccomp_data
		for i, a := range args {
			words[4+2*i], words[5+2*i] = uint32(a), uint32(a>>32)
		}
		data, _ := binary.Append(nil, binary.BigEndian, words) // The interpreter loads words in network order.
		action, err := vm.Run(data)
		if err != nil || action != unix.SECCOMP_RET_ALLOW && action != unix.SECCOMP_RET_ERRNO|int(unix.ENOSYS) {
			t.Fatalf("system call %d: action %#x, %v", number, action, err)
		}
		return action == unix.SECCOMP_RET_ALLOW
	}
}
