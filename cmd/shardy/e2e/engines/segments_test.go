package engines

import (
	"encoding/binary"
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/resumetest"
)

var stops = flag.Int("stops", 1000, "the number of states that are compared")

func (f fleet) engines(t *testing.T) (list []resumetest.Engine) {
	for _, e := range f {
		list = append(list, func(module, input []byte, fuel uint64) sandbox.Result {
			r, err := e.run(task{Module: module, Input: input, Fuel: fuel})
			if err != nil {
				t.Fatalf("%s: %v", e.name, err)
			}
			return r
		})
	}
	return list
}

func TestStatesAreEqual(t *testing.T) {
	engines := newFleet(t).engines(t)
	for seed, done := *firstSeed, 0; done < *stops; seed++ {
		t.Logf("after %d stops: -first %d", done, seed)
		c := resumetest.Generate(t, seed).Compare(t, 80, engines...)
		if c.Status != sandbox.OK || c.Stops == 0 {
			t.Fatal(c)
		}
		done += c.Stops
	}
}

func TestCsmithProgramsInSegments(t *testing.T) {
	engines := newFleet(t).engines(t)
	var done uint64
	for seed := *firstSeed; seed < *firstSeed+*programs; seed++ {
		t.Logf("after %d stops: -first %d", done, seed)
		job := resumetest.NewJob(t, csmithProgram(t, seed).Module, link.Settings{Memory: 6 << 20})
		if engines[0](job.Ordinary, nil, generatedFuel).Status == sandbox.OK {
			done += uint64(job.Compare(t, 10, engines...).Stops)
		}
	}
	if done < *programs {
		t.Errorf("only %d stops", done)
	}
}

// The program's runtime collects garbage, and unwinds its own frames whenever they are too deep.
func TestDeepGoProgramInSegments(t *testing.T) {
	needTools(t)
	path := filepath.Join(t.TempDir(), "deep.wasm")
	tool(t, "../../../../gateway/agent/sandbox", nil,
		"env", "GOOS=wasip1", "GOARCH=wasm", "go", "build", "-o", path, "./testdata/deep")
	program, err := os.ReadFile(path)
	check(t, err)
	job := resumetest.NewJob(t, program, link.Settings{})
	engines := append([]resumetest.Engine{resumetest.Fastest(t)}, fleet{inV8(t, "V8")}.engines(t)...)
	for _, chunk := range []string{"5000 0", "5000 77"} {
		job.Chunk = []byte(chunk)
		if c := job.Compare(t, 20, engines...); c.Stops < 10 {
			t.Error(c)
		}
	}
}

// The globals and the frames are at the end of a state. Small numbers are valid functions and sites, and large ones
// make NaNs.
func TestDamagedStatesHaveEqualOutcomes(t *testing.T) {
	engines := newFleet(t).engines(t)
	statuses := map[sandbox.Status]int{}
	for seed := *firstSeed; seed < *firstSeed+4; seed++ {
		t.Logf("-first %d", seed)
		random := rand.New(rand.NewPCG(seed, 0))
		job := resumetest.Generate(t, seed)
		state, in, _ := framing.CutTrailer(job.Segment(t, resumetest.Start(20_000), job.Chunk, engines...).Output)
		for range 40 {
			damaged := slices.Clone(state)
			for range 6 {
				word := []uint32{random.Uint32N(9), random.Uint32() | 0x7ff00000}[random.IntN(2)]
				binary.LittleEndian.PutUint32(damaged[len(state)-4-4*random.IntN(len(state)%4096/4):], word)
			}
			statuses[job.Segment(t, in, damaged, engines...).Status]++
		}
	}
	t.Log(statuses)
	if statuses[sandbox.OK] == 0 || statuses[sandbox.Trap] == 0 {
		t.Error("the damage has always had the same effect")
	}
}

// Whatever a state says about the depth, an endless recursion must end in a trap and not in the engine's own overflow.
func TestForgedDepthCannotOverflowStack(t *testing.T) {
	const memory = 5 << 20
	engines := newFleet(t).engines(t)
	job := resumetest.NewJob(t, assemble(t, endlessRecursion("f64", 20, "local")), link.Settings{Memory: memory})
	fuel := engines[0](job.Ordinary, nil, generatedFuel).FuelUsed
	state, in, _ := framing.CutTrailer(job.Segment(t, resumetest.Start(fuel*9/10), nil, engines...).Output)
	in.MinLength = framing.Endless
	footer := func(fromEnd int) uint32 { return binary.LittleEndian.Uint32(state[len(state)-fromEnd:]) }
	bitmapBytes := footer(24) + footer(20) + 1    // The top part covers only the last 32 KiB.
	depth := state[4096*footer(8)+bitmapBytes+8:] // after the pages, the bitmap and the fuel
	honest := job.Segment(t, in, state, engines...)
	for _, forged := range []uint32{0, 1000, 1 << 31, 1<<32 - 1000} {
		binary.LittleEndian.PutUint32(depth, forged)
		if r := job.Segment(t, in, state, engines...); r.Status != sandbox.Trap || r.FuelUsed == honest.FuelUsed {
			t.Errorf("with the depth %d: %s after %d units", forged, r.Status, r.FuelUsed)
		}
	}
}
