package browser

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// trapWithState runs a module that traps and has the given host state, and returns the TaskResult.
// The module's input is the state, because shardy_alloc returns 0 and so does __shardy_host.
const trapWithState = `
import { run } from "./module";
import { outgoing } from "./protocol";
import { hex } from "./signed";
const name = (s) => [s.length, ...new TextEncoder().encode(s)], section = (id, ...b) => [id, b.length, ...b];
const module = new WebAssembly.Module(new Uint8Array([
  0, 97, 115, 109, 1, 0, 0, 0,
  ...section(1, 2, 0x60, 1, 0x7f, 1, 0x7f, 0x60, 2, 0x7f, 0x7f, 1, 0x7e), ...section(3, 2, 0, 1), ...section(5, 1, 0, 1),
  ...section(6, 2, 0x7e, 1, 0x42, 0, 0x0b, 0x7f, 0, 0x41, 0, 0x0b),
  ...section(7, 5, ...name("shardy_alloc"), 0, 0, ...name("shardy_run"), 0, 1, ...name("memory"), 2, 0, ...name("__shardy_fuel"), 3, 0, ...name("__shardy_host"), 3, 1),
  ...section(10, 2, 4, 0, 0x41, 0, 0x0b, 3, 0, 0, 0x0b),
]));
globalThis.trapWithState = async (text) => {
  const input = new Uint8Array(text.match(/../g).map((x) => parseInt(x, 16)));
  const result = await run({ module, shared: [], input, fuel: 100n, maxOutput: 0 });
  return hex(outgoing.result({ token: 1n, shape: [] }, result, new Uint8Array(32), new Uint8Array(64)));
};
`

func browserDiagnosis(t *testing.T, tab *browsertest.Tab, state []byte) *eventv1.Diagnosis {
	t.Helper()
	message, err := hex.DecodeString(browsertest.Say[string](tab, fmt.Sprintf("trapWithState('%x')", state)))
	if err != nil {
		t.Fatal(err)
	}
	m, err := wire.DecodeFromWorker(message)
	if err != nil {
		t.Fatal(err)
	}
	return m.GetTaskResult().GetDiagnosis()
}

func TestDiagnosisAgreesWithNativeWorker(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := openScript(t, trapWithState)
	d := rand.New(rand.NewPCG(1, 0))
	state := make([]byte, link.StateBytes)
	setWord := func(i int, v uint32) { binary.LittleEndian.PutUint32(state[4*i:], v) }
	for i, written := range []uint32{0, 1, 2048, 2049, 4096, 4097, 6144, 100_000, 1<<32 - 1} {
		for text := state[64:64]; len(text) < 4096; {
			text = append(text, []string{"a", "b", "\n", "é", "日", "\xff"}[d.IntN(6)]...)
		}
		setWord(0, 1)
		setWord(1, d.Uint32()|1)
		setWord(2, written)
		setWord(11, uint32(i%5))
		end := link.ReadEnd(state)
		want := quorum.NewDiagnosis(eventv1.ResultStatus_RESULT_STATUS_TRAP, end.Why, end.Errors)
		if got := browserDiagnosis(t, tab, state); !proto.Equal(got, want) {
			t.Errorf("after %d bytes of standard error:\n got %v\nwant %v", written, got, want)
		}
	}

	const cause = "exit status 1, after a call of sock_accept"
	setWord((link.StateBytes-260)/4, uint32(copy(state[link.StateBytes-256:], cause)))
	if got := browserDiagnosis(t, tab, state); got.GetCause() != cause {
		t.Errorf("the cause is %q, want the text in the state", got.GetCause())
	}
	setWord((link.StateBytes-260)/4, uint32(copy(state[link.StateBytes-256:], "the program crashed, after sock_accept failed")))
	if got := browserDiagnosis(t, tab, state); got.GetCause() != "unreachable, after sock_accept failed" {
		t.Errorf("the cause is %q, want the trap and the denied call", got.GetCause())
	}
	clear(state)
	if got := browserDiagnosis(t, tab, state); got.GetCause() != "unreachable" {
		t.Errorf("the cause is %q, want the trap", got.GetCause())
	}
}

// runProgram runs a module, given in hexadecimal, and returns its diagnosis as text.
const runProgram = `
import { run } from "./module";
globalThis.runProgram = async (text, input) => {
  const module = await WebAssembly.compile(new Uint8Array(text.match(/../g).map((x) => parseInt(x, 16))));
  const { diagnosis } = await run({ module, shared: [], input: new TextEncoder().encode(input), fuel: 10n ** 10n, maxOutput: 100 });
  return diagnosis.cause + "|" + diagnosis.stderr;
};
`

// failingProgram fails in the way that the first byte of its input selects.
const failingProgram = `
#include <stdio.h>
int main(void) {
  int how = getchar();
  fputs("bad record", stderr);
  if (how == 'o') return printf("%200s", "") < 0;
  puts("step 7");
  fopen("/dev/a", "w");
  if (how == 't') return *(volatile int *)0xfffffff0;
  return 3;
}
`

func TestDiagnosisOfRealProgram(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	soaktest.Need(t, soaktest.WASICompiler())
	file := filepath.Join(t.TempDir(), "program.wasm")
	clang := exec.CommandContext(t.Context(), "clang-19", "--target=wasm32-wasi", "--sysroot=/usr", "-O2", "-o", file, "-xc", "-")
	clang.Stdin = strings.NewReader(failingProgram)
	if text, err := clang.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	program, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	form, err := link.Prepare(program, false)
	if err != nil {
		t.Fatal(err)
	}
	tab := openScript(t, runProgram)
	const note = ", after writing to /dev/a failed: /data and /dev are read-only"
	for input, cause := range map[string]string{
		"exit": "exit status 3" + note, "trap": "memory access out of bounds" + note, "output": "output of 200 bytes, limit 100",
	} {
		want := cause + "|bad record"
		if input != "output" {
			want += "\n[standard output ends with]\nstep 7\n"
		}
		if got := browsertest.Say[string](tab, fmt.Sprintf("runProgram('%x', %q)", form.Metered, input)); got != want {
			t.Errorf("%s: got %q, want %q", input, got, want)
		}
	}
}
