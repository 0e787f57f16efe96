package dataset

import (
	"archive/zip"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

func npyFile(descr, shape, data string) string {
	head := fmt.Sprintf("{'descr': '%s', 'fortran_order': False, 'shape': (%s), }\n", descr, shape)
	return string(binary.LittleEndian.AppendUint16([]byte(arrayMagic+"\x01\x00"), uint16(len(head)))) + head + data
}

// npzFile returns an archive of names and files, which alternate.
func npzFile(t testing.TB, entries ...string) string {
	var file strings.Builder
	z := zip.NewWriter(&file)
	for entry := range slices.Chunk(entries, 2) {
		w, err := z.CreateHeader(&zip.FileHeader{Name: entry[0] + ".npy"})
		if err == nil {
			_, err = io.WriteString(w, entry[1])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return file.String()
}

func littleEndian(values ...any) string {
	var data []byte
	for _, v := range values {
		var err error
		if data, err = binary.Append(data, binary.LittleEndian, v); err != nil {
			panic(err)
		}
	}
	return string(data)
}

func TestArrayTypes(t *testing.T) {
	of := func(kind onnx.Type) []plan.Port { return []plan.Port{testPort("x", kind, 1, "a", "äb")} }
	pair := []plan.Port{testPort("x", onnx.Float32, 1), testPort("y", onnx.Int64, 1)}
	bytes := npyFile("|u1", "2,", "\x07\x08")
	archive := npzFile(t, "y", bytes, "x", npyFile("|i1", "2, 1", "\xff\x02"), "z", bytes)
	checkReads(t, []readCase{
		{file: npyFile("<i8", "1, 1", littleEndian(int64(1<<53+1))), ports: of(onnx.Int64), want: "9007199254740993"},
		{file: npyFile(">i4", "1,", "\xff\xff\xff\xfe"), ports: of(onnx.Int64), want: "-2"},
		{file: npyFile("<f8", "1,", littleEndian(0.1)), ports: of(onnx.Float64), want: "0.1"},
		{file: npyFile("<f2", "2,", "\x00\x3e\x00\xfc"), ports: of(onnx.Float32), want: "1.5|-Inf"},
		{file: npyFile("|b1", "2,", "\x01\x00"), ports: of(onnx.Bool), want: "1|0"},
		{file: npyFile("<U2", "3,", littleEndian([]rune("äba\x00zz"))), ports: of(onnx.String), want: "1|0|-1"},
		{file: npyFile("<f8", "2, 1", littleEndian(3.0, 3.5)), ports: of(onnx.Int32), message: "element [1, 0]: 3.5 is not an integer"},
		{file: npyFile("<f8", "1,", littleEndian(1e39)), ports: of(onnx.Float32), message: "1e+39 is too large"},
		{file: npyFile("<i2", "1,", littleEndian(int16(300))), ports: of(onnx.Uint8), message: "300 is out of range"},
		{file: npyFile("<u8", "1,", littleEndian(uint64(1<<63))), ports: of(onnx.Int64), message: "is out of range"},
		{file: npyFile("|O", "1,", "pickle"), ports: of(onnx.String), message: "astype(str)"},
		{file: npyFile("|S1", "1,", "a"), ports: of(onnx.Float32), message: "holds strings"},
		{file: npyFile("|u1", "0, 1", ""), ports: of(onnx.Float32), message: "has no samples"},
		{file: bytes, ports: of(onnx.Uint8), options: TableOptions{IDColumn: "id"}, message: "apply only to a table"},
		{file: archive, ports: pair, want: "-1 7|2 8", message: `ignoring "z.npy"`},
		{file: strings.Replace(archive, "\x07\x08", "\x07\x09", 1), ports: pair, message: "checksum"},
		{file: npzFile(t, "xl/workbook", ""), ports: pair, message: "is a spreadsheet (.xlsx"},
	})
}

func TestShapesFromInput(t *testing.T) {
	array := func(shape string, count int) string { return npyFile("|u1", shape, strings.Repeat("\x00", count)) }
	for _, c := range []struct {
		file     string
		declared []int64 // 0 is dynamic
		want     string
	}{
		{array("2, 3", 6), []int64{0, 0}, "map[x:[1 3]]"},
		{array("2, 1, 3", 6), []int64{0, 0}, "map[x:[1 3]]"},
		{array("3,", 3), []int64{0, 0}, "map[x:[1 3]]"},
		{array("3,", 3), []int64{0}, "map[x:[1]]"},
		{array("2, 3", 6), []int64{0}, "map[x:[3]]"},
		{array("2, 3", 6), []int64{0, 3}, "map[]"},
		{array("2, 3, 4", 24), []int64{0, 1, 0}, `does not match input "x", which has shape ?x1x?`},
		{"a,b,c,d\n1,2,3,4\n", []int64{0, 0}, "map[x:[1 4]]"},
		{"1,2,3,4,\n", []int64{0, 0, 2}, "map[x:[1 2 2]]"},
		{"1,2,3,4\n", []int64{0, 0, 3}, "needs a multiple of 3"},
		{"1,2,3,4\n", []int64{0, 0, 0}, "map[]"},
		{"5\n6\n", []int64{0}, "map[x:[1]]"},
	} {
		v := onnx.Value{Name: "x"}
		for _, size := range c.declared {
			v.Dims = append(v.Dims, onnx.Dim{Size: size})
		}
		in, err := openBytes(t, c.file, TableOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(in.Shapes([]onnx.Value{v}, nil)); !strings.Contains(got, c.want) {
			t.Errorf("%q for %v: got %s, want %s", c.file, c.declared, got, c.want)
		}
	}
}
