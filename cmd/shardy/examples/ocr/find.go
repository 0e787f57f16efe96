package ocr

import "slices"

const (
	pixelThreshold = 0.3 // probability above which a pixel counts as text
	lineThreshold  = 0.6 // minimum mean probability of a line's pixels
	// The detection network marks only the core of a line, so its box is expanded by expansion *
	// area / perimeter on each side.
	expansion = 1.5
	minSide   = 3    // minimum side of a line's box, in pixels
	maxLines  = 1000 // per page
)

// Find returns the boxes of the text lines on a page. The text argument is the detection network's
// output: for each pixel, the probability that it is text. The network's image is scale times the
// size of the page.
func Find(text []float32, width, height int, scale float64) []Box {
	seen := make([]bool, len(text))
	var found []Box
	for at := range text {
		if seen[at] || text[at] <= pixelThreshold {
			continue
		}
		outline, mean := component(text, seen, at, width, height)
		if mean < lineThreshold || len(found) == maxLines {
			continue
		}
		if b, ok := minAreaRect(hull(outline)); ok {
			found = append(found, upright(b.expanded()).scaled(1/scale))
		}
	}
	return found
}

type pixel struct{ x, y int }

// component flood-fills the connected text pixels that include start. It returns the first and last
// pixel of each row, and the mean probability.
func component(text []float32, seen []bool, start, width, height int) (outline []pixel, mean float64) {
	type ends struct{ first, last int }
	lines := map[int]ends{}
	sum, n := 0.0, 0
	open := []int{start}
	seen[start] = true
	for len(open) > 0 {
		at := open[len(open)-1]
		open = open[:len(open)-1]
		x, y := at%width, at/width
		sum, n = sum+float64(text[at]), n+1
		e, ok := lines[y]
		if !ok {
			e = ends{x, x}
		}
		lines[y] = ends{min(e.first, x), max(e.last, x)}
		for v := max(y-1, 0); v <= min(y+1, height-1); v++ {
			for u := max(x-1, 0); u <= min(x+1, width-1); u++ {
				if i := v*width + u; !seen[i] && text[i] > pixelThreshold {
					seen[i] = true
					open = append(open, i)
				}
			}
		}
	}
	for y, e := range lines {
		outline = append(outline, pixel{e.first, y}, pixel{e.last, y})
	}
	slices.SortFunc(outline, func(a, b pixel) int {
		if a.y != b.y {
			return a.y - b.y
		}
		return a.x - b.x
	})
	return slices.Compact(outline), sum / float64(n)
}

// hull returns the convex hull of sorted points, using Andrew's monotone chain algorithm.
func hull(points []pixel) []pixel {
	half := func(points []pixel) (out []pixel) {
		for _, p := range points {
			for len(out) > 1 {
				a, b := out[len(out)-2], out[len(out)-1]
				if (b.x-a.x)*(p.y-a.y)-(b.y-a.y)*(p.x-a.x) > 0 {
					break
				}
				out = out[:len(out)-1]
			}
			out = append(out, p)
		}
		return out[:len(out)-1]
	}
	if len(points) < 3 {
		return nil
	}
	back := slices.Clone(points)
	slices.Reverse(back)
	return append(half(points), half(back)...)
}

// minAreaRect returns the smallest rectangle that encloses a convex shape. One of its sides lies on
// an edge of the shape. All but the last step use integer arithmetic.
func minAreaRect(shape []pixel) (b Box, ok bool) {
	least := 0.0
	for i, p := range shape {
		q := shape[(i+1)%len(shape)]
		dx, dy := q.x-p.x, q.y-p.y
		along, across := [2]int{}, [2]int{}
		for j, r := range shape {
			a, c := dx*r.x+dy*r.y, dx*r.y-dy*r.x
			if j == 0 {
				along, across = [2]int{a, a}, [2]int{c, c}
			}
			along, across = [2]int{min(along[0], a), max(along[1], a)}, [2]int{min(across[0], c), max(across[1], c)}
		}
		square := float64(dx*dx + dy*dy)
		wide, high := float64(along[1]-along[0]), float64(across[1]-across[0])
		if area := float64(wide*high) / square; i == 0 || area < least {
			least = area
			x, y := float64(dx)/square, float64(dy)/square
			b.Corner = Point{float64(float64(along[0])*x) - float64(float64(across[0])*y), float64(float64(along[0])*y) + float64(float64(across[0])*x)}
			b.Along, b.Down = Point{wide * x, wide * y}, Point{-high * y, high * x}
		}
	}
	return b, len(shape) > 2 && min(b.Along.length(), b.Down.length()) >= minSide
}

func (b Box) expanded() Box {
	wide, high := b.Along.length(), b.Down.length()
	by := wide * high * expansion / (2 * (wide + high))
	right, down := b.Along.times(by/wide), b.Down.times(by/high)
	return Box{b.Corner.plus(right.plus(down).times(-1)), b.Along.plus(right.times(2)), b.Down.plus(down.times(2))}
}

// upright orients a box in reading direction: left to right, or top to bottom for a tall box, which
// is taken to be rotated text.
func upright(b Box) Box {
	for range 3 {
		if b.Along.X > 0 && b.Along.X >= max(b.Along.Y, -b.Along.Y) {
			break
		}
		b = b.turned()
	}
	if b.Down.length() >= 1.5*b.Along.length() {
		return b.turned()
	}
	return b
}
