package engines

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// The memory of a generated module holds the input, and then one record for each round of its loop. A record has a
// field for most assignments, so that a later one cannot hide a wrong value. The whole of it is the output.
const (
	inputBytes  = 1024
	recordBytes = 8192
	fieldBytes  = 16
	rounds      = 4
)

// A generator writes a job module that keeps more values alive than a CPU has registers. Compilers of C seldom do
// that, and Csmith's programs have neither floating point nor vectors.
type generator struct {
	*rand.Rand
	types  []string // the types that the module computes with; see operation
	locals int      // the number of locals of each type
	fields int      // the number of fields so far
	params []string // the parameter types of the function $callee

	// A flat module applies single operations to locals, in a loop without inner branches. wazero then reloads many
	// operands into the registers that they had at the start of the loop, whatever those hold.
	flat bool
}

// generate returns the text of a module, and its input. Seeds that are multiples of four give integer modules.
func generate(seed uint64) (text string, input []byte) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	g.types = strings.Split([]string{"IL", "ILFD", "IV", "ILFDV"}[seed%4], "")
	g.locals = pick(g, 3, 8, 14, 20, 34)
	if seed%8 >= 4 {
		g.flat = true
		g.locals = pick(g, 8, 14, 20, 34)
	}
	for range 1 + g.IntN(24) {
		g.params = append(g.params, pick(g, g.types...))
	}
	return g.module(), g.input()
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// bits returns a number that is often a special case for some type.
func (g *generator) bits() uint64 {
	float := pick(g, g.NormFloat64()*1000, float64(g.IntN(9)-4)/2, math.Ldexp(1, g.IntN(66)), math.Inf(-1))
	single := uint64(math.Float32bits(float32(float)))
	power := uint64(1) << g.IntN(64)
	return pick(g, g.Uint64(), g.Uint64(), g.Uint64N(300), -g.Uint64N(300), power, power-1, -power,
		math.Float64bits(float), single<<32|single)
}

func (g *generator) input() (b []byte) {
	for len(b) < inputBytes {
		b = binary.LittleEndian.AppendUint64(b, g.bits())
	}
	return b
}

func (g *generator) module() string {
	var globals, locals, first, body, last strings.Builder
	for range 40 {
		if g.flat {
			body.WriteString(g.flatStatements())
		} else {
			body.WriteString(g.statement(2))
		}
	}
	for _, t := range g.types {
		fmt.Fprintf(&globals, "(global $%s (mut %s) %s)\n", t, typeNames[t], g.constant(t))
		for i := range g.locals + 1 {
			local := fmt.Sprint("$", t, i)
			fmt.Fprintf(&locals, "(local %s %s)", local, typeNames[t])
			fmt.Fprintf(&first, "(local.set %s (%s.load offset=%d (local.get $input)))\n", local, typeNames[t], 8*g.IntN(120))
			last.WriteString(g.record(t, local))
		}
	}
	return fmt.Sprintf(`(module (memory (export "memory") 1 1)
%s%s
(func $nothing)
(func (export "shardy_alloc") (param i32) (result i32) (i32.const 0))
(func (export "shardy_run") (param $input i32) (param $record i32) (result i64) %s
%s(block $done (loop $round (br_if $done (i32.gt_u (local.get $record) (i32.const %d)))
%s(local.set $record (i32.add (local.get $record) (i32.const %d))) (br $round)))
%s(i64.const %d)))
`, &globals, g.callee(), &locals, &first, rounds*recordBytes, &body, recordBytes, &last,
		inputBytes+(rounds+1)*recordBytes)
}

// callee returns a function that returns its arguments in reverse order.
func (g *generator) callee() string {
	var params, results, body string
	for i, t := range g.params {
		params += " " + typeNames[t]
		results = " " + typeNames[t] + results
		body = fmt.Sprintf("(local.get %d)", i) + body
	}
	return fmt.Sprintf("(func $callee (param%s) (result%s) %s)", params, results, body)
}

func (g *generator) local(t string) string { return fmt.Sprint("$", t, g.IntN(g.locals)) }

func (g *generator) record(t, local string) string {
	offset := g.fields * fieldBytes
	g.fields++
	return fmt.Sprintf("(%s.store offset=%d (local.get $record) (local.get %s))\n", typeNames[t], offset, local)
}

// flatStatements mostly assigns to a local that nothing else reads, so that the others stay alive throughout the loop.
func (g *generator) flatStatements() (text string) {
	for range 4 {
		t := pick(g, g.types...)
		local := fmt.Sprint("$", t, g.locals)
		value := g.operation(t, 0)
		switch g.IntN(16) {
		case 0:
			value = "(select " + g.expression(t, 0) + g.expression(t, 0) + g.expression("I", 1) + ")"
		case 1:
			local = g.local(t)
		case 2, 3, 4:
			text += "(call $nothing)\n"
		}
		text += fmt.Sprintf("(local.set %s %s)\n", local, value) + g.record(t, local)
	}
	return text
}

func (g *generator) statement(depth int) string {
	t := pick(g, g.types...)
	switch n := g.IntN(60); {
	case n < 3 && depth > 0:
		return fmt.Sprintf("(if %s (then\n%s) (else\n%s))\n", g.expression("I", 2), g.statement(depth-1), g.statement(0))
	case n < 5 && depth > 0:
		return fmt.Sprintf("(block (block (block (br_table 0 1 2 (i32.and %s (i32.const 3))))\n%s)\n%s)\n",
			g.expression("I", 2), g.statement(depth-1), g.statement(depth-1))
	case n < 9:
		return g.operation("", 2) + "\n"
	case n < 11:
		return fmt.Sprintf("(global.set $%s %s)\n", t, g.expression(t, 2))
	case n < 12:
		var arguments, results string
		for _, t := range g.params {
			arguments += g.expression(t, 0)
			results += "(local.set " + g.local(t) + ")"
		}
		return "(call $callee " + arguments + ")" + results + "\n"
	case n < 20:
		return fmt.Sprintf("(local.set %s %s)\n", g.local(t), g.expression(t, g.IntN(3)))
	}
	local := g.local(t)
	return fmt.Sprintf("(local.set %s %s)\n", local, g.operation(t, g.IntN(3))) + g.record(t, local)
}

func (g *generator) expression(t string, depth int) string {
	switch n := g.IntN(20); {
	case n < 2 && depth > 0:
		return "(select " + g.expression(t, depth-1) + g.expression(t, depth-1) + g.expression("I", depth) + ")"
	case n < 14 && depth > 0:
		return g.operation(t, depth-1)
	case n == 14 || n == 15:
		return g.constant(t)
	case n == 16 || !slices.Contains(g.types, t):
		return "(" + typeNames[t] + ".load " + g.operand("@", 0) + ")"
	case n == 18 && t == "I": // A 64-bit register that holds one of these may have bits set in its upper half.
		address := g.operand("@", 0)
		return pick(g, "(i32.load8_s "+address+")", "(i32.wrap_i64 (i64.load "+address+"))")
	case n == 17:
		return "(global.get $" + t + ")"
	}
	return "(local.get " + g.local(t) + ")"
}

func (g *generator) operation(t string, depth int) string {
	words := slices.Clone(pick(g, operations[t]...))
	integersOnly := slices.Equal(g.types, []string{"I", "L"})
	if integersOnly && strings.ContainsAny(strings.Join(words, ""), "FDV") {
		return g.operation(t, depth)
	}
	for i, word := range words {
		words[i] = g.operand(word, depth)
	}
	return "(" + strings.Join(words, " ") + ")"
}

// operand expands one word of an operation.
func (g *generator) operand(word string, depth int) string {
	switch {
	case typeNames[word] != "":
		return g.expression(word, depth)
	case word == "@" && g.IntN(2) == 0:
		return fmt.Sprintf("offset=%d (local.get $input)", 4*g.IntN(250))
	case word == "@":
		return fmt.Sprintf("offset=%d (i32.and %s (i32.const 511))", g.IntN(490), g.expression("I", depth))
	case word[0] == '#':
		n, _ := strconv.Atoi(word[1:])
		return strconv.Itoa(g.IntN(n))
	}
	return word
}

func (g *generator) constant(t string) string {
	switch t {
	case "I":
		return fmt.Sprintf("(i32.const %d)", int32(g.bits()))
	case "L":
		return fmt.Sprintf("(i64.const %d)", int64(g.bits()))
	case "V":
		return fmt.Sprintf("(v128.const i64x2 %d %d)", g.bits(), g.bits())
	}
	return fmt.Sprintf("(%s.const %s)", typeNames[t], pick(g, "0", "-0", "1", "-2.5", "1e-40", "3e9", "inf", "-nan"))
}
