package resume

import (
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// Stacks describes a program that keeps frames on the stacks in its own memory; see wrapper/stacks.c. A stack is known by
// its lowest address.
//
// Unlike a stop for a segment, these stops are part of the program's behaviour. They depend only on its calls and on the
// fuel since its start, and take the same fuel whether or not the module has segments.
type Stacks struct {
	// These are functions.
	Yield    uint32 // It is empty. The program stops there, unless an open call cannot be saved.
	Call     uint32 // It calls the procedure whose position in the program's table it receives.
	Overflow uint32 // It fails because a stack is full.

	// These are globals.
	Pointer uint32 // the program's stack pointer
	Limit   uint32 // its lowest valid value, which is StackReserve above the saved frames
	Current uint32 // the stack in use
	Wanted  uint32 // the stack to continue with after a stop in Yield, and otherwise 0
	Entry   uint32 // the procedure that starts on a wanted stack without frames
	Timer   uint32 // the fuel since the start after which Handler interrupts the program, or 0
	Handler uint32 // a procedure

	// Preemptible has a bit for each function that Handler may interrupt. It is nil if the program has only one stack.
	Preemptible []byte
}

// StackReserve is the space on a stack that belongs neither to frames nor to variables. It must equal that of stacks.c.
const StackReserve = 256

const (
	// fromStack is the value of Program.Depth while a frame from a stack is being resumed. It must equal that of stacks.c.
	fromStack = math.MaxUint32
	// basePrice is the fuel for saving and resuming a small frame.
	basePrice = 200
	// maxSitesTimesLocals limits a function of a program with stacks, because wasmtime's compiler needs memory in proportion to
	// that product. Such a program has not asked for segments, and so must not fail to compile because of its sites.
	maxSitesTimesLocals = 16 << 20
)

func (r *rewriter) hasThreads() bool { return r.Stacks != nil && r.Stacks.Preemptible != nil }

// stopsAtChecks reports whether a fuel check can stop the program. Otherwise it stops only in Stacks.Yield, and the functions
// that do not lead there stay as they are. They are still analysed, so that the frames are those of the module with segments.
func (r *rewriter) stopsAtChecks() bool { return r.Segments || r.hasThreads() }

func (r *rewriter) isYield(f uint32) bool { return r.Stacks != nil && f == r.Stacks.Yield }

// ignoresTimer reports whether a function of a program with threads continues after the timer has expired.
func (r *rewriter) ignoresTimer(f uint32) bool {
	if !r.hasThreads() || r.isYield(f) {
		return false
	}
	bits := r.Stacks.Preemptible
	return int(f) >= min(len(r.Frames), 8*len(bits)) || bits[f/8]>>(f%8)&1 == 0
}

// price returns the fuel for resuming a function from a stack. The program can write any frame there. Fuel is charged ahead
// of the code that it pays for, so a forged frame could run each of the function's instructions once without a charge.
func (r *rewriter) price(f uint32) uint32 {
	c := r.Linked.Code(int(f))
	price := uint32(basePrice + c.Locals)
	for ; !c.Done(); c.Next() {
		price++
	}
	return price
}

// appendArrival appends the part of the check of a frame that concerns one from a stack. That frame is alone on the engine's
// stack, so its depth is its own cost, whatever the program has written.
func (r *rewriter) appendArrival(b asm, cost, price uint32) asm {
	b = b.GetGlobal(r.Depth).I32(fromStack).Op(op.I32Equal, op.If, op.Void)
	b = b.I32(0).Get(cost).GetGlobal(r.site).I32(entrySite).Op(op.I32Equal, op.Select).SetGlobal(r.Depth)
	return b.GetGlobal(r.fuel).Get(price).Op(op.I64ExtendU, op.I64Sub).SetGlobal(r.fuel).Op(op.End)
}

// stackImports returns the code for the imports of stacks.c.
func (r *rewriter) stackImports() map[string]asm {
	s := r.Stacks
	timerStop := asm{}.I64(0).GetGlobal(r.StartFuel).GetGlobal(s.Timer).Op(op.I64Sub).GetGlobal(s.Timer).Op(op.I64IsZero, op.Select)
	return map[string]asm{
		"call":          asm{}.Call(s.Call),
		"overflow":      asm{}.Call(s.Overflow),
		"stack_pointer": asm{}.GetGlobal(s.Pointer),
		"set_limit":     asm{}.SetGlobal(s.Limit),
		"stack":         asm{}.GetGlobal(s.Current),
		"set_stack":     asm{}.SetGlobal(s.Current),
		"wanted":        asm{}.GetGlobal(s.Wanted),
		"clear_wanted":  asm{}.I32(0).SetGlobal(s.Wanted),
		"entry":         asm{}.GetGlobal(s.Entry),
		"handler":       asm{}.GetGlobal(s.Handler),
		"timer_stop":    timerStop,
		"clear_timer":   asm{}.I64(0).SetGlobal(s.Timer),
		"ignored_timer": asm{}.GetGlobal(r.ignoredTimer).I32(0).SetGlobal(r.ignoredTimer),
		"set_depth":     asm{}.SetGlobal(r.Depth),
		"set_stop":      asm{}.SetGlobal(r.pauseStop).GetGlobal(r.pauseStop).SetGlobal(r.stop),
		"pause_stop":    asm{}.GetGlobal(r.pauseStop),
		"set_next_stop": asm{}.SetGlobal(r.stop),
	}
}

// addStackVariables adds the globals that only a program with stacks needs.
func (r *rewriter) addStackVariables() {
	r.pauseStop = r.AddVariable(wasmbin.I64)
	r.ignoredTimer = r.AddVariable(wasmbin.I32)
}
