package wasm

import "github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"

// Options configures Rewrite.
type Options struct {
	// CanonicalNaN replaces a NaN with the canonical NaN wherever its bits could become observable:
	// in a store, a reinterpretation, a copysign or a vector. It is required for every
	// floating-point module whose author is not trusted. It has no effect on modules of class
	// Integer.
	CanonicalNaN bool
	// Blocks charges fuel for the basic blocks that are reached instead of for whole functions and
	// loop iterations. The Go compiler turns each function into one big loop, so without this
	// option a Go program would pay for the whole function at every jump.
	Blocks bool
	// First canonicalises vector NaNs as version 1 of the rewriter did, wherever one can arise.
	// Results and fuel are the same, but the module runs more slowly.
	First bool
	// FreeConversions charges nothing for a conversion between 32 and 64 bits that follows a charged instruction. A program
	// that package memory64 has lowered then uses about the fuel of a 32-bit build.
	FreeConversions bool
	Limits          Limits
}

// Rewrite lints a module and returns a copy with fuel metering. Fuel is charged on entry to every
// function and every loop iteration, at one unit for each instruction up to the next charge,
// counting both arms of an if. Bulk memory and table operations cost one more unit for every 64
// bytes or elements. Custom sections are dropped. The same input and options always give the same
// output. It is [Portable], unless it would then exceed the size limit.
//
// The module cannot access the fuel counter, because Lint has checked that it refers only to its
// own globals and locals.
func Rewrite(b []byte, options Options) ([]byte, error) {
	limits := options.Limits.withDefaults()
	out, err := wasmbin.CatchAs[Error](func() []byte {
		m := decode(b, limits)
		lint(m, limits)
		m.MaxGrowth = limits.RewrittenBytes
		meter(m, options)
		out := m.Encode()
		if limit := limits.RewrittenBytes; len(out) > limit {
			wasmbin.Fail(ErrTooLarge, "rewritten module size of %d bytes exceeds the limit of %d", len(out), limit)
		}
		return out
	})
	if err != nil {
		return nil, err
	}
	// A module that would become too large stays as it is, and the sandbox makes it portable.
	out, _ = MakePortable(out, limits.RewrittenBytes)
	return out, nil
}
