package vector

const (
	// Panel is the number of columns whose weights are stored together, term by term.
	Panel = 8
	// RowUnit is a number of rows that every set divides into whole tiles.
	RowUnit = 24

	maxRows    = 8
	maxColumns = 32
)

// A Product is Y = X W + Bias.
type Product struct {
	Y, X, W, Bias        []float32 // Bias may be nil
	YStride, XStride     int       // words between two rows
	Rows, Terms, Columns int
	Pairs                bool // each word of X and W is two 16-bit integers, and Y and Bias are integers
}

// Multiply computes a product. It reads W once, and X once for every few columns, so X should fit into the cache.
func (s *Set) Multiply(p *Product) {
	for column := 0; column < p.Columns; column += 2 * s.lanes {
		s.multiplyColumns(p, column, min(2*s.lanes, p.Columns-column))
	}
}

func (s *Set) multiplyColumns(p *Product, column, columns int) {
	tiles := &s.floatTile
	if p.Pairs {
		tiles = &s.pairTile
	}
	clear(s.bias[:])
	if p.Bias != nil {
		copy(s.bias[:], p.Bias[column:][:columns])
	}
	vectors := (columns + s.lanes - 1) / s.lanes
	whole := columns == vectors*s.lanes
	panels := (columns + Panel - 1) / Panel
	panelWords := Panel * p.Terms
	w := first(p.W[column*p.Terms:], panels*panelWords)
	// Each of the first tiles prefetches one panel of the next columns.
	upcoming := p.W[column*p.Terms+panels*panelWords:]
	upcoming = upcoming[:min(len(upcoming), panels*panelWords)]
	for row, rows := 0, s.rows; row < p.Rows; row += rows {
		for rows > p.Rows-row || tiles[rows][vectors] == nil {
			rows--
		}
		next := w
		if len(upcoming) >= panelWords {
			next = &upcoming[0]
			upcoming = upcoming[panelWords:]
		}
		x := first(p.X[row*p.XStride:], span(rows, p.XStride, p.Terms))
		y := p.Y[row*p.YStride+column:]
		compute := tiles[rows][vectors]
		if whole {
			compute(first(y, span(rows, p.YStride, columns)), x, w, &s.bias[0], next, p.YStride, p.XStride, p.Terms, panels)
			continue
		}
		compute(&s.edge[0], x, w, &s.bias[0], next, maxColumns, p.XStride, p.Terms, panels)
		for r := range rows {
			copy(y[r*p.YStride:][:columns], s.edge[r*maxColumns:])
		}
	}
}

// A Tap is one term of a depthwise convolution: the offsets in words of its inputs and of its weights.
type Tap = [2]uint32

// Depthwise computes consecutive pixels of len(bias) channels, whose inputs are stride words apart.
func (s *Set) Depthwise(y, x, w, bias []float32, taps []Tap, pixels, stride int) {
	n := len(bias)
	inputs := span(pixels, stride, n)
	for _, t := range taps {
		first(x[t[0]:], inputs)
		first(w[t[1]:], n)
	}
	s.depthwise(first(y, pixels*n), &x[0], &w[0], &bias[0], &taps[0], len(taps), n, pixels, stride)
}
