package wgsl

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"math/bits"
	"math/rand/v2"
)

// machine interprets a kernel's syntax tree, as a reference for twins. It switches between the
// invocations of a workgroup at random, at every access to workgroup memory. It panics if it finds
// a data race.
type machine struct {
	rng    *rand.Rand
	memory map[*variable][]uint32   // buffers and workgroup arrays
	seen   map[element]accessRecord // accesses since the last barrier or, for buffers, since the start of the pass
}

type element struct {
	v  *variable
	at uint32
}

type accessRecord struct {
	first, second int // invocations that accessed the element; second is -1 if there was only one
	written       bool
}

// invocation is one execution of an entry point, or of a function that it calls.
type invocation struct {
	*machine
	number int
	words  map[*variable]uint32
	arrays map[*variable][]uint32
	yield  func(barrier bool) bool // lets other invocations run
}

func interpret(k *Kernel, input []byte, rng *rand.Rand) (result []byte) {
	for _, word := range compute(k, input, rng).memory[k.buffers[len(k.buffers)-1]] {
		result = binary.LittleEndian.AppendUint32(result, word)
	}
	return result
}

func compute(k *Kernel, input []byte, rng *rand.Rand) *machine {
	m := &machine{rng: rng, memory: map[*variable][]uint32{}}
	for _, v := range k.buffers {
		m.memory[v] = make([]uint32, v.length)
		if !v.writable {
			for i := range m.memory[v] {
				m.memory[v][i] = binary.LittleEndian.Uint32(input)
				input = input[4:]
			}
		}
	}
	for _, f := range k.passes {
		m.seen = map[element]accessRecord{}
		for i := range uint32(f.count()) {
			for _, v := range k.shared {
				m.memory[v] = make([]uint32, v.length)
			}
			m.group(f, [3]uint32{i % f.groups[0], i / f.groups[0] % f.groups[1], i / f.groups[0] / f.groups[1]})
		}
	}
	return m
}

func (m *machine) group(f *function, at [3]uint32) {
	var running []func() (barrier, on bool)
	for i := range f.invocations() {
		run := &invocation{machine: m, number: int(i), words: map[*variable]uint32{}, arrays: map[*variable][]uint32{}}
		inner := [3]uint32{i % f.size[0], i / f.size[0] % f.size[1], i / f.size[0] / f.size[1]}
		for axis := range 3 {
			run.words[f.group[axis]], run.words[f.inner[axis]] = at[axis], inner[axis]
			run.number += int(at[axis]) << (8 + 16*axis)
		}
		next, stop := iter.Pull(iter.Seq[bool](func(yield func(bool) bool) {
			run.yield = yield
			run.block(f.body)
		}))
		defer stop()
		running = append(running, next)
	}
	for len(running) > 0 {
		var waiting []func() (barrier, on bool)
		ended := 0
		for len(running) > 0 {
			i := m.rng.IntN(len(running))
			barrier, on := running[i]()
			if on && !barrier {
				continue
			}
			if on {
				waiting = append(waiting, running[i])
			} else {
				ended++
			}
			running[i] = running[len(running)-1]
			running = running[:len(running)-1]
		}
		if ended > 0 && len(waiting) > 0 {
			panic("some invocations wait at a barrier while others have finished")
		}
		running = waiting
		for e := range m.seen {
			if e.v.space == workgroup {
				delete(m.seen, e)
			}
		}
	}
}

func (m *machine) recordAccess(by int, v *variable, at uint32, write bool) {
	if !v.writable || v.atomic {
		return
	}
	e := element{v, at}
	t, ok := m.seen[e]
	if !ok {
		t = accessRecord{by, -1, false}
	}
	if t.first != by {
		t.second = by
	}
	if t.written = t.written || write; t.written && t.second >= 0 {
		panic(fmt.Sprintf("invocations %d and %d race on %s[%d]", t.first, t.second, v.name, at))
	}
	m.seen[e] = t
}

func (r *invocation) array(v *variable) []uint32 {
	switch v.space {
	case table:
		return v.words
	case storage, workgroup:
		return r.memory[v]
	}
	return r.arrays[v]
}

// index returns a pointer to an element. For workgroup memory it first lets other invocations run.
func (r *invocation) index(e *expression, write bool) *uint32 {
	at, array := r.value(e.args[0]), r.array(e.v)
	if int(at) >= len(array) {
		if !e.clamped {
			panic(fmt.Sprintf("%s[%d] is out of bounds but was proven to be in bounds", e.v.name, at))
		}
		at = uint32(len(array) - 1)
	}
	if e.v.space == workgroup {
		r.yield(false)
	}
	r.recordAccess(r.number, e.v, at, write)
	return &array[at]
}

// block runs statements and returns the jump that ended them ("break", "continue", "return" or "")
// and the returned value.
func (r *invocation) block(body []*statement) (jump string, value uint32) {
	for _, s := range body {
		if jump, value = r.statement(s); jump != "" {
			return jump, value
		}
	}
	return "", 0
}

func (r *invocation) statement(s *statement) (jump string, value uint32) {
	if s.value != nil && s.op != "for" {
		value = r.value(s.value)
	}
	switch s.op {
	case "barrier":
		r.yield(true)
	case "declare":
		r.words[s.v] = value
		if s.v.length > 0 {
			r.arrays[s.v] = make([]uint32, s.v.length)
		}
	case "set":
		if s.target.op == "variable" {
			r.words[s.target.v] = value
		} else {
			*r.index(s.target, true) = value
		}
	case "if":
		if value != 0 {
			return r.block(s.body)
		}
		return r.block(s.elseBody)
	case "for":
		for i := s.v.lo; i <= s.last; i += s.step {
			r.words[s.v] = uint32(i)
			if jump, value := r.block(s.body); jump == "return" {
				return jump, value
			} else if jump == "break" {
				break
			}
		}
	case "break", "continue", "return":
		return s.op, value
	default: // an atomic operation
		at := r.index(s.target, true)
		*at = operate(map[string]string{
			"atomicAdd": "+", "atomicSub": "-", "atomicMin": "min", "atomicMax": "max", "atomicAnd": "&", "atomicOr": "|", "atomicXor": "^",
		}[s.op], s.target.kind, *at, value)
	}
	return "", 0
}

func (r *invocation) value(e *expression) uint32 {
	switch e.op {
	case "literal":
		return uint32(e.value)
	case "variable":
		if e.v.space != identity {
			return r.words[e.v]
		}
		sum := e.v.form.base
		for v, factor := range e.v.form.terms {
			sum += factor * int64(r.words[v])
		}
		return uint32(sum)
	case "index", "load":
		return *r.index(e, false)
	}
	args := make([]uint32, len(e.args))
	for i, a := range e.args {
		args[i] = r.value(a)
	}
	if e.f != nil {
		call := &invocation{machine: r.machine, number: r.number, words: map[*variable]uint32{}, arrays: map[*variable][]uint32{}, yield: r.yield}
		for i, v := range e.f.parameters {
			call.words[v] = args[i]
		}
		_, result := call.block(e.f.body)
		return result
	}
	op := e.op
	if op == "call" {
		op = e.name
	}
	return operate(op, e.args[0].kind, args...)
}

// operate applies an operator or built-in function as WGSL specifies.
func operate(op string, kind kind, args ...uint32) uint32 {
	args = append(args, 0, 0)
	x, y, z := args[0], args[1], args[2]
	signed := kind == i32
	a, b := int64(x), int64(y)
	if signed {
		a, b = int64(int32(x)), int64(int32(y))
	}
	yes := func(b bool) uint32 { return uint32(boolToInt(b)) }
	switch op {
	case "1-":
		return -x
	case "1~":
		return ^x
	case "1!":
		return yes(x == 0)
	case "+":
		return x + y
	case "-":
		return x - y
	case "*":
		return x * y
	case "&", "&&":
		return x & y
	case "|", "||":
		return x | y
	case "^":
		return x ^ y
	case "<<":
		return x << (y & 31)
	case ">>":
		return uint32(a >> (y & 31))
	case "==":
		return yes(x == y)
	case "!=":
		return yes(x != y)
	case "<":
		return yes(a < b)
	case ">":
		return yes(a > b)
	case "<=":
		return yes(a <= b)
	case ">=":
		return yes(a >= b)
	case "/", "%":
		if b == 0 || signed && a == math.MinInt32 && b == -1 {
			return map[string]uint32{"/": x, "%": 0}[op]
		}
		if op == "/" {
			return uint32(a / b)
		}
		return uint32(a % b)
	case "i32", "u32":
		return x
	case "bool":
		return yes(x != 0)
	case "min":
		return uint32(min(a, b))
	case "max":
		return uint32(max(a, b))
	case "clamp":
		return operate("min", kind, operate("max", kind, x, y), z)
	case "abs":
		return uint32(max(a, -a))
	case "select":
		if z != 0 {
			return y
		}
		return x
	case "countOneBits":
		return uint32(bits.OnesCount32(x))
	case "countLeadingZeros":
		return uint32(bits.LeadingZeros32(x))
	case "countTrailingZeros":
		return uint32(bits.TrailingZeros32(x))
	case "firstLeadingBit":
		if a < 0 {
			x = ^x
		}
		return uint32(bits.Len32(x)) - 1
	case "extractBits":
		offset := min(y, 32)
		count := min(z, 32-offset)
		if count == 0 {
			return 0
		}
		x <<= 32 - offset - count
		if signed {
			return uint32(int32(x) >> (32 - count))
		}
		return x >> (32 - count)
	case "dot4I8Packed", "dot4U8Packed":
		sum := uint32(0)
		for i := 0; i < 32; i += 8 {
			if op == "dot4I8Packed" {
				sum += uint32(int32(int8(x>>i)) * int32(int8(y>>i)))
			} else {
				sum += x >> i & 255 * (y >> i & 255)
			}
		}
		return sum
	}
	panic("unknown operation " + op)
}
