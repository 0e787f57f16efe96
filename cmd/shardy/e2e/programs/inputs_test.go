package programs

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

func generator() *rand.Rand { return rand.New(rand.NewPCG(1, 2)) }

// mutate draws each base again with a probability.
func mutate(r *rand.Rand, sequence string, probability float64) string {
	bases := []byte(sequence)
	for i := range bases {
		if r.Float64() < probability {
			bases[i] = "ACGT"[r.IntN(4)]
		}
	}
	return string(bases)
}

func genome(length int) string { return mutate(generator(), strings.Repeat("A", length), 1) }

func fasta(sequences ...string) string {
	var text strings.Builder
	for i, sequence := range sequences {
		fmt.Fprintf(&text, ">s%d\n", i)
		for ; sequence != ""; sequence = sequence[min(len(sequence), 70):] {
			fmt.Fprintf(&text, "%.70s\n", sequence)
		}
	}
	return text.String()
}

// family returns sequences that descend from each other.
func family(count, length int) string {
	r := generator()
	sequences := []string{genome(length)}
	for len(sequences) < count {
		sequences = append(sequences, mutate(r, sequences[r.IntN(len(sequences))], 0.08))
	}
	return fasta(sequences...)
}

// reads returns pieces of a genome with errors and one deletion each.
func reads(genome string, count, length int) string {
	r := generator()
	var sequences []string
	for range count {
		read := mutate(r, genome[r.IntN(len(genome)-length):][:length], 0.05)
		sequences = append(sequences, read[:length/2]+read[length/2+3:])
	}
	return fasta(sequences...)
}

// formula returns a random instance of 3-SAT that is hard for its size.
func formula(variables int) string {
	r := generator()
	clauses := variables * 42 / 10
	literal := func() int { return (1 + r.IntN(variables)) * (1 - 2*r.IntN(2)) }
	return fmt.Sprintln("p cnf", variables, clauses) +
		lines(clauses, func(int) []any { return []any{literal(), literal(), literal(), 0} })
}

// graph returns a random graph in the format of DIMACS.
func graph(vertices, edges int) string {
	r := generator()
	return fmt.Sprintln("p edge", vertices, edges) + lines(edges, func(i int) []any {
		return []any{"e", 1 + i%vertices, 1 + (i+1+r.IntN(vertices-1))%vertices}
	})
}

// points returns random points in the unit cube, with their numbers if numbered is set.
func points(count int, numbered bool) string {
	r := generator()
	return lines(count, func(i int) []any {
		point := []any{i, r.Float32(), r.Float32(), r.Float32()}
		if numbered {
			return point
		}
		return point[1:]
	})
}

func lines(count int, fields func(int) []any) string {
	var text strings.Builder
	for i := range count {
		fmt.Fprintln(&text, fields(i)...)
	}
	return text.String()
}

// luaScript uses errors and coroutines, which Lua implements with longjmp.
const luaScript = `
local function fib(n) if n < 2 then return n end return fib(n-1) + fib(n-2) end
local words, caught, sum = {}, 0, 0.0
for i = 1, 60000 do words[i] = string.format("%x", i * 2654435761 % 1000003) end
table.sort(words)
for i = 1, 20000 do if not pcall(error, i) then caught = caught + 1 end end
for x in coroutine.wrap(function() for i = 1, 20000 do coroutine.yield(i) end end) do sum = sum + x end
for i = 1, 2000000 do sum = sum + math.sqrt(i) end
print(fib(31), words[30000], caught, sum)
`
