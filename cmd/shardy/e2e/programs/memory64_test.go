package programs

import (
	"context"
	"flag"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

var generated = flag.Int("programs", 30, "the number of programs from Csmith")

// All workers would agree on a fault in the lowering of the memory, so only a native build can show it.
func TestGeneratedProgramsGiveNativeResults(t *testing.T) {
	needTools(t)
	soaktest.NeedExtra(t, soaktest.Programs("csmith"))
	for seed := range *generated {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			output(t, dir, "", "csmith", "--seed", fmt.Sprint(seed), "--no-argc", "--max-funcs", "5", "-o", "p.c")
			output(t, dir, "", "gcc", "-w", "-I/usr/include/csmith", "p.c")
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			native, err := exec.CommandContext(ctx, dir+"/a.out").Output()
			if ctx.Err() != nil {
				t.Skip("the program does not end soon")
			}
			if err != nil {
				t.Fatal(err)
			}
			output(t, dir, "", site.Binary, "cc", "-w", "-I/usr/include/csmith", fmt.Sprint("-O", seed%3), "-o", "p.wasm", "p.c")
			checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p.wasm"), string(native))
		})
	}
}

// The lower halves of these values would be valid.
func TestValuesBeyond32BitsTrap(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{"p.c": `#include <stdio.h>
		#include <string.h>
		#include <unistd.h>
		char text[64] = "abcdefgh";
		static void greet(void) { puts("hello"); }
		int main(void) {
			char kind;
			long n;
			if (scanf("%c %ld", &kind, &n) != 2) return 2;
			if (kind == 'l') putchar(text[n]);
			if (kind == 's') text[n] = 'x';
			if (kind == 'f') memset(text, 'x', n + 40);
			if (kind == 'm') memmove(text, text + n + 1, text[0] - 50);
			if (kind == 'c') ((void (*)(void))((char *)greet + n))();
			if (kind == 'w' && write(1, text + n, 1) != 1) return 1;
			if (kind == 'a') { volatile char array[n + 16]; array[0] = 1; puts(""); }
			puts(text);
		}`})
	for _, level := range []string{"-O0", "-O2"} {
		output(t, dir, "", site.Binary, "cc", level, "-o", "p.wasm", "p.c")
		for _, kind := range "lsfmcwa" {
			output(t, dir, fmt.Sprintf("%c 0", kind), site.Binary, "wasm", "run", "p.wasm")
			if out, err := command(t, dir, fmt.Sprintf("%c %d", kind, 1<<32), site.Binary, "wasm", "run", "p.wasm").Output(); err == nil {
				t.Errorf("with %s, the case %c prints %q", level, kind, out)
			}
		}
	}
}

func TestUndeclaredFunctionsTakeIntegersOfAnySize(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{
		"main.c": `#include <stdio.h>
			static long swab(); // The C library has a function with this name.
			int main(int n, char **v) { say("%d %d %g ", 1, 2, 0.5); printf("%d %ld\n", show(0, 5, sizeof(int)), swab(n)); }
			static long swab(n) long n; { return 2 * n; }`,
		"show.c": `#include <stdarg.h>
			#include <stdio.h>
			long show(char *p, long n, int size) { printf("%d %ld ", !p, n); return size; }
			void missing(void);
			void unused(void) { missing(); }
			void say(char *format, ...) { va_list rest; va_start(rest, format); vprintf(format, rest); }`,
	})
	for _, flags := range [][]string{{"-O0"}, {"-O2"}, {"-O2", "-fno-lto"}} {
		build := append([]string{site.Binary, "cc", "-w", "-o", "p.wasm", "main.c", "show.c"}, flags...)
		if out, err := command(t, dir, "", build...).CombinedOutput(); err != nil || len(out) > 0 {
			t.Fatalf("%v: %v: %s", flags, err, out)
		}
		checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p.wasm"), "1 2 0.5 1 5 4 2\n")
	}
}

// Variadic calls are edited on the way, so no route to an object may bypass that.
func TestEveryRouteToAnObjectAgrees(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{"p.c": "#include <stdio.h>\n" + `int main(int n, char **v) { printf("%d %d\n", n, n + 1); }`})
	for _, steps := range []string{
		`"$0" cc -E p.c >p.i && "$0" cc -o p.wasm p.i`,
		`"$0" cc -S p.c && "$0" cc -o p.wasm p.s`,
		`"$0" cc -c -o - p.c >p.o && "$0" cc -o p.wasm p.o`,
	} {
		output(t, dir, "", "sh", "-c", "rm -f p.wasm; "+steps, site.Binary)
		checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p.wasm"), "1 2\n")
	}
}

func TestOldObjectGetsAdvice(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{"old.c": "int f(void) { return 0; }", "main.c": "int f(void); int main() { return f(); }"})
	for _, flag := range []string{"-flto", "-fno-lto"} {
		output(t, dir, "", "clang-19", "--target=wasm32-wasi", flag, "-c", "old.c")
		output(t, dir, "", "llvm-ar-19", "rc", "libold.a", "old.o")
		for _, old := range []string{"old.o", "libold.a"} {
			out, err := command(t, dir, "", site.Binary, "cc", "main.c", old).CombinedOutput()
			if err == nil || !strings.Contains(string(out), "rebuild it") {
				t.Errorf("%s with %s gives %v: %s", old, flag, err, out)
			}
		}
	}
}
