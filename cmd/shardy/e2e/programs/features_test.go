package programs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

func TestSourceFilesGiveNativeResults(t *testing.T) {
	needTools(t)
	files, err := os.ReadDir("testdata/same")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		name := file.Name()
		t.Run(name, func(t *testing.T) {
			dir := writeFiles(t, map[string]string{name: readFile(t, "testdata/same", name)})
			output(t, dir, "", "gcc", "-fopenmp", name, "-lz", "-lm", "-lstdc++", "-latomic")
			checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", name), output(t, dir, "", "./a.out"))
		})
	}
}

func TestFailuresNameTheirCause(t *testing.T) {
	needTools(t)
	for _, c := range []struct{ file, source, want string }{
		{
			"memory.cpp", `#include <sstream>
			int main() { std::ostringstream s; for (int i = 0; i < 100; i++) s << std::string(1000000, 'x'); }`,
			"raise --memory",
		},
		{"undeclared.c", `int main(int n, char **v) { return qsort(1.5, n); }`, "a call of qsort will trap"},
		{"float.c", `int f(double x) { return x; } int (*volatile p)(int) = (void *)f; int main() { return p(0); }`, "type mismatch"},
		{"fixed.c", `int f(int a, int b, int c) { return 0; } int (*volatile p)(int, ...) = (void *)f;
			int main() { return p(1, 2, 3); }`, "type mismatch"},
		{"variadic.c", "#include <stdio.h>\n" + `int (*volatile p)() = (void *)printf; int main() { p("%d", 1); }`, "type mismatch"},
		{"structure.c", `struct s { int a, b; } f(void) { return (struct s){1, 2}; } long (*volatile p)(void) = (void *)f;
			int main() { return p(); }`, "type mismatch"},
		{"static.c", `static int f(int n, ...) { return n; } int (*volatile p)() = (void *)f; int main() { return p(0, 40); }`, "type mismatch"},
		{"ignored.c", `struct s { double a, b; } f(double *x) { return (struct s){*x, 2}; } void (*volatile p)(void *) = (void *)f;
			int main() { p((double[2]){0}); }`, "type mismatch"},
		{"rdtsc.c", `int main() { int a; asm("rdtsc" : "=a"(a)); }`, "constraint"},
		{"deadlock.c", `#include <pthread.h>
			pthread_mutex_t m = PTHREAD_MUTEX_INITIALIZER;
			void *f(void *p) { pthread_mutex_lock(&m); return 0; }
			int main() { pthread_t t; f(0); pthread_create(&t, 0, f, 0); pthread_join(t, 0); }`, "pthread_mutex_lock: deadlock"},
		{"thread.cpp", `#include <thread>
			int main() { std::thread([] { throw std::range_error("near"); }).join(); }`, "std::range_error: near"},
		{"trace.c", `#include <pthread.h>
			volatile int zero;
			void *divide(void *p) { for (int i = 0; i < 9000000; i++) zero *= i; return (void *)(long)(*(int *)p / zero); }
			int main() { pthread_t t; pthread_create(&t, 0, divide, &t); pthread_join(t, 0); }`, "innermost call first:\n  divide"},
		{"endless.c", `volatile int v; int f(int n) { return v ? 0 : f(n + 1) ^ n * v; } int main() { return f(0); }`, "stack overflow"},
		{"array.cpp", `#include <thread>
			volatile int n = 9 << 20;
			int main() { std::thread([] { volatile char v[n]; v[0] = 1; }).join(); }`, "SHARDY_THREAD_STACK"},
		{"undefined.c", `int main() { return get(0); } extern int table[]; int get(i) long i; { return table[i]; }`, "undefined symbol: table"},
		{"system.c", `int main() { system("sort a"); }`, "sort a: a job cannot start other processes"},
		{"fork.c", `int main() { if (fork() == 0) puts("child"); else wait(0); }`, "wait: a job cannot start other processes"},
		{"throw.cpp", "#include <stdexcept>\n" + `int main() { throw std::range_error("far"); }`, "std::range_error: far"},
		{"shift.c", "int main(int n, char **v) { return n > 1 << 40; }", "shift count >= width of type"},
		{"host.c", "#include <gnu/libc-version.h>\nint main() {}", "host.c does not compile"},
	} {
		t.Run(c.file, func(t *testing.T) {
			dir := writeFiles(t, map[string]string{c.file: c.source})
			r := site.Command(t, nil, "wasm", "run", filepath.Join(dir, c.file))
			if r.Code == 0 || !strings.Contains(r.ErrOut, c.want) {
				t.Errorf("exit status %d, want a failure with %q:\n%s", r.Code, c.want, r.ErrOut)
			}
		})
	}
}

func TestBuildSystems(t *testing.T) {
	needTools(t)
	// This is old C: the variable is defined twice, and two functions are called without a declaration.
	files := map[string]string{
		"main.c": "#include <stdio.h>\n" + `int n; void main() { srand(2); set(6); printf("%d %d\n", n, rand()); }`,
		"set.c":  "#include \"factor.h\"\nint n; void set(v) int v; { n = v * FACTOR; }",
		"generate.cpp": "#include <fstream>\n" +
			`int main(int, char **v) { try { throw 7; } catch (int n) { std::ofstream(v[1]) << "#define FACTOR " << n; } }`,
		"options": "-fcommon '-O2' -MMD",
		"Makefile": "all:\n\tg++ -o generate generate.cpp && ./generate factor.h\n" +
			"\tgcc @options -march=native -m64 -fPIC -I/usr/include -c set.c && ar rc libset.a set.o && ranlib libset.a\n" +
			"\tgcc -fcommon -O2 -static -rdynamic -pthread -o p main.c -L. -Wl,-z,relro,--start-group -lset -Wl,--end-group " +
			"-lrt -ldl -lgomp && strip p && grep '^set.o: set.c factor.h' set.d\n",
		"CMakeLists.txt": `cmake_minimum_required(VERSION 3.21)
			project(p C CXX)
			include(CheckCSourceRuns)
			check_c_source_runs("int main() { return 0; }" RUNS)
			if(NOT RUNS OR NOT CMAKE_SYSTEM_PROCESSOR STREQUAL wasm64)
				message(FATAL_ERROR "${CMAKE_SYSTEM_PROCESSOR}")
			endif()
			find_package(ZLIB REQUIRED)
			find_package(Threads REQUIRED)
			find_package(OpenMP REQUIRED)
			add_compile_options(-fcommon)
			add_executable(generate generate.cpp)
			add_custom_command(OUTPUT factor.h COMMAND generate factor.h)
			add_library(set SHARED set.c factor.h)
			add_executable(p main.c)
			target_link_libraries(p set ZLIB::ZLIB Threads::Threads OpenMP::OpenMP_C)`,
		"configure.ac": `AC_INIT([p], [1])
			AC_PROG_CC
			AC_CHECK_FUNCS([sqrt qsort mkstemp], [], [AC_MSG_ERROR([not found])])
			AC_CHECK_FUNC([epoll_create], [AC_MSG_ERROR([found])])
			AC_RUN_IFELSE([AC_LANG_PROGRAM([], [return 3;])], [AC_MSG_ERROR([succeeded])], [:])
			AC_CHECK_SIZEOF([long])
			$CC -fcommon -o p main.c set.c "-DFACTOR=($ac_cv_sizeof_long - 1)"`,
	}
	for name, script := range map[string]string{
		"make":     `"$0" build make`,
		"cmake":    `"$0" build cmake . && make`,
		"autoconf": `touch factor.h && autoconf && ./configure CC="$0 cc"`,
	} {
		t.Run(name, func(t *testing.T) {
			dir := writeFiles(t, files)
			output(t, dir, "", "sh", "-c", script, site.Binary)
			checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p"), "42 1505335290\n")
		})
	}
}

// A module's name is its hash, so results are reused only if the same source gives the same bytes.
func TestCompilationIsReproducible(t *testing.T) {
	needTools(t)
	lint := func() string { return output(t, "testdata/same", "", site.Binary, "wasm", "lint", "pthreads.c") }
	checkEqual(t, lint(), lint())
}

// stackProgram fills as many bytes of its stack as its input says, and then prints the sum of a global array.
const stackProgram = `#include <stdio.h>
static volatile char global[200000];
int main(void) {
	int size, sum = 0;
	if (scanf("%d", &size) != 1) return 1;
	volatile char *local = (char *)__builtin_alloca(size);
	for (int i = 0; i < size; i++) local[i] = 1;
	for (int i = 0; i < 200000; i++) sum += global[i];
	printf("sum %d\n", sum);
}`

func TestStackHasEightMiBAndProtectsTheGlobals(t *testing.T) {
	needTools(t)
	for _, source := range []string{"count.c", "count.cpp"} {
		dir := writeFiles(t, map[string]string{source: stackProgram})
		for _, size := range []string{"100000", "8000000"} {
			checkEqual(t, output(t, dir, size, site.Binary, "wasm", "run", source), "sum 0\n")
		}
		out, err := command(t, dir, "8438608", site.Binary, "wasm", "run", source).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "stack overflow") {
			t.Errorf("%s: an overflow gave %v: %s", source, err, out)
		}
	}
}

func TestRunCompilesEveryStage(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{
		"input":    "6\n",
		"square.c": "#include <stdio.h>\n" + `int main() { int n; scanf("%d", &n); printf("%d\n", n * n); }`,
		"add.cpp": "#include <stdio.h>\n" +
			`int main() { int n; scanf("%d", &n); try { throw n; } catch (int m) { printf("%d\n", m + 6); } }`,
	})
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(2)
	got := output(t, dir, "", site.Binary, "--address", s.URL(),
		"run", "square.c", "--then", "add.cpp", "--input", "input")
	checkEqual(t, got, "42\n")
}

func TestProgramCanBeGivenAName(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{"p.c": "#include <stdio.h>\nint main(int n, char **words) { puts(words[0]); }"})
	checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p.c"), "program\n")
	checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p.c", "--env", "SHARDY_PROGRAM_NAME=countg"), "countg\n")
}

func TestCommonVariableHasItsLargestSize(t *testing.T) {
	needTools(t)
	checkBuildsAgree(t, map[string]string{
		"main.c":  "#include <stdio.h>\n" + `int v[2], w[99]; int main() { fill(); printf("%d %d\n", v[1], w[50]); }`,
		"large.c": "struct { char c; long a[99]; } v; int w[99]; void fill() { memset(&v, 1, sizeof v); }",
	}, "gcc -w -O2 -fcommon -o p main.c large.c", "")
}

func TestWorkingDirectoryHasNoReservedNames(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{"given": "7", "names.c": `#include <stdio.h>
		#include <sys/stat.h>
		int main(int n, char **v) {
			int a = getc(fopen("data/in", "r")), b = getc(fopen(v[1], "r"));
			mkdir("tmp", 0700);
			for (int i = 2; i < n; i++) fprintf(fopen(v[i], "w"), "%c%c", a, b);
			puts("done");
		}`})
	output(t, dir, "", "gcc", "names.c")
	args := strings.Fields("names.c --data data/in=given --arg /data/data/in --arg out --arg data/new --arg tmp/x")
	local := []string{site.Binary, "wasm", "run", "--compare=a.out", "--output-files"}
	archive := output(t, dir, "", append(local, args...)...)
	checkEqual(t, output(t, dir, archive, "tar", "-t"), "stdout\ndata/new\ntmp/x\nout\n")

	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(2)
	out, err := command(t, dir, "x", append([]string{site.Binary, "--address", s.URL(), "run"}, args...)...).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "add --output-files") {
		t.Errorf("a run that discards files gave %v: %s", err, out)
	}
}

func TestStaticArraysStayOutOfTheFile(t *testing.T) {
	needTools(t)
	for name, source := range map[string]string{
		"streams.cpp": `#include <iostream>
			double grid[3000][3000];
			int main() { int i; std::cin >> i; grid[i][i] = 42; std::cout << grid[10][10] + grid[i][0]; }`,
		"partial.c": `#include <stdio.h>
			int v[900000] = {[10] = 30, [500000] = 10, [899999] = 2};
			int main() { int i; scanf("%d", &i); printf("%d", v[i] + v[i * 1000] + v[i * 50000] + v[i * 90000 - 1]); }`,
	} {
		dir := writeFiles(t, map[string]string{name: source})
		output(t, dir, "", site.Binary, "cc", "-O1", "-o", "p.wasm", name)
		if size := len(readFile(t, dir, "p.wasm")); size > 1<<20 {
			t.Fatalf("%s gives %d bytes", name, size)
		}
		checkEqual(t, output(t, dir, "10", site.Binary, "wasm", "run", "p.wasm"), "42")
	}
}

func TestBuildRunsProgramsWithThreads(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{"p.c": readFile(t, "testdata/same/constructs.c")})
	output(t, dir, "", "gcc", "-fopenmp", "p.c", "-latomic")
	checkEqual(t, output(t, dir, "", site.Binary, "build", "sh", "-c", "gcc -O2 -fopenmp -o p p.c && ./p"), output(t, dir, "", "./a.out"))
}

// Without optimisation, such a function would have so many locals that no engine could compile its resumable form.
func TestLargeFunctionCanWaitForThreads(t *testing.T) {
	needTools(t)
	var source strings.Builder
	source.WriteString("#include <map>\n#include <string>\n#include <thread>\n#include <cstdio>\nint main() { std::map<std::string, std::string> m;\n")
	for n := range 400 {
		fmt.Fprintf(&source, `m[std::string("k%d") + "x"] = std::to_string(%[1]d) + "y";`+"\n", n)
	}
	dir := writeFiles(t, map[string]string{"p.cpp": source.String() + `std::thread([&] { printf("%zu", m.size()); }).join(); }`})
	output(t, dir, "", site.Binary, "c++", "-o", "p.wasm", "p.cpp")
	checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p.wasm"), "400")
}
