package dispute

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestMain lets the test binary act as the sandbox's child process.
func TestMain(m *testing.M) {
	sandbox.ServeChild()
	os.Exit(m.Run())
}

// steps is a kernel with 1,024 workgroups that write 64 words each. No workgroup writes the last
// word of the result.
const steps = `//! dispatch main 1024 1 1
@group(0) @binding(0) var<storage, read> seed: array<u32, 1>;
@group(0) @binding(1) var<storage, read_write> result: array<u32, 65537>;
@compute @workgroup_size(64)
fn main(@builtin(global_invocation_id) id: vec3<u32>) {
  var x = seed[0] + id.x;
  for (var i = 0; i < %d; i++) { x = x * 1664525 + 1013904223; }
  result[id.x] = x;
}`

func stepped(t testing.TB, turns int) *wgsl.Kernel {
	t.Helper()
	k, err := wgsl.Parse(fmt.Appendf(nil, steps, turns))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// expectedOutput computes the result of the steps kernel in Go.
func expectedOutput(seed uint32, turns int) []byte {
	output := make([]byte, 65537*4)
	for n := range uint32(65536) {
		x := seed + n
		for range turns {
			x = x*1664525 + 1013904223
		}
		binary.LittleEndian.PutUint32(output[4*n:], x)
	}
	return output
}

// fakeBench is a Bench with a fixed input.
type fakeBench struct {
	box     *sandbox.Sandbox
	input   []byte
	outputs map[[32]byte][]byte
	runs    int
	broken  error
}

func newFakeBench(t testing.TB) *fakeBench {
	t.Helper()
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = box.Close() })
	return &fakeBench{box: box, input: []byte{7, 0, 0, 0}, outputs: map[[32]byte][]byte{}}
}

func (d *fakeBench) Output(_ context.Context, of *eventv1.BlobRef) ([]byte, error) {
	return d.outputs[[32]byte(of.Sha256)], nil
}

func (d *fakeBench) Run(ctx context.Context, module []byte, fuel uint64) ([]byte, error) {
	d.runs++
	if d.broken != nil {
		return nil, d.broken
	}
	name := wasm.Name(module)
	if err := d.box.Load(ctx, name, module); err != nil {
		return nil, err
	}
	r, err := d.box.Run(ctx, sandbox.Task{Module: name, Input: d.input, FuelLimit: fuel})
	if err == nil && r.Status != sandbox.OK {
		err = errors.New(r.Detail)
	}
	return r.Output, err
}

// candidate stores output and returns a successful candidate that refers to it.
func (d *fakeBench) candidate(k *wgsl.Kernel, output []byte, slots ...uint32) actors.Candidate {
	sum := sha256.Sum256(output)
	d.outputs[sum] = output
	return actors.Candidate{
		Slots: slots, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: k.Cost(),
		Output: &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(output))},
	}
}

func TestRefute(t *testing.T) {
	const turns = 10
	k, d, right := stepped(t, turns), newFakeBench(t), expectedOutput(7, turns)
	lie := func(words ...int) []byte {
		output := bytes.Clone(right)
		for _, w := range words {
			output[4*w+w%4] ^= byte(1 + w%255)
		}
		return output
	}
	worse := lie(5)
	worse[20]++
	honest := d.candidate(k, right, 1, 4)
	short, trapped, thrifty := d.candidate(k, right[4:], 0), d.candidate(k, nil, 2), d.candidate(k, right, 3)
	trapped.Status = eventv1.ResultStatus_RESULT_STATUS_TRAP
	thrifty.Fuel--
	for _, c := range []struct {
		name         string
		list         []actors.Candidate
		wrong        []uint32
		runs, groups int
	}{
		{"one wrong word", []actors.Candidate{honest, d.candidate(k, lie(40_000), 0)}, []uint32{0}, 1, 1},
		{"the same lie from many", []actors.Candidate{d.candidate(k, lie(65_535), 0, 2, 3), honest}, []uint32{0, 2, 3}, 1, 1},
		{"different lies", []actors.Candidate{d.candidate(k, lie(9), 0), d.candidate(k, lie(99), 2), honest, d.candidate(k, lie(9999), 3)}, []uint32{0, 2, 3}, 3, 3},
		{"lies that share a word", []actors.Candidate{d.candidate(k, lie(5, 70), 3), d.candidate(k, lie(5, 90), 0), honest}, []uint32{0, 3}, 1, 1},
		{"all wrong in one word", []actors.Candidate{d.candidate(k, lie(5), 0), d.candidate(k, worse, 1)}, []uint32{0, 1}, 1, 1},
		{"all wrong, and one left", []actors.Candidate{d.candidate(k, lie(5, 7), 0), d.candidate(k, lie(7, 9), 1)}, []uint32{0}, 1, 1},
		{"a lie in an unwritten word", []actors.Candidate{honest, d.candidate(k, lie(65_536), 0)}, []uint32{0}, 0, 0},
		{"wrong length, status and fuel", []actors.Candidate{short, trapped, honest, thrifty}, []uint32{0, 2, 3}, 0, 0},
		{"no possible result", []actors.Candidate{short, trapped, thrifty}, []uint32{0, 2, 3}, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			d.runs = 0
			slots, groups, err := Refute(t.Context(), k, c.list, d)
			if err != nil || !slices.Equal(slots, c.wrong) || groups != c.groups || d.runs != c.runs {
				t.Errorf("slots %v, %d workgroups in %d runs, %v; want %v, %d in %d", slots, groups, d.runs, err, c.wrong, c.groups, c.runs)
			}
		})
	}
	d.broken = errors.New("no sandbox")
	if slots, _, err := Refute(t.Context(), k, []actors.Candidate{honest, d.candidate(k, lie(1), 0)}, d); !errors.Is(err, d.broken) || slots != nil {
		t.Errorf("without a sandbox: %v, %v", slots, err)
	}
}

// TestRefuteFallsBackToWholeChunk checks that Refute returns ErrWhole when computing individual
// workgroups does not help.
func TestRefuteFallsBackToWholeChunk(t *testing.T) {
	d := newFakeBench(t)
	for name, text := range map[string]string{
		"several passes": "//! dispatch main 2 1 1\n//! dispatch main 2 1 1\n",
		"one workgroup":  "//! dispatch main 1 1 1\n",
	} {
		k, err := wgsl.Parse([]byte(text + `@group(0) @binding(0) var<storage, read> a: array<u32, 1>;
@group(0) @binding(1) var<storage, read_write> b: array<u32, 128>;
@compute @workgroup_size(64)
fn main(@builtin(global_invocation_id) id: vec3<u32>) { b[id.x] = a[0]; }`))
		if err != nil {
			t.Fatal(err)
		}
		list := []actors.Candidate{d.candidate(k, make([]byte, 512), 0), d.candidate(k, bytes.Repeat([]byte{1}, 512), 1)}
		if slots, _, err := Refute(t.Context(), k, list, d); !errors.Is(err, ErrWhole) || slots != nil {
			t.Errorf("%s: %v, %v", name, slots, err)
		}
	}
}

// TestKernelRejectsJobsThatMayFail checks that Kernel returns nil if the job's limits or input can
// make a correct run fail, since a failure is then a correct result.
func TestKernelRejectsJobsThatMayFail(t *testing.T) {
	k := stepped(t, 10)
	_, module, _ := k.Twin()
	spec := func() *eventv1.JobSpec {
		return &eventv1.JobSpec{FuelLimit: k.Cost(), Input: &eventv1.BlobRef{Size: 4}, Output: &eventv1.OutputSpec{MaxBytes: uint64(k.Output())}}
	}
	shared := spec()
	shared.Input.Size, shared.Shared = 1, []*eventv1.BlobRef{{Size: 2}, {Size: 1}}
	if Kernel(module, spec()) == nil || Kernel(module, shared) == nil {
		t.Error("Kernel returned nil for a job that always succeeds")
	}
	for name, spoil := range map[string]func(*eventv1.JobSpec){
		"fuel":   func(s *eventv1.JobSpec) { s.FuelLimit-- },
		"input":  func(s *eventv1.JobSpec) { s.Input.Size++ },
		"shared": func(s *eventv1.JobSpec) { s.Shared = []*eventv1.BlobRef{{Size: 4}} },
		"output": func(s *eventv1.JobSpec) { s.Output.MaxBytes-- },
	} {
		s := spec()
		if spoil(s); Kernel(module, s) != nil {
			t.Errorf("%s: Kernel accepted a job that may fail", name)
		}
	}
}

// BenchmarkRefute computes one workgroup of 1,024, and for comparison all of them.
func BenchmarkRefute(b *testing.B) {
	k, d := stepped(b, 20_000), newFakeBench(b)
	part, cost := k.Part([][3]uint32{{512, 0, 0}})
	_, whole, _ := k.Twin()
	for _, c := range []struct {
		name   string
		module []byte
		fuel   uint64
	}{{"workgroup", part, cost}, {"whole", whole, k.Cost()}} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				if _, err := d.Run(b.Context(), c.module, c.fuel); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(c.fuel), "fuel")
		})
	}
}
