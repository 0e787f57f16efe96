package dataset

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

// Samples can be read at any index and in any order, and Close removes all temporary files.
func TestSamplesRandomAccess(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	const rows = 20_000 // enough for several index entries in a table
	var text strings.Builder
	var numbers []float32
	for i := range rows {
		fmt.Fprintf(&text, "%d,%d.5\n", i, i)
		numbers = append(numbers, float32(i), float32(i)+0.5)
	}
	array := infertest.FloatArray(numbers, 2)
	archive := func(method uint16) []byte {
		var b bytes.Buffer
		z := zip.NewWriter(&b)
		w, err := z.CreateHeader(&zip.FileHeader{Name: "x.npy", Method: method})
		if err == nil {
			_, err = w.Write(array)
		}
		if err := errors.Join(err, z.Close()); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	r := &Reader{Inputs: []plan.Port{{Name: "x", Dims: []int{1, 2}}}}
	for name, input := range map[string][]byte{
		"table": []byte("a,b\n" + text.String()), "array": array, "archive": archive(zip.Store), "compressed archive": archive(zip.Deflate),
	} {
		in, err := Open("-", bytes.NewReader(input), TableOptions{})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		s, err := r.Read(in)
		if err != nil || s.Count != rows {
			t.Fatalf("%s: %v", name, err)
		}
		for _, at := range []int{19_990, 0, 7_777, 12_345, 1} {
			got, err := s.Read(at, 10)
			if err != nil || !bytes.Equal(got, infertest.EncodeFloats(numbers[2*at:2*at+20])) {
				t.Errorf("%s: Read(%d, 10) = %v, %v", name, at, infertest.DecodeFloats(got), err)
			}
		}
		if err := in.Close(); err != nil {
			t.Error(err)
		}
	}
	if left, err := os.ReadDir(os.TempDir()); err != nil || len(left) > 0 {
		t.Errorf("temporary files remain: %v, %v", left, err)
	}
}

// A column-major array is read in row-major order, and its integer elements are converted to
// float32.
func TestColumnMajorArray(t *testing.T) {
	head := "{'descr': '>i2', 'fortran_order': True, 'shape': (2, 3), }\n"
	file := append(binary.LittleEndian.AppendUint16([]byte(arrayMagic+"\x01\x00"), uint16(len(head))), head...)
	file = append(file, 0, 1, 0, 4, 0, 2, 0, 5, 0, 3, 0, 6)
	checkReads(t, []readCase{{file: string(file), ports: floatPorts(3), want: "1 2 3|4 5 6"}})
}
