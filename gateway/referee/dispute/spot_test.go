package dispute

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
)

func seedOf(n int) []byte { return binary.BigEndian.AppendUint64(make([]byte, 24), uint64(n)) }

func TestSpot(t *testing.T) {
	const turns = 10
	k, d, right := stepped(t, turns), newFakeBench(t), expectedOutput(7, turns)
	honest := d.candidate(k, right, 0, 1)
	groups, same, err := Spot(t.Context(), k, honest, seedOf(1), d)
	if err != nil || !same || groups < maxSpots-2 || groups > maxSpots || d.runs != 1 {
		t.Errorf("correct result: %d workgroups in %d runs, match %v, error %v", groups, d.runs, same, err)
	}

	// A lie in a quarter of the workgroups is found by 99 of 100 seeds.
	lie := bytes.Clone(right)
	for word := 0; word < 65536; word += 256 {
		lie[4*word] ^= 1
	}
	found := 0
	for n := range 40 {
		if _, same, err := Spot(t.Context(), k, d.candidate(k, lie, 0, 1), seedOf(n), d); err != nil {
			t.Fatal(err)
		} else if !same {
			found++
		}
	}
	if found < 37 {
		t.Errorf("%d of 40 seeds find a lie in a quarter of the workgroups", found)
	}

	// An impossible result is rejected without running anything.
	d.runs = 0
	thrifty := honest
	thrifty.Fuel--
	if groups, same, err := Spot(t.Context(), k, thrifty, seedOf(1), d); groups != 0 || same || err != nil || d.runs != 0 {
		t.Errorf("wrong fuel: %d workgroups, %v, %v", groups, same, err)
	}
	d.broken = errors.New("no sandbox")
	if _, same, err := Spot(t.Context(), k, honest, seedOf(1), d); same || !errors.Is(err, d.broken) {
		t.Errorf("without a sandbox: %v, %v", same, err)
	}
}

// TestSpotChecksUnwrittenWords checks that a word that no workgroup writes must be zero.
func TestSpotChecksUnwrittenWords(t *testing.T) {
	k, err := wgsl.Parse([]byte(`//! dispatch main 1 1 1
@group(0) @binding(0) var<storage, read> a: array<u32, 1>;
@group(0) @binding(1) var<storage, read_write> b: array<u32, 65536>;
@compute @workgroup_size(1)
fn main(@builtin(global_invocation_id) id: vec3<u32>) { b[id.x] = a[0]; }`))
	if err != nil {
		t.Fatal(err)
	}
	d, right := newFakeBench(t), make([]byte, 4*65536)
	right[0] = 7
	if groups, same, err := Spot(t.Context(), k, d.candidate(k, right, 0), seedOf(1), d); groups != 0 || !same || err != nil || d.runs != 0 {
		t.Errorf("%d workgroups in %d runs, %v, %v", groups, d.runs, same, err)
	}
	if _, same, err := Spot(t.Context(), k, d.candidate(k, bytes.Repeat([]byte{7, 0, 0, 0}, 65536), 0), seedOf(1), d); same || err != nil {
		t.Errorf("a lie in an unwritten word: %v, %v", same, err)
	}
}

// TestSpotsStayCheap checks that the fuel of a spot check is bounded, except for its first word.
func TestSpotsStayCheap(t *testing.T) {
	for turns, want := range map[int]int{10: maxSpots, 100_000: 2} {
		k := stepped(t, turns)
		words, writers, err := spots(k, seedOf(3))
		if err != nil || len(words) != want {
			t.Errorf("%d iterations: %d words, %v; want %d", turns, len(words), err, want)
		}
		if _, fuel := k.Part(writers); len(words) > 1 && fuel > spotFuel+2 {
			t.Errorf("%d iterations: the check needs %d fuel", turns, fuel)
		}
	}
	again, _, _ := spots(stepped(t, 10), seedOf(3))
	if other, _, _ := spots(stepped(t, 10), seedOf(4)); again[0] == other[0] && again[1] == other[1] {
		t.Error("different seeds selected the same words")
	}
}
