package sandbox

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// These are the ways in which testdata/stack uses its stack.
const (
	fixedArray = iota
	hugeArray
	leafArray
	wideArray
	alignedArray
	callerArray
	twoArrays
	repeatedAlloca
	nestedArrays
	pointerDistance
	segmentedSieve
	floodFill
)

func stackProgram(t *testing.T, flags string) []byte {
	form, err := link.Prepare(cProgram(t, "stack/stack.c", strings.Fields(flags)...), false)
	if err != nil {
		t.Fatal(err)
	}
	return form.Metered
}

func TestStackOverflowNeverGivesAResult(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := open(t, Config{})
	const first = "-Wl,--stack-first,-z,stack-size=8388608"
	const switching = "-O2 -DSWITCHING"
	for _, flags := range []string{"-O0", "-O2 -s", "-Oz", first, switching} {
		module := stackProgram(t, flags)
		runLinked(t, s, module, []linkedRun{
			{input: fmt.Sprint(fixedArray, 100_000), output: "5 0"},
			{input: fmt.Sprint(pointerDistance, 65_535), output: "16 0"},
			{input: fmt.Sprint(segmentedSieve, 20_000), output: "142 0"},
		})
		for way := hugeArray; way <= nestedArrays; way++ {
			if way != hugeArray {
				runLinked(t, s, module, []linkedRun{{input: fmt.Sprint(way, 128_000), output: "5 0"}})
			}
			for _, size := range []uint32{9_600_000, 62_000_000, 4_280_000_000} {
				got, err := s.Run(t.Context(), Task{Module: wasm.Name(module), Input: fmt.Append(nil, way, size), FuelLimit: 1e9})
				// Below a stack that comes first, the access itself traps, and that may precede the check.
				named := strings.HasPrefix(got.Detail, "stack overflow") ||
					flags == first && (way == twoArrays || way == repeatedAlloca) && got.Detail == string(trapMemory)
				if err != nil || got.Status != Trap || !named {
					t.Errorf("%s, way %d, %d bytes: got %q, %q, %v", flags, way, size, got.Output, got.Detail, err)
				}
			}
		}
	}
	large := stackProgram(t, "-Wl,-z,stack-size=33554432")
	runLinked(t, s, large, []linkedRun{{input: fmt.Sprint(hugeArray, 20_000_000), output: "5 0"}})
}

// The fill nests 2,500 calls, which is more than the interpreter of a trial can.
func TestFloodFillPassesItsTrial(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	module := stackProgram(t, "")
	canary, err := open(t, Config{}).Trial(t.Context(), module, module, fmt.Append(nil, floodFill, 50), CanaryFuel)
	if err != nil || string(canary.Result.Output) != "2500 0" {
		t.Errorf("got %+v, %v", canary.Result, err)
	}
}
