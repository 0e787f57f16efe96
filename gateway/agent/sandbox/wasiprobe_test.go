package sandbox

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"
	"github.com/tetratelabs/wazero/sys"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// A probe is a WASI command that makes a fixed list of calls and records each call's results in its memory. This file builds
// probes and runs them under three hosts that are set up alike.

// The memory of a probe.
const (
	outAt       = 256 // a call's results: a count or descriptor here, and any other data at bufAt
	bufAt       = outAt + 16
	outBytes    = 256
	constantsAt = 1024
	recordsAt   = 1 << 15 // for each call, a copy of the results, then a byte that is 1 if the call returned, then its errno
	recordBytes = outBytes + 8
)

const probeInput = "the chunk"

var probeFiles = []link.File{{Name: "a", Data: []byte("hello world")}, {Name: "empty"}}

// wasiCall is one call. An int or int64 argument is passed as it is, a string as its address and length, a []byte as its
// address, and written as the address and length of an iovec list.
type wasiCall struct {
	name string
	args []any
}

type written string

func do(name string, args ...any) wasiCall { return wasiCall{name, args} }

// preview1 returns the signatures of all functions of WASI preview 1, as wazero knows them.
func preview1(t *testing.T) map[string]api.FunctionDefinition {
	t.Helper()
	host, err := wasi_snapshot_preview1.NewBuilder(interpretingRuntime(t)).Compile(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return host.ExportedFunctions()
}

func interpretingRuntime(t *testing.T) wazero.Runtime {
	r := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	t.Cleanup(func() { _ = r.Close(t.Context()) })
	return r
}

func words(values ...int) (b []byte) {
	for _, v := range values {
		b = binary.LittleEndian.AppendUint32(b, uint32(v))
	}
	return b
}

// buildProbe assembles a probe. Call i is import i and has type i+1.
func buildProbe(t *testing.T, calls []wasiCall) []byte {
	t.Helper()
	functions := preview1(t)
	types, imports := append(number(nil, len(calls)+1), 0x60, 0, 0), number(nil, len(calls))
	var code, constants []byte
	push := func(values ...int) {
		for _, v := range values {
			code = constant(code, i32Const, int64(v))
		}
	}
	for i, c := range calls {
		f := functions[c.name]
		types = slices.Concat(types, []byte{0x60}, sized(f.ParamTypes()), sized(f.ResultTypes()))
		imports = number(slices.Concat(imports, sized([]byte(wasi_snapshot_preview1.ModuleName)), sized([]byte(c.name)), []byte{0}), i+1)
		record := recordsAt + i*recordBytes
		push(outAt, 0, outBytes)
		code = append(code, 0xfc, 0x0b, 0) // memory.fill
		push(record + outBytes)
		values := c.values(&constants)
		if len(values) != len(f.ParamTypes()) {
			t.Fatalf("%s takes %d arguments, not %d", c.name, len(f.ParamTypes()), len(values))
		}
		for j, v := range values {
			code = constant(code, map[api.ValueType]byte{api.ValueTypeI32: i32Const, api.ValueTypeI64: 0x42}[f.ParamTypes()[j]], v)
		}
		code = number(append(code, 0x10), i)
		if len(f.ResultTypes()) == 0 {
			push(0)
		}
		code = append(code, i32Const, 8, 0x74, i32Const, 1, 0x72, 0x36, 0, 0) // store errno<<8 | 1
		push(record, outAt, outBytes)
		code = append(code, 0xfc, 0x0a, 0, 0) // memory.copy
	}
	module := []byte("\x00asm\x01\x00\x00\x00")
	section := func(id byte, parts ...[]byte) { module = append(append(module, id), sized(slices.Concat(parts...))...) }
	section(1, types)
	section(2, imports)
	section(3, []byte{1, 0})
	section(5, []byte{1, 0, 2})
	section(7, number([]byte("\x02\x06memory\x02\x00\x06_start\x00"), len(calls)))
	section(10, []byte{1}, sized(slices.Concat([]byte{0}, code, []byte{0x0b})))
	section(11, constant([]byte{1, 0}, i32Const, constantsAt), []byte{0x0b}, sized(constants))
	return module
}

// values returns the call's arguments as numbers, and appends the data that they point to to constants.
func (c wasiCall) values(constants *[]byte) (values []int64) {
	store := func(b []byte) int64 {
		*constants = append(append(*constants, make([]byte, -len(*constants)&7)...), b...)
		return int64(constantsAt + len(*constants) - len(b))
	}
	for _, arg := range c.args {
		switch arg := arg.(type) {
		case int:
			values = append(values, int64(arg))
		case int64:
			values = append(values, arg)
		case string:
			values = append(values, store([]byte(arg)), int64(len(arg)))
		case []byte:
			values = append(values, store(arg))
		case written:
			values = append(values, store(words(int(store([]byte(arg))), len(arg))), 1)
		}
	}
	return values
}

// probeRun is the outcome of running a probe.
type probeRun struct {
	memory         []byte
	stdout, stderr string
	status         int
}

var errnoNames = map[int]string{
	8: "EBADF", 20: "EEXIST", 28: "EINVAL", 31: "EISDIR", 33: "EMFILE", 37: "ENAMETOOLONG", 44: "ENOENT", 52: "ENOSYS", 54: "ENOTDIR",
	55: "ENOTEMPTY", 69: "EROFS", 70: "ESPIPE",
}

// results describes the result of each call.
func (r probeRun) results(calls []wasiCall) (parts []string) {
	for i, c := range calls {
		record := r.memory[recordsAt+i*recordBytes:][:recordBytes]
		switch errno := int(record[outBytes+1]); {
		case record[outBytes] == 0:
			parts = append(parts, "not reached")
		case errno == 0:
			parts = append(parts, strings.TrimSpace("ok "+portable(c.name, record[:outBytes])))
		case errnoNames[errno] != "":
			parts = append(parts, errnoNames[errno])
		default:
			parts = append(parts, fmt.Sprint("errno ", errno))
		}
	}
	return parts
}

// transcript describes the result of each call, and the output.
func (r probeRun) transcript(calls []wasiCall) string {
	parts := r.results(calls)
	if r.stdout != "" || r.stderr != "" || r.status != 0 {
		parts = append(parts, fmt.Sprintf("stdout %q stderr %q status %d", r.stdout, r.stderr, r.status))
	}
	return strings.Join(parts, "; ")
}

// portable describes the results of a call that succeeded. It leaves out what differs between any two machines: times, random
// numbers, inode numbers, rights, the sizes of directories, the order of their entries and whether those include . and ..
func portable(name string, out []byte) string {
	n, buf := binary.LittleEndian.Uint64(out), out[bufAt-outAt:]
	switch name {
	case "clock_time_get", "clock_res_get", "random_get":
		return fmt.Sprint("nonzero ", n != 0)
	case "fd_fdstat_get":
		return fmt.Sprintf("type %d flags %d", buf[0], buf[2])
	case "fd_filestat_get", "path_filestat_get":
		if buf[16] == 3 {
			return "directory"
		}
		return fmt.Sprintf("type %d size %d", buf[16], binary.LittleEndian.Uint64(buf[32:]))
	case "fd_readdir":
		var entries []string
		for rest := buf[:n]; len(rest) >= 24 && len(rest) >= 24+int(rest[16]); rest = rest[24+rest[16]:] {
			if name := string(rest[24 : 24+rest[16]]); name != "." && name != ".." {
				entries = append(entries, fmt.Sprintf("%s:%d", name, rest[20]))
			} else {
				n -= uint64(24 + len(name))
			}
		}
		slices.Sort(entries)
		return fmt.Sprint(n, entries)
	case "poll_oneoff":
		var events []string
		for e := range slices.Chunk(buf[:32*n], 32) {
			events = append(events, fmt.Sprintf("#%d type %d errno %d", e[0], e[10], e[8]))
		}
		return strings.Join(events, ", ")
	}
	if data := bytes.TrimRight(out[8:], "\x00"); len(data) > 0 {
		return fmt.Sprintf("%d %q", n, bytes.TrimLeft(data, "\x00"))
	}
	return fmt.Sprint(n)
}

// underLinkedHost runs a probe as a job.
func underLinkedHost(t *testing.T, probe []byte, chunk string) (r probeRun) {
	t.Helper()
	probe, err := link.Bind(probe, link.Settings{Args: []string{"-x", ""}, Env: []string{"A=b c"}, Files: probeFiles, Memory: 6 << 20})
	if err != nil {
		t.Fatal(err)
	}
	form, err := link.Prepare(probe, false)
	if err != nil {
		t.Fatal(err)
	}
	job, err := interpretingRuntime(t).Instantiate(t.Context(), form.Metered)
	if err != nil {
		t.Fatal(err)
	}
	job.ExportedGlobal(wasm.FuelGlobal).(api.MutableGlobal).Set(1e9)
	at, err := job.ExportedFunction("shardy_alloc").Call(t.Context(), uint64(len(chunk)))
	if err != nil {
		t.Fatal(err)
	}
	r.memory, _ = job.Memory().Read(0, job.Memory().Size())
	copy(r.memory[at[0]:], chunk)
	result, err := job.ExportedFunction("shardy_run").Call(t.Context(), at[0], uint64(len(chunk)))
	end := link.ReadEnd(r.memory[job.ExportedGlobal(link.StateGlobal).Get():])
	r.stderr = end.Errors
	if err == nil {
		r.stdout = string(r.memory[result[0]>>32:][:uint32(result[0])])
	} else if _, notExit := fmt.Sscanf(end.Why, "exit status %d", &r.status); notExit != nil {
		r.status = -1
	}
	return r
}

// probeRoot writes the probe's files, and opens its standard input.
func probeRoot(t *testing.T) (root string, stdin *os.File) {
	t.Helper()
	root, input := t.TempDir(), filepath.Join(t.TempDir(), "stdin")
	err := os.WriteFile(input, []byte(probeInput), 0o600)
	for _, name := range []string{"data", "dev", "tmp"} {
		err = errors.Join(err, os.Mkdir(filepath.Join(root, name), 0o700))
	}
	for _, f := range probeFiles {
		err = errors.Join(err, os.WriteFile(filepath.Join(root, "data", f.Name), f.Data, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	if stdin, err = os.Open(input); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = stdin.Close() }) // the probe may have closed it
	return root, stdin
}

func underWazero(t *testing.T, probe []byte) probeRun {
	t.Helper()
	return underWazeroWith(t, probe, wazero.NewFSConfig().WithReadOnlyDirMount)
}

func underWritableWazero(t *testing.T, probe []byte) probeRun {
	t.Helper()
	return underWazeroWith(t, probe, wazero.NewFSConfig().WithDirMount)
}

func underWazeroWith(t *testing.T, probe []byte, mount func(dir, guestPath string) wazero.FSConfig) (r probeRun) {
	t.Helper()
	root, stdin := probeRoot(t)
	runtime := interpretingRuntime(t)
	wasi_snapshot_preview1.MustInstantiate(t.Context(), runtime)
	var stdout, stderr strings.Builder
	module, err := runtime.InstantiateWithConfig(t.Context(), probe, wazero.NewModuleConfig().WithStartFunctions().
		WithArgs("program", "-x", "").WithEnv("A", "b c").WithStdin(stdin).WithStdout(&stdout).WithStderr(&stderr).
		WithFSConfig(mount(root, "/")))
	if err != nil {
		t.Fatal(err)
	}
	r.memory, _ = module.Memory().Read(0, module.Memory().Size())
	_, err = module.ExportedFunction("_start").Call(t.Context())
	if exit, ok := errors.AsType[*sys.ExitError](err); ok {
		r.status = int(exit.ExitCode())
	} else if err != nil {
		t.Fatal(err)
	}
	r.stdout, r.stderr = stdout.String(), stderr.String()
	return r
}

func underNode(t *testing.T, probe []byte) (r probeRun) {
	t.Helper()
	node, err := exec.LookPath("node")
	soaktest.Need(t, err)
	root, stdin := probeRoot(t)
	module, memory := filepath.Join(t.TempDir(), "probe.wasm"), filepath.Join(t.TempDir(), "memory")
	if err := os.WriteFile(module, probe, 0o600); err != nil {
		t.Fatal(err)
	}
	var stdout, stderr strings.Builder
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // Node's host really sleeps
	defer cancel()
	cmd := exec.CommandContext(ctx, node, "--no-warnings", "testdata/wasi.mjs", module, root, memory)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, &stdout, &stderr
	ended := cmd.Run()
	if r.memory, err = os.ReadFile(memory); err != nil {
		t.Fatalf("%v, %v: %s", ended, err, &stderr)
	}
	r.stdout, r.stderr, r.status = stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()
	return r
}
