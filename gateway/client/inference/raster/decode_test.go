package raster

import (
	"bytes"
	"image"
	"image/png"
	"io"
	"runtime"
	"runtime/debug"
	"testing"
)

func TestLargeImageIsReleasedBeforeTheNext(t *testing.T) {
	var file bytes.Buffer
	if err := png.Encode(&file, image.NewGray(image.Rect(0, 0, 4000, largePixels/4000))); err != nil {
		t.Fatal(err)
	}
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	var after [2]runtime.MemStats
	for i := range after {
		if _, err := Decode(io.NewSectionReader(bytes.NewReader(file.Bytes()), 0, int64(file.Len()))); err != nil {
			t.Fatal(err)
		}
		runtime.ReadMemStats(&after[i])
	}
	if after[1].HeapAlloc > after[0].HeapAlloc+largePixels/2 {
		t.Errorf("the heap has grown from %d to %d bytes", after[0].HeapAlloc, after[1].HeapAlloc)
	}
}
