package dataset

import "testing"

// Cameras store an image unrotated and record its orientation in the Exif data.
func TestExifOrientation(t *testing.T) {
	// The map has the stored form of this 3 x 2 image for each orientation.
	upright := [2][3]int{{1, 2, 3}, {4, 5, 6}}
	for orient, stored := range map[int][][]int{
		1: {{1, 2, 3}, {4, 5, 6}}, 2: {{3, 2, 1}, {6, 5, 4}}, 3: {{6, 5, 4}, {3, 2, 1}}, 4: {{4, 5, 6}, {1, 2, 3}},
		5: {{1, 4}, {2, 5}, {3, 6}}, 6: {{3, 6}, {2, 5}, {1, 4}}, 7: {{6, 3}, {5, 2}, {4, 1}}, 8: {{4, 1}, {5, 2}, {6, 3}},
	} {
		for y := range 2 {
			for x := range 3 {
				if sx, sy := StoredPosition(orient, x, y, 3, 2); stored[sy][sx] != upright[y][x] {
					t.Errorf("orientation %d: got wrong pixel %d at (%d, %d)", orient, stored[sy][sx], x, y)
				}
			}
		}
	}
	exif := "\xff\xd8\xff\xe1\x00\x22Exif\x00\x00II*\x00\x08\x00\x00\x00\x01\x00\x12\x01\x03\x00\x01\x00\x00\x00\x06\x00\x00\x00\x00\x00\x00\x00"
	if got := exifOrientation([]byte(exif)); got != 6 {
		t.Errorf("exifOrientation = %d, want 6", got)
	}
	for i := range len(exif) {
		exifOrientation([]byte(exif[:i])) // truncated input must not panic
	}
}
