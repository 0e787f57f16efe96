package sandbox

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"runtime"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// weightReader returns a plan whose result is three of its weights: before, in and after the pages that can be kept.
func weightReader(weight byte) []byte {
	const first, stride, workAt = 1000, 49_000, 100_000
	plan := make([]uint32, planWords)
	copy(plan, []uint32{
		0x324e4853, 256, workAt, planWords, 1, 0, 0, planWords - 16,
		12, 0, 1, 1, workAt, 3, // a variant and its output
		3, 20, first, workAt, 1, 1, 1, 1, 1, 3, 0, 0, 0, 0, 0, stride, 0, 0, 0, 0, 0, 1, // a copy
	})
	for i := range 3 {
		plan[first+i*stride] = uint32(weight)
	}
	encoded, _ := binary.Append(nil, binary.LittleEndian, plan)
	return encoded
}

func checkWeight(t *testing.T, s *Sandbox, module [32]byte, shared, want byte) {
	t.Helper()
	plan := weightReader(shared)
	data := &Shared{Name: sha256.Sum256(plan), Size: uint64(len(plan))}
	data.Load = func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) { yield(plan, nil) }
	}
	r, err := s.Run(t.Context(), Task{Module: module, Shared: data, FuelLimit: 1e8})
	if err != nil || !slices.Equal(r.Output, slices.Repeat([]byte{want, 0, 0, 0}, 3)) {
		t.Fatalf("got %+v and %v, want the weight %d", r, err, want)
	}
}

func TestKeptWeightsFollowTheSharedData(t *testing.T) {
	s := open(t, Config{})
	name := load(t, s, networkModule(t))
	first := s.child
	for _, weight := range []byte{1, 1, 1, 2, 2, 1} {
		checkWeight(t, s, name, weight, weight)
	}
	if r, err := s.Run(t.Context(), Task{Module: name, FuelLimit: 1e8}); err != nil || r.Status != Trap {
		t.Errorf("without shared data: %+v, %v", r, err)
	}
	if s.child != first {
		t.Error("the child was replaced")
	}
}

// This module copies a plan of its own over the shared one.
func TestTaskThatWritesToKeptWeightsIsRepeated(t *testing.T) {
	soaktest.SkipShort(t)
	s := open(t, Config{})
	name := load(t, s, networkModuleFor(t, weightReader(7)))
	first := s.child
	for range 3 {
		checkWeight(t, s, name, 1, 7)
	}
	if runtime.GOOS == "linux" && vectorLevel() > 0 && s.child == first {
		t.Error("the weights were not protected")
	}
}

func TestTrialKeepsNoLargeSharedData(t *testing.T) {
	soaktest.SkipShort(t)
	s := open(t, Config{})
	large := echo
	large.pages = 2048
	module := metered(t, large)
	data := &Shared{Size: maxSmallTrialData + 1, Load: func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) { yield(make([]byte, maxSmallTrialData+1), nil) }
	}}
	if _, err := s.TrialWithShared(t.Context(), module, module, data, nil, CanaryFuel); err != nil || s.SharedBytes() > 0 {
		t.Errorf("the sandbox keeps %d bytes after the error %v", s.SharedBytes(), err)
	}
}
