package vector

// A Transform is a part of Winograd's algorithm for a kernel of 3 by 3.
type Transform int

// The digit is the number of output pixels along a side of a tile.
const (
	Kernel2 Transform = iota
	Input2
	Sums2
	Kernel4
	Input4
	Sums4
	transformCount
)

const (
	maxPoints         = 6
	transformChannels = 64 // channels that are transformed at once
)

// transformSides has the number of points along a side before and after each transform.
var transformSides = [transformCount][2]int{
	Kernel2: {3, 4}, Input2: {4, 4}, Sums2: {4, 2},
	Kernel4: {3, 6}, Input4: {6, 6}, Sums4: {6, 4},
}

// A Grid is a square of points, each of which has consecutive channels.
type Grid struct {
	Words        []float32
	Down, Across int // words between two rows, and between two points of a row
}

func (g Grid) first(channel, channels, side int) *float32 {
	return first(g.Words[channel:], span(side, g.Down, span(side, g.Across, channels)))
}

// Transform applies a transform to the columns of a grid, and then to its rows.
func (s *Set) Transform(t Transform, y, x Grid, channels int) {
	const across, down = transformChannels, maxPoints * transformChannels
	before := transformSides[t][0]
	after := transformSides[t][1]
	for c := 0; c < channels; c += transformChannels {
		n := min(transformChannels, channels-c)
		s.lines[t](&s.half[0], x.first(c, n, before), down, x.Down, across, x.Across, n, before)
		s.lines[t](y.first(c, n, after), &s.half[0], y.Across, across, y.Down, down, n, after)
	}
}
