// Package resumetest compares the resumable form of a program with its ordinary module.
//
// This package is not offered to other programs, and may change in any release.
package resumetest

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// An Engine runs a module. The input includes the shared data.
type Engine func(module, input []byte, fuel uint64) sandbox.Result

// Open returns a sandbox that lasts until the end of the test.
func Open(t testing.TB, engine string) *sandbox.Sandbox {
	box, err := sandbox.New(sandbox.Config{
		Engine: engine, MaxModuleMemory: link.MaxMemory, MaxPayload: maxBytes,
		CompileTimeout: time.Hour, RunTimeout: time.Hour, CPUTime: true, Nice: -1,
	})
	check(t, err)
	t.Cleanup(func() { _ = box.Close() })
	return box
}

// Fastest returns the fastest engine of this build.
func Fastest(t testing.TB) Engine { return EngineOf(t, Open(t, sandbox.Engines()[0])) }

// EngineOf returns an engine that fails the test if the sandbox fails.
func EngineOf(t testing.TB, box *sandbox.Sandbox) Engine {
	ctx := t.Context()
	var loaded []byte
	var sum [32]byte
	return func(module, input []byte, fuel uint64) sandbox.Result {
		if !bytes.Equal(module, loaded) {
			loaded = module
			sum = wasm.Name(module)
			check(t, box.Load(ctx, sum, module))
		}
		task := sandbox.Task{Module: sum, Input: input, FuelLimit: fuel, MaxOutput: maxBytes, KeepErrors: true}
		r, err := box.Run(ctx, task)
		check(t, err)
		return r
	}
}

const (
	// Fuel suffices for any of the tests' programs.
	Fuel     = 1 << 40
	maxBytes = link.MaxMemory
)

func check(t testing.TB, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

// A Job is a chunk, with both forms of its program.
type Job struct {
	Ordinary, Resumable []byte
	Shared, Chunk       []byte
}

// NewJob admits a program in both forms.
func NewJob(t testing.TB, program []byte, s link.Settings) Job {
	t.Helper()
	prepare := func(resumable bool) []byte {
		s.Resumable = resumable
		bound, err := link.Bind(program, s)
		check(t, err)
		form, err := link.Prepare(bound, false)
		check(t, err)
		if form.Resumable != resumable {
			t.Fatalf("Form.Resumable is %t", form.Resumable)
		}
		return form.Metered
	}
	return Job{Ordinary: prepare(false), Resumable: prepare(true)}
}

// Start returns the trailer for a first segment.
func Start(length uint64) framing.Trailer {
	return framing.Trailer{Kind: framing.Chunk, Settings: framing.Settings{MinLength: length, MaxBytes: maxBytes}}
}

// Segment runs a segment on all engines, each with another fuel limit. Their results must be equal.
func (j Job) Segment(t testing.TB, in framing.Trailer, body []byte, engines ...Engine) sandbox.Result {
	t.Helper()
	input := slices.Concat(j.Shared, in.After(body))
	want := engines[0](j.Resumable, input, Fuel)
	for n, run := range engines[1:] {
		got := run(j.Resumable, input, want.FuelUsed+uint64(n))
		Equal(t, fmt.Sprintf("engine %d after %d units", n+1, in.Used), got, want)
	}
	return want
}

// Equal compares the parts of two results on which workers vote.
func Equal(t testing.TB, name string, got, want sandbox.Result) {
	t.Helper()
	if got.Status != want.Status || got.FuelUsed != want.FuelUsed || !bytes.Equal(got.Output, want.Output) {
		t.Fatalf("%s: got %s, want %s", name, describe(got), describe(want))
	}
}

func describe(r sandbox.Result) string {
	return fmt.Sprintf("%s %q after %d units, with %d bytes (checksum %x) and the errors %.300q",
		r.Status, r.Detail, r.FuelUsed, len(r.Output), crc32.ChecksumIEEE(r.Output), r.Errors)
}

// A Chain describes a run in segments.
type Chain struct {
	sandbox.Result
	Stops      int
	StateBytes int    // of the largest state
	Delay      uint64 // the most fuel by which a segment has exceeded its length
}

func (c Chain) String() string {
	return fmt.Sprintf("%s after %d units and %d stops, up to %d units late, with states of up to %d KiB",
		c.Status, c.FuelUsed, c.Stops, c.Delay, c.StateBytes>>10)
}

// Compare runs a job whole, and in about so many segments of random lengths. Both must equal the ordinary run.
func (j Job) Compare(t testing.TB, segments uint64, engines ...Engine) Chain {
	t.Helper()
	input := slices.Concat(j.Shared, j.Chunk)
	c := Chain{Result: engines[0](j.Ordinary, input, Fuel)}
	Equal(t, "the whole run", engines[0](j.Resumable, input, Fuel), c.Result)
	random := rand.New(rand.NewPCG(c.FuelUsed, segments))
	for body, in := j.Chunk, Start(0); ; c.Stops++ {
		in.MinLength = 1 + random.Uint64N(2*c.FuelUsed/segments+1)
		got := j.Segment(t, in, body, engines...)
		if got.Status == sandbox.OK {
			end := in.Used + in.MinLength
			body, in = readOutput(t, in, got)
			c.Delay = max(c.Delay, max(in.Used, end)-end)
			if in.Kind == framing.State {
				c.StateBytes = max(c.StateBytes, len(body))
				continue
			}
			got.Output = body
			got.FuelUsed = in.Used
			Equal(t, "the chain", got, c.Result)
		}
		if got.Status != c.Status || got.Detail != c.Detail || got.Errors != c.Errors {
			t.Fatalf("after %d stops: got %s, want %s", c.Stops, describe(got), describe(c.Result))
		}
		return c
	}
}

// readOutput applies the orchestrator's rules to an output, which must be a state or a result.
func readOutput(t testing.TB, in framing.Trailer, r sandbox.Result) ([]byte, framing.Trailer) {
	t.Helper()
	body, out, ok := framing.CutTrailer(r.Output)
	advance := out.Used - in.Used
	ok = ok && out.Settings == in.Settings && out.StateBytes == 0
	ok = ok && advance < r.FuelUsed && r.FuelUsed-advance <= framing.MaxOverhead
	if !ok || out.Kind != framing.Result && (out.Kind != framing.State || advance < in.Length()) {
		t.Fatalf("the trailer %+v follows %+v after %d units", out, in, r.FuelUsed)
	}
	return body, out
}
