package sandbox

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
)

// remainderModule returns the remainder of the two 64-bit words of its input, or of the first and a constant.
func remainderModule(op byte, divisor *int64) assembler {
	var load, store, constOp byte = 0x28, 0x36, i32Const
	if op > 0x80 {
		load, store, constOp = 0x29, 0x37, i64Const
	}
	second := []byte{0x20, 0, load, 0, 8}
	if divisor != nil {
		second = constant(nil, constOp, *divisor)
	}
	first := []byte{i32Const, 0, 0x20, 0, load, 0, 0}
	return assembler{run: slices.Concat(first, second, []byte{op, store, 0, 0}, output(0, 8))}
}

func TestReplacedRemaindersKeepResultsTrapsAndFuel(t *testing.T) {
	values := []int64{0, 1, -1, 2, 97, -97, math.MinInt32, math.MaxInt32, 1<<32 - 1, math.MinInt64, math.MaxInt64}
	s := open(t, Config{})
	for op, remainder := range map[byte]func(x, y int64) uint64{
		0x6f: func(x, y int64) uint64 { return uint64(uint32(int32(x) % int32(y))) },
		0x70: func(x, y int64) uint64 { return uint64(uint32(x) % uint32(y)) },
		0x81: func(x, y int64) uint64 { return uint64(x % y) },
		0x82: func(x, y int64) uint64 { return uint64(x) % uint64(y) },
	} {
		for _, y := range values {
			if op < 0x80 {
				y = int64(int32(y))
			}
			for fuel, a := range map[uint64]assembler{13: remainderModule(op, nil), 12: remainderModule(op, &y)} {
				code := metered(t, a)
				if wasm.Portable(a.build()) || !wasm.Portable(code) {
					t.Fatalf("opcode %#x: only the rewritten module should be portable", op)
				}
				name := load(t, s, code)
				for _, x := range values {
					want := Result{Status: Trap, Detail: string(trapDivision)}
					if y != 0 {
						want = Result{Status: OK, Output: binary.LittleEndian.AppendUint64(nil, remainder(x, y))}
					}
					input, _ := binary.Append(nil, binary.LittleEndian, []int64{x, y})
					got, err := s.Run(t.Context(), Task{Module: name, Input: input, FuelLimit: 100})
					if err != nil || got.Status != want.Status || got.Detail != want.Detail ||
						!bytes.Equal(got.Output, want.Output) || got.FuelUsed != fuel {
						t.Fatalf("opcode %#x of %d and %d: got %+v, %v, want %+v after %d units", op, x, y, got, err, want, fuel)
					}
				}
			}
		}
	}
}

func TestNetworkInterpreterIsPortable(t *testing.T) {
	if !wasm.Portable(networkModule(t)) {
		t.Error("the ARM64 workers of earlier releases would get no models")
	}
}

// The lint leaves types to the engine, so every engine must refuse what only a later proposal allows.
func TestEnginesAcceptOnlyWebAssembly2(t *testing.T) {
	s := open(t, Config{})
	for proposal, code := range map[string][]byte{
		"function references": {0xd0, 0x70, 0xd4, 0x1a},
		"garbage collection":  {i32Const, 0, 0xfb, 0x1c, 0x1a},
		"exceptions":          {0x1f, 0x40, 0, 0x0b},
		"wide arithmetic":     {i64Const, 0, i64Const, 0, 0xfc, 22, 0x1a, 0x1a},
		"tail calls":          {0x20, 0, 0x20, 1, 0x12, 1},
	} {
		module := assembler{run: append(code, output(0, 0)...)}.build()
		t.Run(proposal, func(t *testing.T) { wantError(t, s.Load(t.Context(), wasm.Name(module), module), ErrCompile) })
	}
}
