package sandbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// goProgram compiles a directory in testdata for WASI.
func goProgram(t testing.TB, name string) []byte {
	t.Helper()
	soaktest.SkipRace(t) // The engine would take minutes to compile the program.
	goPrograms.Lock()
	defer goPrograms.Unlock()
	if program, ok := goPrograms.byName[name]; ok {
		return program
	}
	out := filepath.Join(t.TempDir(), "program.wasm")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-o", out, "./testdata/"+name)
	cmd.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm", "GOFLAGS=")
	goPrograms.byName[name] = compiled(t, cmd, out)
	return goPrograms.byName[name]
}

// goPrograms caches the results of goProgram. Tests must not modify them.
var goPrograms = struct {
	sync.Mutex
	byName map[string][]byte
}{byName: map[string][]byte{}}

// cProgram compiles a file in testdata with wasi-libc, or skips the test if the toolchain is
// missing.
func cProgram(t *testing.T, name string, flags ...string) []byte {
	t.Helper()
	soaktest.Need(t, soaktest.WASICompiler())
	out := filepath.Join(t.TempDir(), "program.wasm")
	args := append([]string{"--target=wasm32-wasi", "--sysroot=/usr", "-O2", "-o", out, "testdata/" + name}, flags...)
	return compiled(t, exec.CommandContext(t.Context(), "clang-19", args...), out)
}

func compiled(t testing.TB, cmd *exec.Cmd, out string) []byte {
	t.Helper()
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	b, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

type linkedRun struct {
	input, output, detail string
	errors                string // expected prefix of standard error
}

// runLinked loads a metered program and checks the result of each run.
func runLinked(t *testing.T, s *Sandbox, metered []byte, runs []linkedRun) {
	t.Helper()
	name := wasm.Name(metered)
	if err := s.Load(t.Context(), name, metered); err != nil {
		t.Fatal(err)
	}
	for _, r := range runs {
		got, err := s.Run(t.Context(), Task{Module: name, Input: []byte(r.input), FuelLimit: 1e12})
		if err != nil {
			t.Errorf("%.40q: %v", r.input, err)
			continue
		}
		if string(got.Output) != r.output || got.Detail != r.detail || !strings.HasPrefix(got.Errors, r.errors) {
			t.Errorf("%.40q: %s, %.1000q, %q, standard error %.200q", r.input, got.Status, got.Output, got.Detail, got.Errors)
		}
	}
}

// A Go program gives the same results however often the linker makes it unwind its call stack.
func TestLinkedGo(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	program := goProgram(t, "deep")
	s := open(t, Config{CacheDir: soaktest.CodeCache(t)})
	intervals := []uint32{12}
	if soaktest.Enabled() { // TestLinkedFuel always runs this program with the default
		intervals = append(intervals, link.DefaultTurn)
	}
	for _, turn := range intervals {
		plain, err := link.Link(program, turn)
		if err != nil {
			t.Fatal(err)
		}
		metered, err := wasm.Rewrite(plain, link.Metering)
		if err != nil {
			t.Fatal(err)
		}
		runLinked(t, s, metered, []linkedRun{
			{input: "10 0", output: "10\n1009\n"},
			{input: "50000 0", output: "50000\n50999\n"},
			{input: "10 3", detail: "exit status 3"},
			{input: "10 77", detail: "exit status 2", errors: "panic: assignment to entry in nil map"},
			{input: "2000000 0", detail: "exit status 2, after memory.grow failed: the program is out of memory; raise --memory", errors: "runtime: out of memory"},
		})
	}
}

func TestLinkedC(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	form, err := link.Prepare(cProgram(t, "sorted/sorted.c"), false)
	if err != nil {
		t.Fatal(err)
	}
	runLinked(t, open(t, Config{}), form.Metered, []linkedRun{
		{input: "2\n-1.5\n1e3\n", output: "-1.5\n2\n1000\n3 numbers, sum 830.19437786555989\n"},
		{input: "deep 2500\n", output: "deep 2501\n0 numbers, sum 0\n"},
		{input: "deep 5000\n", detail: "stack overflow: the calls are nested too deeply for a job; replace the recursion with a loop"},
		{input: "exit 0\n", output: "left\n"}, // exits from inside main
		{input: "exit 3\n", detail: "exit status 3", errors: "leaving as told: exit 3\n"},
		{input: strings.Repeat(" ", 62<<20), detail: "the chunk and the program do not fit in memory: use smaller chunks or raise --memory"},
	})
}

// A program can read its files in /data, but not change them there.
func TestLinkedFiles(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	files := []link.File{{Name: "words.txt", Data: []byte("hello world")}, {Name: "Ä b", Data: bytes.Repeat([]byte("0123456789"), 2<<20)}, {Name: "none"}, {Name: "deep/er", Data: []byte("x")}}
	long := make([]link.File, 300)
	for i := range long {
		long[i] = link.File{Name: fmt.Sprintf("%03d%s", i, strings.Repeat("x", 200)), Data: []byte{byte(i)}}
	}
	every := strings.Builder{}
	for _, f := range long {
		every.WriteString(f.Name + " 1\n")
	}
	s := open(t, Config{CacheDir: soaktest.CodeCache(t)})
	for _, c := range []struct {
		name     string
		program  func(*testing.T) []byte
		settings link.Settings
		run      linkedRun
	}{
		{
			"Go", func(t *testing.T) []byte { return goProgram(t, "files") },
			link.Settings{Files: files, Args: []string{"/data/words.txt", "data/Ä b", "/data/../data/./words.txt", "/data/Words.txt", "/etc/passwd", "/data/none/x"}},
			linkedRun{output: `. true 0
data true 0
data/deep true 0
data/deep/er false 1
data/none false 0
data/words.txt false 11
data/Ä b false 20971520
deep true 0
deep/er false 1
dev true 0
dev/null false 0
dev/random false 0
dev/stderr false 0
dev/stdin false 0
dev/stdout false 0
dev/urandom false 0
none false 0
tmp true 0
words.txt false 11
Ä b false 20971520
/data/words.txt: "hello", "world" at 6 <nil>
data/Ä b: "01234", "56789" at 20971515 <nil>
/data/../data/./words.txt: "hello", "world" at 6 <nil>
open /data/Words.txt: No such file or directory true
open /etc/passwd: No such file or directory true
open /data/none/x: Not a directory false
open /data/words.txt: Read-only file system
open /data/new.txt: Read-only file system
"one two" <nil>
0 <nil>
`},
		},
		{
			"C", func(t *testing.T) []byte { return cProgram(t, "sorted/listdir.c") },
			link.Settings{Files: files[:1], Args: []string{"/data/words.txt", "data/words.txt"}},
			linkedRun{output: "words.txt 1\n11 bytes: hello world11 bytes: hello world"},
		},
		{
			"C, a file that is missing", func(t *testing.T) []byte { return cProgram(t, "sorted/listdir.c") },
			link.Settings{Files: files[:1], Args: []string{"/data/word.txt"}},
			linkedRun{detail: "exit status 4", errors: "/data/word.txt: No such file or directory\n"},
		},
		{"C, many files", func(t *testing.T) []byte { return cProgram(t, "sorted/listdir.c") }, link.Settings{Files: long}, linkedRun{output: every.String()}},
		{"C, no files", func(t *testing.T) []byte { return cProgram(t, "sorted/listdir.c") }, link.Settings{}, linkedRun{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			program, err := link.Bind(c.program(t), c.settings)
			if err != nil {
				t.Fatal(err)
			}
			form, err := link.Prepare(program, false)
			if err != nil {
				t.Fatal(err)
			}
			runLinked(t, s, form.Metered, []linkedRun{c.run})
		})
	}
}

// Shared files are placed before the chunk, and are sent again to a replacement child.
func TestLinkedSharedFiles(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	program, err := link.Bind(goProgram(t, "files"), link.Settings{
		Args:  []string{"/data/large", "/data/words.txt", "/data/other"},
		Files: []link.File{{Name: "large", Shared: 3_000_000}, {Name: "words.txt", Data: []byte("hello world")}, {Name: "other", Shared: 7}},
	})
	if err != nil {
		t.Fatal(err)
	}
	form, err := link.Prepare(program, false)
	if err != nil {
		t.Fatal(err)
	}
	s, name, loads := open(t, Config{CacheDir: soaktest.CodeCache(t)}), wasm.Name(form.Metered), 0
	if err := s.Load(t.Context(), name, form.Metered); err != nil {
		t.Fatal(err)
	}
	data := bytes.Repeat([]byte("0123456789"), 300_000)
	task := Task{Module: name, Input: []byte("the chunk"), FuelLimit: 1e11, Shared: &Shared{
		Name: [32]byte{1}, Size: 3_000_007, Load: func(context.Context) iter.Seq2[[]byte, error] {
			loads++
			return func(yield func([]byte, error) bool) {
				_ = yield(data[:1_000_000], nil) && yield(data[1_000_000:], nil) && yield([]byte("another"), nil)
			}
		},
	}}
	const want = `/data/large: "01234", "56789" at 2999995 <nil>
/data/words.txt: "hello", "world" at 6 <nil>
/data/other: "anoth", "other" at 2 <nil>
`
	for range 2 {
		for range 2 {
			got, err := s.Run(t.Context(), task)
			if err != nil || !strings.Contains(string(got.Output), want) {
				t.Errorf("%v: %s, %s%s", err, got.Status, got.Output, got.Errors)
			}
		}
		s.stopChild()
	}
	if loads != 2 {
		t.Errorf("shared data was loaded %d times, want once for each of two children", loads)
	}
	task.Shared = nil
	if got, err := s.Run(t.Context(), task); err != nil || got.Detail != "the job's shared data is missing or does not match the files given with --data" {
		t.Errorf("%v: %s, %s", err, got.Status, got.Detail)
	}
}

// A worker with a raised memory limit runs a program with very large shared data. A worker with the
// default limit refuses the module.
func TestLinkedLargeFile(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	const part, parts = 8 * mebibyte, 65 // 520 MiB
	program, err := link.Bind(goProgram(t, "files"), link.Settings{
		Args: []string{"/data/large"}, Files: []link.File{{Name: "large", Shared: part * parts}, {Name: "words.txt", Data: []byte("hello world")}},
	})
	if err != nil {
		t.Fatal(err)
	}
	form, err := link.Prepare(program, false)
	if err != nil {
		t.Fatal(err)
	}
	name, needs := wasm.Name(form.Metered), uint64(form.Info.MemoryPages)<<16
	if err := open(t, Config{}).Load(t.Context(), name, form.Metered); !errors.Is(err, ErrCompile) {
		t.Errorf("a module that needs %d MiB was not refused: %v", needs>>20, err)
	}
	s := open(t, Config{MaxModuleMemory: needs})
	if err := s.Load(t.Context(), name, form.Metered); err != nil {
		t.Fatal(err)
	}
	got, err := s.Run(t.Context(), Task{Module: name, FuelLimit: 1e11, Shared: &Shared{
		Name: [32]byte{1}, Size: part * parts, Load: func(context.Context) iter.Seq2[[]byte, error] {
			return func(yield func([]byte, error) bool) {
				b := make([]byte, part)
				for i := range parts {
					copy(b, fmt.Sprintf("%05d", i))
					copy(b[part-5:], fmt.Sprintf("%05d", i))
					if !yield(b, nil) {
						return
					}
				}
			}
		},
	}})
	if want := fmt.Sprintf("/data/large: \"00000\", \"00064\" at %d <nil>\n", part*parts-5); err != nil || !strings.Contains(string(got.Output), want) {
		t.Errorf("%v: %s, %s%s", err, got.Status, got.Output, got.Errors)
	}
}

// The compiler and the interpreter agree on a program's output and fuel, and the program stops when
// its fuel runs out.
func TestLinkedFuel(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	form, err := link.Prepare(goProgram(t, "deep"), false)
	if err != nil {
		t.Fatal(err)
	}
	s := open(t, Config{})
	canary, err := s.Trial(t.Context(), form.Plain, form.Metered, []byte("10 0"), 1e9)
	if err != nil || canary.Result.Status != OK {
		t.Fatalf("%+v, %v", canary.Result, err)
	}
	need := canary.Result.FuelUsed
	t.Logf("%d units, compiled in %s", need, canary.Compile)
	for _, c := range []struct {
		fuel uint64
		want Status
	}{{need, OK}, {need - 1, OutOfFuel}, {need / 2, OutOfFuel}, {0, OutOfFuel}} {
		got, err := s.Run(t.Context(), Task{Module: wasm.Name(form.Metered), Input: []byte("10 0"), FuelLimit: c.fuel})
		if err != nil || got.Status != c.want || got.FuelUsed != c.fuel {
			t.Errorf("limit %d: %s after %d, %v", c.fuel, got.Status, got.FuelUsed, err)
		}
	}
}
