package native

import (
	"encoding/binary"
	"math"
	"slices"
	"unsafe"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"
)

// The layout of the interpreter's memory in bytes; see memory.h and temporary.h.
const (
	PlanAt    = 4 << 20
	zeroesAt  = PlanAt - 256<<10
	productAt = zeroesAt + 4*(1024+slack)
	tileAt    = productAt + 4*192*16 + 4*8*4
	bandAt    = tileAt + 4*(6*6*64+1024)
	bandEnd   = bandAt + 4<<15
	stepStack = 1024
)

// The layout of a plan in words.
const (
	headWords   = 8
	weightsWord = 1 // the header's field with the start of the weights
	workWord    = 2 // the same for the working memory
	totalWord   = 3
	slack       = 16 // words at the end that no range may include

	// tooLarge exceeds every number of words in a memory. Sizes saturate at it.
	tooLarge = 1 << 30
)

// Weights returns the addresses of the whole 64 KiB pages that a shared plan fills with weights. start is not less than
// end if there are none.
func Weights(plan []byte) (start, end uint64) {
	const page = 64 << 10
	if len(plan) < 4*headWords {
		return 0, 0
	}
	start = 4 * uint64(binary.LittleEndian.Uint32(plan[4*weightsWord:]))
	end = min(4*uint64(binary.LittleEndian.Uint32(plan[4*workWord:])), uint64(len(plan)))
	return PlanAt + (start+page-1)/page*page, PlanAt + end/page*page
}

// A shape is the words of a step, with zeros in place of its addresses.
type shape [35]uint32

// An operation is the arguments of one kind of step, in the layout of the interpreter's struct.
type operation interface {
	// declare states the step's ranges and work, and rejects arguments that compute cannot handle. It need not reject
	// a shape on which the module traps, because such a shape never gets a cost.
	declare(s *step)
	// compute writes the outputs. It reports false if they have a NaN, or if the module would take another path for
	// these values.
	compute(s *step) bool
}

// An interval excludes its end.
type interval struct{ start, end int }

func (a interval) overlaps(b interval) bool { return a.start < b.end && b.start < a.end }

// A step is the state of the step that is being computed.
type step struct {
	set *vector.Set

	// These fields are set by attach.
	memory []byte
	plan   []float32 // up to its slack
	workAt int
	stack  int

	// These fields are set by decode.
	words           []uint32 // in the plan
	shape           shape
	operation       operation  // points into shape
	inputs, outputs []interval // in words of the plan
	temporary       interval   // the bytes that the module would clear
	work            float64    // about the fuel that the module needs at least
	rejected        bool
	tensors
	stride, distance int // in words: between the strips of a projection, and between its matrices

	buffers [2][]float32
	taps    []vector.Tap
}

// tensors are the ranges that an operation has declared.
type tensors struct{ x, z, bias, scales, zero, y, scratch, kernels []float32 }

// view returns the same memory with another type of element.
func view[To, From any](v []From) []To {
	size := uintptr(len(v)) * unsafe.Sizeof(*new(From))
	return unsafe.Slice((*To)(unsafe.Pointer(unsafe.SliceData(v))), size/unsafe.Sizeof(*new(To)))
}

var blank [productAt - zeroesAt]byte

// attach checks the state on which all steps depend. An earlier step of a malformed plan may have damaged it.
func (s *step) attach(memory []byte, stack uint32) bool {
	if len(memory) < PlanAt+4*headWords || stack < stepStack || stack > zeroesAt {
		return false
	}
	head := view[uint32](memory[PlanAt:])
	workAt := size(head[workWord])
	total := size(head[totalWord])
	if workAt < headWords || workAt+slack > total || total > min(len(head), tooLarge-1) {
		return false
	}
	s.memory = memory
	s.plan = view[float32](head[:total-slack])
	s.workAt = workAt
	s.stack = int(stack)
	return string(memory[zeroesAt:productAt]) == string(blank[:])
}

// decode reads the step at an address in bytes, and reports whether it can be computed.
func (s *step) decode(address uint32) bool {
	constant := view[uint32](s.plan[:s.workAt])
	at := int((address - PlanAt) / 4)
	if address%4 != 0 || at < headWords || at+2 > len(constant) {
		return false
	}
	n := 2 + size(constant[at+1])
	if n > len(s.shape) || at+n > len(constant) {
		return false
	}
	s.words = constant[at : at+n]
	s.shape = shape{}
	copy(s.shape[:], s.words)
	s.operation = operationOf(&s.shape)
	if s.operation == nil {
		return false
	}
	s.inputs = s.inputs[:0]
	s.outputs = s.outputs[:0]
	s.temporary = interval{}
	s.rejected = false
	s.operation.declare(s)
	for i, out := range s.outputs {
		s.require(!slices.ContainsFunc(s.inputs, out.overlaps) && !slices.ContainsFunc(s.outputs[:i], out.overlaps))
	}
	s.require(!slices.ContainsFunc(s.inputs, interval{start: at, end: at + n}.overlaps)) // A step may change its words.
	return !s.rejected
}

// operationOf returns nil for a step without a native form. The codes are those of kernel.c.
func operationOf(words *shape) operation {
	switch words[0] {
	case 1:
		return arguments[convolve](words)
	case 2:
		return arguments[multiply](words)
	case 3:
		return arguments[copying](words)
	case 4:
		return arguments[combine](words)
	case 5:
		return arguments[softmax](words)
	case 6:
		return arguments[reduce](words)
	case 7:
		return arguments[pool](words)
	case 11:
		return arguments[integerConvolve](words)
	case 12:
		return arguments[winograd](words)
	case 13:
		return arguments[widen](words)
	case 14:
		return arguments[project](words)
	}
	return nil
}

func arguments[T any](words *shape) operation {
	o := &view[T](words[2:])[0]
	if uintptr(words[1]) != unsafe.Sizeof(*o)/4 {
		return nil
	}
	return any(o).(operation)
}

func (s *step) require(condition bool) { s.rejected = s.rejected || !condition }

// size returns the product of sizes, or tooLarge.
func size[T int | uint32](factors ...T) int {
	product := uint64(1)
	for _, f := range factors {
		product = min(product*min(uint64(f), tooLarge), tooLarge)
	}
	return int(product)
}

func divideUp(n, unit int) int { return (n + unit - 1) / unit }

func roundUp(n, unit int) int { return divideUp(n, unit) * unit }

// reads declares an input of n > 0 words, and removes its address from the shape.
func (s *step) reads(address *uint32, n int) []float32 { return s.take(&s.inputs, address, n) }

// writes is like reads for an output.
func (s *step) writes(address *uint32, n int) []float32 {
	s.require(size(*address) >= s.workAt)
	return s.take(&s.outputs, address, n)
}

func (s *step) take(list *[]interval, address *uint32, n int) []float32 {
	at := size(*address)
	*address = 0
	s.require(n > 0 && at+n <= len(s.plan))
	if s.rejected {
		return nil
	}
	*list = append(*list, interval{start: at, end: at + n})
	return s.plan[at : at+n : at+n]
}

// commit makes the changes that the module makes beside the outputs.
func (s *step) commit() {
	clear(s.memory[s.temporary.start:s.temporary.end])
	clear(s.memory[s.stack-stepStack : s.stack])
	if o, ok := s.operation.(*winograd); ok && o.ready == 0 {
		s.words[len(s.words)-1] = 1
	}
}

// buffer returns uninitialised memory outside the instance.
func (s *step) buffer(which, n int) []float32 {
	s.buffers[which] = slices.Grow(s.buffers[which][:0], n)
	return s.buffers[which][:n:n]
}

func (s *step) hasNaN(y []float32) bool { return math.IsNaN(float64(s.set.Largest(y))) }

func (s *step) isFinite(x []float32) bool { return s.set.Largest(x) <= math.MaxFloat32 }
