package wgsl

import (
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// base is the address of the first buffer in the WebAssembly module's memory.
const base = 64

// identities is the number of locals of an entry point that identify an invocation: three each for
// the workgroup, local and global ids, and one for the local index.
const identities = 10

// runLocals is the number of locals of shardy_run, which hold the workgroup id.
const runLocals = 3

// twin is the WebAssembly module that computes the same result as the kernel. Its buffers are
// contiguous in memory, and it runs one invocation at a time.
type twin struct {
	module
	top  uint32 // end of the allocated memory
	size int    // bytes of code
	run  code   // body of shardy_run
}

func (k *Kernel) compile() *twin {
	t := &twin{top: base}
	for _, written := range []bool{false, true} { // read-only buffers first, so that the input fills them directly
		for _, v := range k.buffers {
			if v.writable == written {
				t.allocate(v)
			}
		}
	}
	for _, v := range k.tables {
		t.allocate(v)
		var words []byte
		for _, word := range v.words {
			words = binary.LittleEndian.AppendUint32(words, word)
		}
		t.data = append(t.data, wasmbin.Segment{Address: v.offset, Bytes: words})
	}
	for _, v := range k.shared {
		t.allocate(v)
	}
	t.layOutFrames(k.functions)
	for _, f := range k.functions {
		for _, v := range f.locals {
			if v.length > 0 && !v.inFrame {
				t.allocate(v) // there is no recursion, so every array can have a static address
			}
		}
		t.function(f)
	}
	t.addJobInterface(k)
	return t
}

func (t *twin) allocate(v *variable) {
	v.offset = t.top
	t.top += v.length * 4
}

// function compiles a function of the kernel. An entry point becomes a function that runs one
// workgroup.
func (t *twin) function(f *function) {
	c := &code{scratch: uint32(len(f.parameters) + len(f.locals))}
	parameters, own := len(f.parameters), len(f.locals)
	if f.entry {
		c.locals, parameters, own = identities, 3, own+identities-3
		c.scratch += identities
		if f.hasBarrier {
			c.frame = c.scratch
			c.scratch++
			own++
		}
		c.group(f)
	} else {
		c.block(f.body)
	}
	var results []byte
	if f.result != void {
		results = []byte{wasmbin.I32}
		c.op(op.Unreachable) // never reached, because the last statement returns
	}
	f.cost = t.add(c, parameters, results, own, true)
	t.size += len(c.bytes)
	perInvocation := f.cost // for a function that is not an entry point, the cost of one call
	if f.entry {
		perInvocation /= uint64(f.invocations())
	}
	switch {
	case perInvocation > MaxTurn:
		fail(f.at, "%s may take %d operations, but an invocation is limited to %d: use shorter loops and dispatch more workgroups", f.name, perInvocation, MaxTurn)
	case f.cost > MaxGroup:
		fail(f.at, "a workgroup of %s may take %d operations, but is limited to %d: use a smaller workgroup", f.name, f.cost, MaxGroup)
	case len(c.bytes) > maxCode || t.size > maxTwin:
		fail(f.at, "%s compiles to too much code to run on a CPU", f.name)
	}
}

// Indices of the locals of an entry point that identify an invocation.
const group, inner, global, index = 0, 3, 6, 9

// group emits the code that runs one workgroup.
func (c *code) group(f *function) {
	for _, v := range inSourceOrder(f.shared) {
		c.clear(v)
	}
	if f.hasBarrier {
		c.entry = f
		c.parts(f.body)
		return
	}
	c.forEachInvocation(f, func() { c.block(f.body) })
}

// forEachInvocation emits loops that run the code emitted by do for each invocation of a workgroup
// in turn.
func (c *code) forEachInvocation(f *function, do func()) {
	setGlobalID := func(axis uint32) {
		c.get(group + axis)
		c.word(f.size[axis])
		c.op(op.I32Mul)
		c.get(inner + axis)
		c.op(op.I32Add)
		c.set(global + axis)
	}
	c.count(inner+2, f.size[2], func() {
		setGlobalID(2)
		c.count(inner+1, f.size[1], func() {
			setGlobalID(1)
			c.count(inner, f.size[0], func() {
				setGlobalID(0)
				c.open(op.Block)
				c.exitDepth = c.depth
				do()
				c.end()
				c.increment(index, 1)
				c.op(op.Drop)
			})
		})
	})
}

// finish emits code that pushes the address and length of the result.
func (k *Kernel) finish(run *code) {
	result := k.buffers[len(k.buffers)-1]
	run.long(uint64(result.offset)<<32 | uint64(result.length*4))
}

// addJobInterface adds the functions of version 1 of the job interface.
func (t *twin) addJobInterface(k *Kernel) {
	t.add(allocFunction(k.Input()), 1, []byte{wasmbin.I32}, 0, false)
	for _, f := range k.passes {
		f.dispatch(&t.run)
	}
	k.finish(&t.run)
}

// allocFunction returns the body of shardy_alloc. It returns the address of the input, and traps
// unless the requested size is exactly input.
func allocFunction(input int) *code {
	alloc := &code{}
	alloc.get(0)
	alloc.word(uint32(input))
	alloc.op(op.I32NotEqual)
	alloc.open(op.If)
	alloc.op(op.Unreachable)
	alloc.end()
	alloc.word(base)
	return alloc
}

// dispatch emits loops that run all workgroups of a pass.
func (f *function) dispatch(run *code) {
	run.count(4, f.groups[2], func() {
		run.count(3, f.groups[1], func() {
			run.count(2, f.groups[0], func() {
				for axis := range uint32(3) {
					run.get(2 + axis)
				}
				run.number(op.Call, f.number)
				run.cost += f.cost
			})
		})
	})
}

// Twin returns the WebAssembly module that computes the same result as the kernel, in two forms.
// The plain form counts no fuel; it has passed wasm.Lint, which produced info. Workers get the
// metered form, which has the Plan in the custom section [Section]. It charges the whole cost up
// front, so that the fuel is the same for every input and also on a GPU.
func (k *Kernel) Twin() (plain, metered []byte, info wasm.Info) {
	metered = k.metered(k.code.run, k.plan.Cost)
	return k.plain, wasmbin.Asm(metered).Custom(Section, k.plan.encode()), k.info
}

// metered returns a module whose shardy_run charges cost and then executes run.
func (k *Kernel) metered(run code, cost uint64) []byte {
	charge := &code{}
	charge.number(op.GlobalGet, 0)
	charge.long(cost)
	charge.op(op.I64Sub)
	charge.number(op.GlobalSet, 0)
	charge.number(op.GlobalGet, 0)
	charge.long(0)
	charge.op(op.I64LessS)
	charge.open(op.If)
	charge.op(op.Unreachable)
	charge.end()
	t := *k.code
	t.run.bytes = append(charge.bytes, run.bytes...)
	return t.encode(true)
}
