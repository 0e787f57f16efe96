package tab

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// deepProgram recurses until its budget for calls is used up, and then throws. It has no C++ library.
const deepProgram = `
#include <stdio.h>
extern "C" {
__attribute__((import_module("shardy"), import_name("call_depth_left"))) int call_depth_left();
void *__cxa_begin_catch(void *p) { return p; }
void __cxa_end_catch() {}
}
static volatile int levels;
static volatile double source;
template <int N> __attribute__((noinline)) void descend() {
  double live[N];
#pragma unroll
  for (int i = 0; i < N; i++) live[i] = source;
  levels++;
  if (call_depth_left() > 0) descend<N>(); else if (levels) __builtin_wasm_throw(0, 0);
#pragma unroll
  for (int i = 0; i < N; i++) source = live[i];
}
template <int N> void measure() {
  for (int i = 0; i < 2000; i++) // The engine optimises the function meanwhile.
    try { levels = 0; descend<N>(); levels = -1; } catch (...) {}
  printf("%d\n", levels);
}
int main() { measure<1>(); measure<16>(); measure<200>(); }`

func TestTabHasTheWholeStackAndCatchesExceptions(t *testing.T) {
	soaktest.Only(t)
	soaktest.Need(t, soaktest.WASICompiler())
	browser := browsertest.Start(t)
	file := compile(t, "c++", deepProgram)
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(1) // The tab must supply the second result.
	awaitState(join(s, browser), "Ready")
	r := site.Command(t, nil, "--address", s.URL(), "run", file, "--input", file)
	var small, medium, large int
	if _, err := fmt.Sscan(r.Out, &small, &medium, &large); err != nil || small < 2500 || medium < 1000 || large < 200 {
		t.Errorf("got the depths %q: %s", r.Out, r.ErrOut)
	}
}

func compile(t *testing.T, language, source string) (file string) {
	file = filepath.Join(t.TempDir(), "program.wasm")
	clang := exec.CommandContext(t.Context(),
		"clang-19", "--target=wasm32-wasi", "--sysroot=/usr", "-O2", "-fwasm-exceptions", "-o", file, "-x", language, "-")
	clang.Stdin = strings.NewReader(source)
	if out, err := clang.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return file
}
