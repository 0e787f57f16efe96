package sandbox

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/native"
)

// networkModule returns the interpreter for a shared plan of planWords, which thus also fills the working memory.
func networkModule(t testing.TB) []byte {
	return networkModuleFor(t, make([]byte, interpreter.MaxInside+1))
}

func networkModuleFor(t testing.TB, plan []byte) []byte {
	return moduleOf(t, interpreter.Networks, plan)
}

var interpreterKinds = []interpreter.Kind{interpreter.Networks, interpreter.Decoders}

func moduleOf(t testing.TB, kind interpreter.Kind, plan []byte) []byte {
	program, memory, err := kind.Program(plan, 4*planWords)
	if err != nil {
		t.Fatal(err)
	}
	files := []link.File{{Name: interpreter.File, Shared: 4 * planWords}}
	program, err = link.Bind(program, link.Settings{Memory: memory + 5<<20, Files: files})
	if err != nil {
		t.Fatal(err)
	}
	form, err := link.Prepare(program, false)
	if err != nil {
		t.Fatal(err)
	}
	return form.Metered
}

func TestOnlyTheInterpreterIsAdapted(t *testing.T) {
	for _, kind := range interpreterKinds {
		_, parts := separate([32]byte{}, moduleOf(t, kind, make([]byte, interpreter.MaxInside+1)))
		code, _ := parts.Code()
		if !native.IsKnown(code) {
			t.Fatalf("the interpreter of kind %d has changed: set its hash in adapt.go to %s, and run FuzzNativeSteps", kind, native.CodeHash(code))
		}
		code[len(code)/2]++
		if native.IsKnown(code) {
			t.Error("other code was adapted")
		}
	}
}

// A comparison has an engine for each vector level. The first one runs the module unchanged.
type comparison struct {
	name    [32]byte
	engines []*engine
}

func newComparison(t testing.TB, kind interpreter.Kind) *comparison {
	if vectorLevel() == 0 {
		t.Skip("this CPU has no wide vectors")
	}
	module := moduleOf(t, kind, make([]byte, interpreter.MaxInside+1))
	c := &comparison{name: wasm.Name(module)}
	for level := range vectorLevel() + 1 {
		e, err := newEngine(childConfig{engine: testEngine, maxPages: 1024, vectorLevel: level})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(e.close)
		if err := e.load(c.name, module); err != nil {
			t.Fatal(err)
		}
		if level > 0 && !e.modules[c.name].adapted {
			t.Fatal("the interpreter is not the known code; see TestOnlyTheInterpreterIsAdapted")
		}
		c.engines = append(c.engines, e)
	}
	return c
}

// run requires the same status and fuel from all engines, and after a success the same bytes in the whole memory.
func (c *comparison) run(t *testing.T, plan []uint32, fuel uint64, damage func(memory)) (want Result) {
	t.Helper()
	shared, _ := binary.Append(nil, binary.LittleEndian, plan)
	request := runRequest{module: c.name, shared: shared, fuel: fuel}
	var wantMemory memory
	for level, e := range c.engines {
		j, err := e.jobFor(request)
		if err != nil {
			t.Fatal(err)
		}
		defer j.close()
		damage(j.memory())
		got, err := j.execute(request)
		if level == 0 {
			want = got
			wantMemory = j.memory()
		}
		diverged := level > 0 && j.steps.Fallbacks&native.Divergence != 0
		if err != nil || got.Status != want.Status || got.FuelUsed != want.FuelUsed || diverged {
			t.Fatalf("level %d: got %+v, %v, want %+v and no divergence, for %v", level, got, err, want, plan[12:14+plan[13]])
		}
		if got.Status != OK || bytes.Equal(j.memory(), wantMemory) {
			continue
		}
		for at, b := range j.memory() {
			if b != wantMemory[at] {
				t.Fatalf("level %d: the memory differs at %#x after %v", level, at, plan[12:14+plan[13]])
			}
		}
	}
	return want
}

// try runs a random step with three placements. A non-zero mode changes one argument, or the state around the plan.
func (c *comparison) try(t *testing.T, seed uint64, mode, argument uint8, value uint32) {
	random := rand.New(rand.NewPCG(seed, 1))
	code := stepCodes[seed%uint64(len(stepCodes))]
	plan := testPlan(code, seed, random, func(step int, arguments []int) {
		chosen := &arguments[int(argument)%len(arguments)]
		switch {
		case mode == 1, mode == 2 && step > 0:
			*chosen = int(value)
		case mode == 3 && step > 0: // Two ranges overlap.
			*chosen = arguments[value%4] + int(int16(value>>2))
		}
	})
	fillTensors(plan[planWorkAt:], random)
	if code == projectCode {
		limitHalves(plan[planWorkAt:], random)
	}
	// A plan can have left anything in the stack, in the constants and in the temporary memory.
	damage := func(m memory) {
		source := rand.NewChaCha8([32]byte{byte(value)})
		source.Read(m[60<<10 : 96<<10])
		temporary := m[4<<20-256<<10 : 4<<20]
		if mode != 4 {
			temporary = temporary[4160:] // The first part must be zero.
		}
		source.Read(temporary)
	}
	used := c.run(t, plan, 1e8, damage).FuelUsed
	if mode == 5 {
		c.run(t, plan, used-uint64(value)%used, damage)
	}
}

func TestNativeStepsEqualTheModule(t *testing.T) {
	soaktest.SkipShort(t)
	rounds := soaktest.Size(0, 20, 60)
	for _, kind := range interpreterKinds {
		c := newComparison(t, kind)
		runner := c.engines[1].modules[c.name].steps
		for i, code := range stepCodes {
			runner.Replaced = 0
			for round := range rounds {
				c.try(t, uint64(round*len(stepCodes)+i), 0, 0, 0)
			}
			hasStep := code == combineCode || code == softmaxCode || (code == projectCode) == (kind == interpreter.Decoders)
			if hasStep && runner.Replaced < rounds/4 || !hasStep && runner.Replaced > 0 {
				t.Errorf("%d steps of code %d were replaced in %d plans of kind %d", runner.Replaced, code, rounds, kind)
			}
		}
	}
}

func FuzzNativeSteps(f *testing.F) {
	soaktest.SkipShort(f)
	networks, decoders := newComparison(f, interpreter.Networks), newComparison(f, interpreter.Decoders)
	values := []uint32{0, 1, 12, planWorkAt - 1, planWords - 17, 1 << 16, 1 << 29, 1 << 30, 1 << 31, 1<<32 - 1, 0x7fc00001}
	random := rand.New(rand.NewPCG(1, 2))
	for seed := range soaktest.Size[uint64](0, 30, 100) {
		f.Add(seed, uint8(1+random.IntN(5)), uint8(random.Uint32()), values[random.IntN(len(values))])
	}
	f.Fuzz(func(t *testing.T, seed uint64, mode, argument uint8, value uint32) {
		networks.try(t, seed, mode%6, argument, value)
		decoders.try(t, seed, mode%6, argument, value)
	})
}
