package kernel

import (
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

// base is where the first buffer lies in the twin's memory.
const base = 64

// identities is how many locals of an entry point say where an invocation stands: group, inner and global ids, and the index.
const identities = 10

// runLocals is how many locals shardy_run has: the ids of a workgroup.
const runLocals = 3

// twin is the module that computes what the kernel does: its buffers lie in memory one after the other, and one invocation runs
// after the other.
type twin struct {
	module
	top  uint32 // end of what lies in memory
	size int    // of the code, in bytes
	run  code   // of shardy_run
}

func (k *Kernel) compile() *twin {
	t := &twin{top: base}
	for _, written := range []bool{false, true} { // the input, as it comes
		for _, v := range k.buffers {
			if v.writable == written {
				t.allocate(v)
			}
		}
	}
	for _, v := range k.tables {
		t.allocate(v)
		segment := append(wasm.AppendSigned([]byte{0, opConst}, int64(v.offset)), opEnd)
		var words []byte
		for _, word := range v.words {
			words = binary.LittleEndian.AppendUint32(words, word)
		}
		t.data = append(t.data, append(segment, sized(words)...))
	}
	for _, v := range k.shared {
		t.allocate(v)
	}
	t.layOutFrames(k.functions)
	for _, f := range k.functions {
		for _, v := range f.locals {
			if v.length > 0 && !v.inFrame {
				t.allocate(v) // nothing recurs, so that every array has a place of its own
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

// function compiles one of the text. An entry point becomes a function that computes a workgroup.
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
		results = []byte{typeWord}
		c.op(opUnreachable) // the last statement returns
	}
	f.cost = t.add(c, parameters, results, own, true)
	t.size += len(c.bytes)
	perInvocation := f.cost // of one invocation, or call
	if f.entry {
		perInvocation /= uint64(f.invocations())
	}
	switch {
	case perInvocation > MaxTurn:
		fail(f.at, "%s may take %d operations, and an invocation has %d: make loops smaller, and dispatch more", f.name, perInvocation, MaxTurn)
	case f.cost > MaxGroup:
		fail(f.at, "a workgroup of %s may take %d operations, and has %d: make it smaller", f.name, f.cost, MaxGroup)
	case len(c.bytes) > maxCode || t.size > maxTwin:
		fail(f.at, "%s is too large for a CPU", f.name)
	}
}

// The local variables of an entry point that say where an invocation stands.
const group, inner, global, index = 0, 3, 6, 9

// group computes a workgroup.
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

// all has all invocations of a workgroup do something, one after the other.
func (c *code) forEachInvocation(f *function, do func()) {
	setGlobalID := func(axis uint32) {
		c.get(group + axis)
		c.word(f.size[axis])
		c.op(opMultiply)
		c.get(inner + axis)
		c.op(opAdd)
		c.set(global + axis)
	}
	c.count(inner+2, f.size[2], func() {
		setGlobalID(2)
		c.count(inner+1, f.size[1], func() {
			setGlobalID(1)
			c.count(inner, f.size[0], func() {
				setGlobalID(0)
				c.open(opBlock)
				c.exitDepth = c.depth
				do()
				c.end()
				c.increment(index, 1)
				c.op(opDrop)
			})
		})
	})
}

// finish leaves on the stack where the result lies.
func (k *Kernel) finish(run *code) {
	result := k.buffers[len(k.buffers)-1]
	run.long(uint64(result.offset)<<32 | uint64(result.length*4))
}

// serve adds the functions of the job interface, version 1.
func (t *twin) addJobInterface(k *Kernel) {
	t.add(allocFunction(k.Input()), 1, []byte{typeWord}, 0, false)
	for _, f := range k.passes {
		f.dispatch(&t.run)
	}
	k.finish(&t.run)
	t.functions = append(t.functions, t.typeOf(2, []byte{typeLong}))
}

// allocates tells where an input of this length goes. One of another length is none of the kernel.
func allocFunction(input int) *code {
	alloc := &code{}
	alloc.get(0)
	alloc.word(uint32(input))
	alloc.op(opNotEqual)
	alloc.open(opIf)
	alloc.op(opUnreachable)
	alloc.end()
	alloc.word(base)
	return alloc
}

// dispatch computes all workgroups of a pass.
func (f *function) dispatch(run *code) {
	run.count(4, f.groups[2], func() {
		run.count(3, f.groups[1], func() {
			run.count(2, f.groups[0], func() {
				for axis := range uint32(3) {
					run.get(2 + axis)
				}
				run.number(opCall, f.number)
				run.cost += f.cost
			})
		})
	})
}

// Twin returns the module in two forms. Plain counts nothing, and passed the lint for modules, which says what it is. Metered is
// what workers get: it takes the whole cost at once, so that its fuel is the same for every input, also where a graphics card
// computes, and has the plan in Section.
func (k *Kernel) Twin() (plain, metered []byte, info wasm.Info) {
	metered = k.metered(k.code.run, k.plan.Cost)
	return k.plain, append(metered, section(0, append(sized([]byte(Section)), k.plan.encode()...))...), k.info
}

// metered is a module that takes its cost before it does anything else.
func (k *Kernel) metered(run code, cost uint64) []byte {
	charge := &code{}
	charge.number(opGlobalGet, 0)
	charge.long(cost)
	charge.op(opSubtract64)
	charge.number(opGlobalSet, 0)
	charge.number(opGlobalGet, 0)
	charge.long(0)
	charge.op(opLess64)
	charge.open(opIf)
	charge.op(opUnreachable)
	charge.end()
	t := *k.code
	t.run.bytes = append(charge.bytes, run.bytes...)
	return t.encode(append(t.plainExports(), export{wasm.FuelGlobal, 3, 0}), true)
}

func (t *twin) plainExports() []export {
	run := uint32(len(t.functions) - 1)
	return []export{{"memory", 2, 0}, {"shardy_alloc", 0, run - 1}, {"shardy_run", 0, run}}
}
