package raster

import (
	"image"
	"math"
	"slices"
)

// A Canvas describes the pixels that images are converted to.
type Canvas struct {
	Size       image.Point
	Channels   int // 1 for grey, or 3 for red, green and blue
	Fit        Fit
	Background [3]uint8 // the colour behind transparent pixels
	Filter     Filter
	// Scaled, unless it is zero, is the size to which Stretch scales an image, or which Crop makes it cover. The canvas
	// then shows the centre. Hugging Face's image processors work like this.
	Scaled image.Point
}

// Render returns the upright image on the canvas, row by row and with the channels last. The values are from 0 to 255.
// They are whole numbers unless the image has 16 bits.
func (c Canvas) Render(m *Image) []float32 {
	o, p := m.Orientation, c.Place(m.Size)
	// The filter is symmetric, so the image is scaled as it is stored, and only the small result is rotated.
	to := o.storedRect(p.To, c.Size)
	visible := to.Intersect(image.Rectangle{Max: o.Size(c.Size)})
	scaled := c.scale(m, o.storedRect(p.From, m.Size), to, visible)

	out := slices.Repeat([]float32{c.Fit.padding()}, c.Size.X*c.Size.Y*c.Channels)
	for i := range c.Size.X * c.Size.Y {
		if at := o.Stored(image.Pt(i%c.Size.X, i/c.Size.X), c.Size); at.In(visible) {
			at = at.Sub(visible.Min)
			for j, v := range scaled[(at.Y*visible.Dx()+at.X)*c.Channels:][:c.Channels] {
				out[i*c.Channels+j] = float32(v)
			}
		}
	}
	return out
}

// scale maps the rectangle from of the stored image to the rectangle to, and returns the visible part of the latter.
// It reads one row at a time, so that its memory does not grow with the image's height.
func (c Canvas) scale(m *Image, from, to, visible image.Rectangle) []float64 {
	part := visible.Sub(to.Min)
	columns := c.Filter.along(from.Dx(), to.Dx(), part.Min.X, part.Max.X, m.Deep)
	rows := c.Filter.along(from.Dy(), to.Dy(), part.Min.Y, part.Max.Y, m.Deep)
	source, line := make([]float32, 3*from.Dx()), make([]float64, len(columns)*c.Channels)
	out := make([]float64, len(rows)*len(line))
	done := 0 // the number of complete output rows
	for y := rows[0].first; y < rows[len(rows)-1].end(); y++ {
		m.readRow(source, from.Min.X, from.Min.Y+y, c.Background)
		if c.Channels == 1 {
			scaleGrey(line, source, columns, m.Deep)
		} else {
			scaleColour(line, source, columns)
		}
		m.quantise(line)
		for rows[done].end() <= y {
			done++
		}
		for i := done; i < len(rows) && rows[i].first <= y; i++ {
			weight, sums := rows[i].weights[y-rows[i].first], out[i*len(line):][:len(line)]
			for j, v := range line {
				sums[j] += float64(weight * v)
			}
		}
	}
	m.quantise(out)
	return out
}

// quantise rounds values to whole levels unless the image has 16 bits. Pillow does so after each step.
func (m *Image) quantise(values []float64) {
	for i, v := range values {
		if !m.Deep {
			v = math.Floor(v + 0.5)
		}
		values[i] = min(max(v, 0), 255) // A filter with negative weights overshoots at edges.
	}
}

func scaleColour(line []float64, rgb []float32, columns []filter) {
	for x, f := range columns {
		var r, g, b float64
		for i, weight := range f.weights {
			p := rgb[3*(f.first+i):][:3]
			r += float64(weight * float64(p[0]))
			g += float64(weight * float64(p[1]))
			b += float64(weight * float64(p[2]))
		}
		line[3*x], line[3*x+1], line[3*x+2] = r, g, b
	}
}

// scaleGrey overwrites rgb.
func scaleGrey(line []float64, rgb []float32, columns []filter, deep bool) {
	levels := rgb[:len(rgb)/3]
	for i := range levels {
		if levels[i] = grey(rgb[3*i], rgb[3*i+1], rgb[3*i+2]); !deep {
			levels[i] = round(levels[i])
		}
	}
	for x, f := range columns {
		line[x] = 0
		for i, weight := range f.weights {
			line[x] += float64(weight * float64(levels[f.first+i]))
		}
	}
}

// A filter has the weights of the consecutive source pixels that contribute to one output pixel.
type filter struct {
	first   int
	weights []float64
}

func (f filter) end() int { return f.first + len(f.weights) }

// along returns the filters of the output pixels from first to end, for an axis that is scaled from in to out pixels.
// Each is widened when the axis shrinks in order to prevent aliasing.
func (kind Filter) along(in, out, first, end int, deep bool) []filter {
	scale := float64(in) / float64(out)
	widening := max(scale, 1)
	radius := float64(kind.radius() * widening)
	all := make([]filter, 0, end-first)
	for i := first; i < end; i++ {
		centre := float64((float64(i) + 0.5) * scale)
		low, high := max(int(centre-radius+0.5), 0), min(int(centre+radius+0.5), in)
		height := func(j int) float64 { return kind.weight(math.Abs(float64(j)+0.5-centre) / widening) }
		var sum float64
		for j := low; j < high; j++ {
			sum += height(j)
		}
		f := filter{low, make([]float64, high-low)}
		for j := range f.weights {
			if f.weights[j] = height(low+j) / sum; !deep {
				const unit = 1 << 22 // Pillow's fixed-point weights decide how a sum near a half is rounded.
				f.weights[j] = math.Round(f.weights[j]*unit) / unit
			}
		}
		all = append(all, f)
	}
	return all
}
