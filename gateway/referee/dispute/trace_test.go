package dispute

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// mixed is a kernel of five passes, one of which counts with atomics.
const mixed = `//! dispatch spread 64 1 1
//! dispatch mix 64 1 1
//! dispatch tally 64 1 1
//! dispatch mix 64 1 1
//! dispatch last 64 1 1
@group(0) @binding(0) var<storage, read> seed: array<u32, 1>;
@group(0) @binding(1) var<storage, read_write> a: array<u32, 1024>;
@group(0) @binding(2) var<storage, read_write> count: array<atomic<u32>, 4>;
@group(0) @binding(3) var<storage, read_write> result: array<u32, 1024>;
@compute @workgroup_size(16) fn spread(@builtin(global_invocation_id) id: vec3<u32>) { a[id.x] = seed[0] + id.x; }
@compute @workgroup_size(16) fn mix(@builtin(global_invocation_id) id: vec3<u32>) {
  for (var i = 0; i < 100; i++) { a[id.x] = a[id.x] * 1664525 + 1013904223; }
}
@compute @workgroup_size(16) fn tally(@builtin(global_invocation_id) id: vec3<u32>) { atomicAdd(&count[a[id.x] & 3], a[id.x]); }
@compute @workgroup_size(16) fn last(@builtin(global_invocation_id) id: vec3<u32>) { result[id.x] = a[1023 - id.x] ^ atomicLoad(&count[id.x & 3]); }
`

const passes = 5

// fakeCourt is a Court with simulated workers. A dishonest one corrupts its state and continues
// computing from it.
type fakeCourt struct {
	*fakeBench
	k    *wgsl.Kernel
	lies map[string]lie // by worker; workers without an entry are honest

	mu    sync.Mutex
	asked map[string]int // number of Ask calls by worker; guarded by mu
}

// A lie changes one word of a worker's state after some pass. The worker continues from the changed
// state or, if claimOnly is set, only reports it. A silent worker does not answer Ask.
type lie struct {
	after, word int
	claimOnly   bool
	silent      bool
}

func newFakeCourt(t *testing.T, lies map[string]lie) *fakeCourt {
	k, err := wgsl.Parse([]byte(mixed))
	if err != nil {
		t.Fatal(err)
	}
	return &fakeCourt{fakeBench: newFakeBench(t), k: k, lies: lies, asked: map[string]int{}}
}

func (h *fakeCourt) Step(ctx context.Context, module []byte, fuel uint64, state []byte) ([]byte, error) {
	name := wasm.Name(module)
	if err := h.box.Load(ctx, name, module); err != nil {
		return nil, err
	}
	r, err := h.box.Run(ctx, sandbox.Task{Module: name, Input: append(bytes.Clone(h.input), state...), FuelLimit: fuel})
	if err == nil && r.Status != sandbox.OK {
		err = errors.New(r.Detail)
	}
	return r.Output, err
}

// state returns a worker's state after the given number of passes.
func (h *fakeCourt) state(ctx context.Context, worker string, after int) ([]byte, error) {
	state := make([]byte, h.k.State())
	for pass := range after {
		module, fuel := h.k.Step(pass, nil)
		next, err := h.Step(ctx, module, fuel, state)
		if err != nil {
			return nil, err
		}
		state = next
		if l, ok := h.lies[worker]; ok && l.after == pass+1 && (!l.claimOnly || after == pass+1) {
			state[4*l.word]++
		}
	}
	return state, nil
}

func (h *fakeCourt) Ask(ctx context.Context, worker []byte, k *wgsl.Kernel) (actors.Candidate, string, error) {
	name := string(worker)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.asked[name]++
	if h.lies[name].silent {
		return actors.Candidate{}, "", errors.New("no answer")
	}
	for after := 1; after < passes; after++ {
		if k.Cost() == h.k.After(after).Cost() {
			state, err := h.state(ctx, name, after)
			return h.candidate(k, state), name + string(rune('0'+after)), err
		}
	}
	return actors.Candidate{}, "", errors.New("another kernel")
}

// signed groups the workers' results into candidates. Slots are numbered in the order of names.
func (h *fakeCourt) signed(t *testing.T, names ...string) (list []actors.Candidate) {
	for slot, name := range names {
		state, err := h.state(t.Context(), name, passes)
		if err != nil {
			t.Fatal(err)
		}
		said := h.candidate(h.k, state[len(state)-h.k.Output():])
		i := slices.IndexFunc(list, func(c actors.Candidate) bool { return bytes.Equal(c.Output.Sha256, said.Output.Sha256) })
		if i < 0 {
			i = len(list)
			list = append(list, said)
		}
		list[i].Slots, list[i].Workers = append(list[i].Slots, uint32(slot)), append(list[i].Workers, []byte(name))
	}
	return list
}

func TestTrace(t *testing.T) {
	soaktest.SkipShort(t)
	const result = 1024 + 4 // offset of the result in the state, in words
	for _, c := range []struct {
		name     string
		lies     map[string]lie
		signed   []string
		wrong    []uint32
		groups   int
		passes   []int
		evidence []string
	}{
		{
			"a lie in the second pass",
			map[string]lie{"l": {after: 2, word: 77}},
			[]string{"a", "l"},
			[]uint32{1},
			1,
			[]int{2},
			[]string{"a1", "a2", "l1", "l2"},
		},
		{
			"a lie in the first pass",
			map[string]lie{"l": {after: 1, word: 77}},
			[]string{"l", "a"},
			[]uint32{0},
			1,
			[]int{1},
			[]string{"l1", "a1"},
		},
		{
			"a lie in the result alone",
			map[string]lie{"l": {after: passes, word: result + 9}},
			[]string{"a", "b", "l"},
			[]uint32{2},
			1,
			[]int{5},
			[]string{"a4", "l4"},
		},
		{
			"a lie in an atomic sum",
			map[string]lie{"l": {after: 3, word: 1024 + 1}},
			[]string{"a", "l"},
			[]uint32{1},
			64,
			[]int{3},
			[]string{"a2", "a3", "l2", "l3"},
		},
		{
			"a lie where the pass writes nothing",
			map[string]lie{"l": {after: 4, word: result + 1}, "m": {after: 4, word: 1024}},
			[]string{"a", "m"},
			[]uint32{1},
			0,
			[]int{4},
			[]string{"a3", "a4", "m3", "m4"},
		},
		{
			"two colluders and one independent lie",
			map[string]lie{"l": {after: 2, word: 77}, "m": {after: 2, word: 77}, "n": {after: 4, word: 1000}},
			[]string{"l", "m", "a", "n", "b"},
			[]uint32{0, 1, 3},
			3,
			[]int{2, 4},
			nil,
		},
		{
			// Worker t signed the correct result, like an honest worker, and reports a wrong state
			// to discredit that result.
			"a correct result with a false state",
			map[string]lie{"t": {after: 2, word: 5, claimOnly: true}, "l": {after: 2, word: 77}},
			[]string{"t", "a", "l"},
			[]uint32{0, 2},
			2,
			[]int{2},
			nil,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newFakeCourt(t, c.lies)
			got, err := Trace(t.Context(), h.k, h.signed(t, c.signed...), h)
			if err != nil || !slices.Equal(got.Slots, c.wrong) || got.Groups != c.groups || !slices.Equal(got.Passes, c.passes) {
				t.Errorf("got %+v, %v", got, err)
			}
			if c.evidence != nil && !slices.Equal(got.Evidence, c.evidence) {
				t.Errorf("evidence %v, want %v", got.Evidence, c.evidence)
			}
			for name, times := range h.asked {
				if times > passes-1 {
					t.Errorf("%s was asked %d times", name, times)
				}
			}
		})
	}
}

// TestTraceWithUnresponsiveWorkers checks that an unresponsive worker can force a full run but
// cannot cause another worker to be blamed.
func TestTraceWithUnresponsiveWorkers(t *testing.T) {
	h := newFakeCourt(t, map[string]lie{"l": {after: 2, word: 77, silent: true}, "m": {after: 2, word: 77}})
	for _, signed := range [][]string{{"a", "l"}, {"a", "b", "l", "m"}} {
		if got, err := Trace(t.Context(), h.k, h.signed(t, signed...), h); !errors.Is(err, ErrWhole) || got.Slots != nil {
			t.Errorf("%v: %+v, %v", signed, got, err)
		}
	}
	// An unresponsive worker does not harm the workers that returned the same result.
	h.lies["s"] = lie{silent: true}
	if got, err := Trace(t.Context(), h.k, h.signed(t, "s", "a", "m"), h); err != nil || !slices.Equal(got.Slots, []uint32{2}) {
		t.Errorf("%+v, %v", got, err)
	}
	trapped := h.signed(t, "a", "m")
	trapped[1].Status = eventv1.ResultStatus_RESULT_STATUS_TRAP
	clear(h.asked)
	if got, err := Trace(t.Context(), h.k, trapped, h); err != nil || !slices.Equal(got.Slots, []uint32{1}) || len(h.asked) > 0 {
		t.Errorf("impossible result: %+v, %v", got, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	list := h.signed(t, "a", "m")
	cancel()
	if got, err := Trace(ctx, h.k, list, h); err == nil || got.Slots != nil {
		t.Errorf("with a cancelled context: %+v", got)
	}
}

// TestTraceNeverBlamesHonestWorker runs Trace against random combinations of dishonest and
// unresponsive workers.
func TestTraceNeverBlamesHonestWorker(t *testing.T) {
	soaktest.SkipShort(t)
	found := 0
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 0))
		h := newFakeCourt(t, map[string]lie{})
		var names []string
		for i := range 2 + rng.IntN(5) {
			name := string(rune('a' + i))
			names = append(names, name)
			if rng.IntN(3) > 0 {
				h.lies[name] = lie{after: 1 + rng.IntN(passes), word: rng.IntN(h.k.State() / 4), claimOnly: rng.IntN(4) == 0, silent: rng.IntN(5) == 0}
			}
		}
		signed := h.signed(t, names...)
		got, err := Trace(t.Context(), h.k, signed, h)
		for _, slot := range got.Slots {
			found++
			if _, lies := h.lies[names[slot]]; !lies {
				t.Errorf("seed %d: %s is honest and was found wrong: %v", seed, names[slot], h.lies)
			}
		}
		if err != nil {
			continue
		}
		left := 0
		for _, c := range signed {
			if slices.ContainsFunc(c.Slots, func(n uint32) bool { return !slices.Contains(got.Slots, n) }) {
				left++
			}
		}
		if left > 1 {
			t.Errorf("seed %d: %d results are left", seed, left)
		}
	}
	if found < 20 {
		t.Errorf("only %d lies were found", found)
	}
}
