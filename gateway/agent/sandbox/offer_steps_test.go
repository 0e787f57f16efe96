package sandbox

import (
	"math"
	"math/rand/v2"
	"slices"
)

// The test plan has one variant without ports. Its working memory is divided into regions, each for one operand.
const (
	planWorkAt  = 256
	regionWords = 24 << 10
	planRegions = 7
	planWords   = planWorkAt + planRegions*regionWords + 16
)

// These are the steps of the program for language models.
const (
	combineCode = 4
	softmaxCode = 5
	projectCode = 14
)

// stepCodes are the codes of the steps that have a native form.
var stepCodes = []int{1, 2, 3, 4, 5, 6, 7, 11, 12, 13, projectCode}

// A stepMaker generates the words of a step. The shape and the addresses have separate sources, so that one shape can
// be repeated elsewhere.
type stepMaker struct {
	*rand.Rand
	addresses *rand.Rand
	regions   []int
}

func (m *stepMaker) upTo(n int) int { return 1 + m.IntN(n) }

func (m *stepMaker) oneOf(choices ...int) int { return choices[m.IntN(len(choices))] }

func (m *stepMaker) operands(n int) (addresses []int) {
	for _, region := range m.regions[:n] {
		addresses = append(addresses, planWorkAt+region*regionWords+2048+m.addresses.IntN(64))
	}
	m.regions = m.regions[n:]
	return addresses
}

func (m *stepMaker) number() int { return int(math.Float32bits(float32(m.NormFloat64()))) }

func (m *stepMaker) activation() []int {
	return []int{m.oneOf(0, m.IntN(30), m.IntN(30)) + m.oneOf(0, 256), m.number(), m.number(), m.number(), m.number()}
}

func (m *stepMaker) window(channels int) []int {
	if m.IntN(4) == 0 {
		rows := m.upTo(150)
		return []int{1, 1, rows, channels, 1, 1, 1, 1, 0, 0, 1, 1, 1, rows}
	}
	return []int{
		m.upTo(2), m.upTo(11), m.upTo(11), channels, m.upTo(3), m.oneOf(1, 2, 3, 3, 5), m.upTo(2), m.upTo(2),
		m.IntN(4) - 1, m.IntN(4) - 1, m.upTo(2), m.oneOf(1, 1, 2), m.upTo(9), m.upTo(9),
	}
}

func (m *stepMaker) convolution(in, out, groups, deep int) []int {
	return slices.Concat(m.operands(4), m.window(in*groups), []int{out * groups, groups, deep}, m.activation())
}

// walk returns six sizes, and the strides of two operands.
func (m *stepMaker) walk() []int {
	words := []int{m.upTo(2), 1, m.upTo(2), m.upTo(2), m.upTo(3), m.oneOf(m.upTo(5), m.upTo(70), m.upTo(3000))}
	for range 2 {
		for range 5 {
			words = append(words, m.IntN(300)-100)
		}
		words = append(words, m.oneOf(1, 1, 1, 0, 2, -1))
	}
	return words
}

func (m *stepMaker) arguments(code int) []int {
	switch code {
	case 1:
		if m.IntN(3) == 0 {
			return m.convolution(1, 1, m.upTo(40), 1)
		}
		return m.convolution(m.upTo(24), m.upTo(70), m.oneOf(1, 1, 2), 0)
	case 2:
		sizes := []int{m.upTo(3), m.upTo(80), m.upTo(210), m.upTo(70), m.oneOf(0, 500), m.oneOf(0, 333)}
		return slices.Concat(m.operands(4), sizes, m.activation())
	case 3:
		return append(m.operands(2), m.walk()...)
	case 4:
		return slices.Concat([]int{m.oneOf(0, 1, 2, 3, 14, m.IntN(15))}, m.operands(3), m.walk(), m.activation())
	case 5:
		return append(m.operands(2), m.upTo(40), m.upTo(140), m.oneOf(1, 1, 1, 3), m.oneOf(0, 0, 0, 1))
	case 6:
		sizes := []int{m.upTo(10), m.oneOf(m.upTo(12), m.upTo(1500)), m.oneOf(1, 1, 1, 3)}
		return slices.Concat([]int{m.IntN(5)}, m.operands(2), sizes, m.activation())
	case 7:
		return slices.Concat(m.operands(2), m.window(m.upTo(40)), []int{m.IntN(2), m.IntN(2)}, m.activation())
	case 11:
		limits := []int{m.number(), int(math.Float32bits(-1e6)), int(math.Float32bits(1e6))}
		return slices.Concat(m.convolution(m.upTo(24), m.upTo(40), m.upTo(2), 0),
			m.operands(1), []int{m.IntN(2)}, m.operands(1), limits, m.operands(1))
	case 12:
		in := 4 * m.upTo(18)
		return slices.Concat(m.convolution(in, 4*m.upTo(max(1, 80/in)), 1, 0),
			[]int{m.oneOf(2, 4), m.upTo(6)}, m.operands(2), []int{m.IntN(2)})
	case projectCode:
		format := m.oneOf(2, m.IntN(7), m.IntN(7)) // Q8 has a further loop for one row.
		terms := []int{m.upTo(70), m.upTo(70), 32 * m.upTo(3), 32 * m.upTo(3), 32 * m.upTo(3), 256, 256}[format]
		distances := []int{m.addresses.IntN(1500), m.addresses.IntN(2000)}
		return slices.Concat([]int{format}, m.operands(3), []int{m.oneOf(1, m.upTo(9)), terms, m.upTo(9), m.upTo(2)}, distances)
	}
	return slices.Concat([]int{m.IntN(3)}, m.operands(2), []int{4 * m.upTo(12), m.IntN(256)})
}

// testPlan returns a plan with three steps of one shape. edit may change the arguments of each.
func testPlan(code int, seed uint64, addresses *rand.Rand, edit func(step int, arguments []int)) []uint32 {
	const magic, steps = 0x324e4853, 3
	words := []int{magic, planWorkAt, planWorkAt, planWords, 1, 0, 0, planWords - 16, 12, 0, 0, steps}
	for step := range steps {
		m := stepMaker{Rand: rand.New(rand.NewPCG(seed, 0)), addresses: addresses, regions: addresses.Perm(planRegions)}
		arguments := m.arguments(code)
		edit(step, arguments)
		words = slices.Concat(words, []int{code, len(arguments)}, arguments)
	}
	plan := make([]uint32, planWords)
	for i, w := range words {
		plan[i] = uint32(w)
	}
	return plan
}

// fillTensors writes numbers of some magnitude, among which there may be a few or many unusual ones.
func fillTensors(words []uint32, random *rand.Rand) {
	unusual := []uint32{0, 1 << 31, 1, 0x807fffff, 0x3f000000, 0x7f7fffff, 0xff800000, 0x7f800000, 0xffc00001, 0x7f800001}
	unusual = unusual[:1+random.IntN(len(unusual))]
	scale := []float32{0.1, 1, 1, 8, 300}[random.IntN(5)]
	for i := range words {
		words[i] = math.Float32bits((random.Float32() - 0.5) * scale)
	}
	for range len(words) >> random.IntN(24) {
		words[random.IntN(len(words))] = unusual[random.IntN(len(unusual))]
	}
}

// limitHalves makes both halves of most words finite as float16. Otherwise nearly every product with narrow weights would have a
// NaN, and would be left to the module.
func limitHalves(words []uint32, random *rand.Rand) {
	const highestBitsOfExponents = 0x40004000
	if random.IntN(8) > 0 {
		for i := range words {
			words[i] &^= highestBitsOfExponents
		}
	}
}
