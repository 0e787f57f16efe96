package dataset

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestWrongFilesAreRefusedWithLittleMemory(t *testing.T) {
	soaktest.SkipShort(t)
	columnMajor := strings.Replace(npyFile("|u1", "8000, 4000", ""), "False", "True ", 1)
	for _, c := range []struct {
		start, unit string
		count       int
		want        string
	}{
		{"", "1.5,", 2 << 20, "more than 1048576 cells"},
		{"", "1 ", 2 << 20, "more than 1048576 cells"},
		{"a;b\n" + strings.Repeat("1;2\n", 200) + "\r\n", ";", 2 << 20, "more than 1048576 cells"},
		{strings.Repeat("1,2\n", 200) + `"`, "1,2\n", 9 << 20, "unclosed quote"},
		{columnMajor, "x", 8000 * 4000, "does not match input"},
	} {
		file := c.start + strings.Repeat(c.unit, c.count)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := readBytes(t, file, floatPorts(2), TableOptions{})
		runtime.ReadMemStats(&after)
		mib := (after.TotalAlloc - before.TotalAlloc) >> 20
		if err == nil || !strings.Contains(err.Error(), c.want) || mib > 60 {
			t.Errorf("%.20q: %.200v after allocating %d MiB, want %q", file, err, mib, c.want)
		}
	}
}

func TestRowMayBeAsWideAsTheNetwork(t *testing.T) {
	soaktest.SkipShort(t)
	const width = spareCells + 10
	o := TableOptions{Values: RowValues([]onnx.Value{{Dims: []onnx.Dim{{}, {Size: width}}}})}
	if _, err := readBytes(t, strings.Repeat("1,", width), floatPorts(width), o); err != nil {
		t.Error(err)
	}
}

func TestBlocksOfAColumnMajorArray(t *testing.T) {
	for _, dims := range [][]int{{10, 7, 50}, {3000, 3}, {1, 5}} {
		data := make([]byte, 2*elementCount(dims))
		for i := range data {
			data[i] = byte(i % 251)
		}
		a := &array{dtype: dtype{kind: 'u', width: 2}, dims: dims, data: bytes.NewReader(data)}
		got, err := io.ReadAll(&transposer{array: a, blockRows: 7})
		if err != nil || !bytes.Equal(got, toRowMajor(dims, 2, data)) {
			t.Errorf("the shape %v is read in the wrong order (%v)", dims, err)
		}
	}
}

func TestNamesThatAreNotUTF8StayDistinct(t *testing.T) {
	s := &Samples{Count: 2, names: []string{"b\xe4r.png", "b\xfcr.png"}}
	if got, err := s.FileNames(".png"); err != nil || !slices.Equal(got, s.names) {
		t.Errorf("the files are %q, %v", got, err)
	}
	var out strings.Builder
	err := errors.Join(s.checkNames(), newJSONSink(&out, outputLayout{}, s).write(1, nil))
	if err != nil || !strings.Contains(out.String(), `"b\\xfcr.png"`) || len(s.Notes) != 1 {
		t.Errorf("got %s with the notes %q, %v", &out, s.Notes, err)
	}
	s.names[0] = `b\xfcr.png`
	if s.checkNames() == nil {
		t.Error("two samples have the same name")
	}
}
