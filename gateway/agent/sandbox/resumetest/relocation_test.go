package resumetest

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

const (
	stackFirst  = "-Wl,--stack-first"
	smallMemory = 12 << 20
)

// growingJob has the arguments of growing.c.
func growingJob(t *testing.T, program []byte, memory uint64, args string) Job {
	j := NewJob(t, program, link.Settings{
		Memory: memory, ChunkEnv: true, Env: []string{"FIXED=1"},
		Files: []link.File{{Name: "shared", Shared: 70_001}, {Name: "small", Data: []byte("embedded")}},
	})
	j.Shared = bytes.Repeat([]byte{7}, 70_001)
	header := framing.Header{Env: []string{"OWN=2"}, Args: strings.Fields(args), Files: []framing.File{{Path: "given", Data: []byte("text")}}}
	j.Chunk = append(header.Append(nil), "input"...)
	return j
}

// A state is the output of a segment.
type state struct {
	body    []byte
	trailer framing.Trailer
}

// states runs a job in segments of one length, and returns its states and the run of its last segment.
func states(t *testing.T, j Job, length uint64, run Engine) (all []state, last sandbox.Result) {
	for s := (state{body: j.Chunk, trailer: Start(length)}); ; all = append(all, s) {
		last = j.Segment(t, s.trailer, s.body, run)
		s.body, s.trailer, _ = framing.CutTrailer(last.Output)
		if s.trailer.Kind != framing.State {
			return all, last
		}
	}
}

func TestRelocatableStatesAreThoseOfLargerMemory(t *testing.T) {
	soaktest.SkipShort(t)
	run := Fastest(t)
	for _, flag := range []string{"-O2", "-DIN_PLACE"} {
		program := compile(t, "growing.c", flag, stackFirst)
		for _, c := range []struct {
			name, args string
			status     sandbox.Status
			allSuit    bool // the last state is relocatable
		}{
			{name: "the heap exhausts the memory", args: "30 400 1 0", status: sandbox.Trap, allSuit: true},
			{name: "a file exhausts the memory", args: "30 1 450 0", status: sandbox.Trap},
			{name: "the program survives a failed allocation", args: "30 400 1 1", status: sandbox.OK},
		} {
			large := growingJob(t, program, 64<<20+1<<16, c.args)
			whole := run(large.Ordinary, slices.Concat(large.Shared, large.Chunk), Fuel)
			want, result := states(t, large, whole.FuelUsed/15, run)
			if output, _, _ := framing.CutTrailer(result.Output); whole.Status != sandbox.OK || !bytes.Equal(output, whole.Output) {
				t.Fatalf("%s, %s: got %s, want %s", flag, c.name, describe(result), describe(whole))
			}

			got, end := states(t, growingJob(t, program, smallMemory, c.args), whole.FuelUsed/15, run)
			suitable := 0
			for i, s := range got {
				if !framing.IsRelocatable(s.body) {
					continue
				}
				if i != suitable || s.trailer != want[i].trailer || !bytes.Equal(s.body, want[i].body) {
					t.Fatalf("%s, %s: state %d depends on the memory", flag, c.name, i)
				}
				suitable++
			}
			if end.Status != c.status || suitable == 0 || c.allSuit != (suitable == len(got)) {
				t.Errorf("%s, %s: %d of %d states are relocatable, and the end is %s", flag, c.name, suitable, len(got), describe(end))
			}
		}
	}
}

func TestStateMovesAboveTwoGibibytes(t *testing.T) {
	soaktest.SkipShort(t)
	run := Fastest(t)
	program := compile(t, "growing.c", stackFirst)
	small := growingJob(t, program, smallMemory, "10 100 10 0")
	whole := run(small.Ordinary, slices.Concat(small.Shared, small.Chunk), Fuel)
	want, _ := states(t, small, whole.FuelUsed/3, run)
	got := growingJob(t, program, link.MaxMemory, "10 100 10 0").Segment(t, want[0].trailer, want[0].body, run)
	if !bytes.Equal(got.Output, want[1].trailer.After(want[1].body)) {
		t.Errorf("the next state differs: %s", describe(got))
	}
}

func TestStateWithMovedStackNeedsItsMemory(t *testing.T) {
	soaktest.SkipShort(t)
	run := Fastest(t)
	program := compilePages(t)
	j := pagesJob(t, program, 16<<20, 1, "10 0")
	body, trailer, _ := framing.CutTrailer(j.Segment(t, Start(100_000), j.Chunk, run).Output)
	r := pagesJob(t, program, 17<<20, 1, "10 0").Segment(t, trailer, body, run)
	if trailer.Kind != framing.State || framing.IsRelocatable(body) || !strings.Contains(r.Detail, "not a valid state") {
		t.Errorf("relocatable: %t; with more memory: %s", framing.IsRelocatable(body), describe(r))
	}
}
