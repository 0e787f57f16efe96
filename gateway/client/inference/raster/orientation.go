package raster

import "image"

// Orientation is the Exif value that tells how an image is stored, from 1 to 8. Both 0 and 1 mean upright.
type Orientation int

// Size converts the size of a stored image to that of the upright image, and the reverse.
func (o Orientation) Size(size image.Point) image.Point {
	if o >= 5 {
		return image.Pt(size.Y, size.X)
	}
	return size
}

// Stored returns the position in the stored image of pixel p of an upright image of the given size.
func (o Orientation) Stored(p, size image.Point) image.Point {
	if o == 2 || o == 3 || o == 6 || o == 7 {
		p.X = size.X - 1 - p.X
	}
	if o == 3 || o == 4 || o == 7 || o == 8 {
		p.Y = size.Y - 1 - p.Y
	}
	return o.Size(p)
}

// storedRect is like Stored for a rectangle that is not empty.
func (o Orientation) storedRect(r image.Rectangle, size image.Point) image.Rectangle {
	one := image.Pt(1, 1)
	r = image.Rectangle{o.Stored(r.Min, size), o.Stored(r.Max.Sub(one), size)}.Canon()
	r.Max = r.Max.Add(one)
	return r
}
