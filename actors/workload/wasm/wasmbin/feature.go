package wasmbin

import "fmt"

// This file recognises the extensions of WebAssembly that admission refuses, and explains how
// to build without each. The linker and the linter share it, so that programs and modules get the
// same advice.

// The explanations name an extension and the flags that turn it off.
const (
	FeatureExceptions  = "exception handling: build with -fno-exceptions and without -fwasm-exceptions or -wasm-enable-sjlj (clang), or with -C panic=abort (rustc)"
	FeatureTailCalls   = "tail calls: build with -mno-tail-call (clang) or -C target-feature=-tail-call (rustc)"
	FeatureThreads     = "build for wasm32-wasi or wasm32-wasip1, with -mno-atomics and without -pthread (clang), or with -C target-feature=-atomics (rustc)"
	FeatureRelaxedSIMD = "build with -mno-relaxed-simd (clang) or -C target-feature=-relaxed-simd (rustc); -msimd128 is supported"
	FeatureMemory64    = "64-bit memory (memory64): build with --target=wasm32-wasi (clang) or --target wasm32-wasip1 (rustc) instead of wasm64"
	FeatureMultiMemory = "multiple memories: build with -mno-multimemory (clang), or merge them with wasm-opt --multi-memory-lowering"
	FeatureGC          = "garbage collection or typed references (WasmGC): use a compiler that keeps objects in linear memory, such as clang, rustc or go, and run wasm-opt with --disable-gc"
	FeatureConstants   = "extended constant expressions: build with -mno-extended-const (clang) or -C target-feature=-extended-const (rustc)"
	FeatureWide        = "wide arithmetic: build with -mno-wide-arithmetic (clang) or -C target-feature=-wide-arithmetic (rustc)"
	FeatureHalf        = "half-precision floating point: build with -mno-fp16 (clang; -mno-half-precision in version 19)"
	FeatureComponent   = "the component model (WASI 0.2 or later): build the program for WASI preview 1, with --target=wasm32-wasi (clang) or --target wasm32-wasip1 (rustc)"
)

// FeatureOfOpcode explains a first opcode byte that is not part of WebAssembly 2.0.
func FeatureOfOpcode(op byte) string {
	switch op {
	case 0x06, 0x07, 0x08, 0x09, 0x0a, 0x18, 0x19, 0x1f:
		return FeatureExceptions
	case 0x12, 0x13, 0x15:
		return FeatureTailCalls
	case 0x14, 0xd3, 0xd4, 0xd5, 0xd6, 0xfb:
		return FeatureGC
	}
	return fmt.Sprintf("unknown opcode %#x", op)
}

// FeatureOfMisc explains an opcode after the prefix 0xfc that is not part of WebAssembly 2.0.
func FeatureOfMisc(op uint32) string {
	switch {
	case op >= 0x13 && op <= 0x16:
		return FeatureWide
	case op == 0x30, op == 0x31:
		return FeatureHalf
	}
	return fmt.Sprintf("unknown opcode 0xfc %#x", op)
}

// IsRelaxed reports whether an opcode after the prefix 0xfd belongs to relaxed SIMD.
func IsRelaxed(op uint32) bool { return op >= 0x100 && op < 0x120 }

// FeatureOfVector explains any other opcode after the prefix 0xfd that is not part of WebAssembly 2.0.
func FeatureOfVector(op uint32) string {
	if op >= 0x120 && op < 0x150 {
		return FeatureHalf
	}
	return fmt.Sprintf("unknown opcode 0xfd %#x", op)
}

// FeatureOfType explains a value type or type form that is not part of WebAssembly 2.0.
func FeatureOfType(t byte) string {
	switch {
	case t == 0x69, t == 0x74:
		return FeatureExceptions
	case t >= 0x4e && t <= 0x50, t == 0x5e, t == 0x5f, t == 0x63, t == 0x64, t >= 0x6a && t <= 0x6e, t >= 0x71 && t <= 0x73:
		return FeatureGC
	}
	return fmt.Sprintf("unknown type %#x", t)
}

// FeatureOfLimits explains the flags of a memory or table that are not part of WebAssembly 2.0.
func FeatureOfLimits(flags byte) string {
	if flags&^3 == 4 {
		return FeatureMemory64
	}
	return fmt.Sprintf("unknown flags %#x of a memory or table", flags)
}
