package dataset

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/network/plan"
)

// arrayMagic is the prefix of a NumPy .npy file, in format versions 1 to 3.
const arrayMagic = "\x93NUMPY"

// ArrayHeader returns the .npy header for a float32 array of the given number of samples, each of
// shape dims, stacked along the first axis.
func ArrayHeader(dims []int, samples int) []byte {
	if len(dims) == 0 || dims[0] != 1 {
		dims = append([]int{1}, dims...)
	}
	var shape strings.Builder
	shape.WriteString(strconv.Itoa(samples) + ",")
	for _, d := range dims[1:] {
		fmt.Fprintf(&shape, " %d,", d)
	}
	text := fmt.Sprintf("{'descr': '<f4', 'fortran_order': False, 'shape': (%s), }", shape.String())
	text += strings.Repeat(" ", 63-(len(text)+10)%64) + "\n" // align the data to 64 bytes
	return append(binary.LittleEndian.AppendUint16([]byte(arrayMagic+"\x01\x00"), uint16(len(text))), text...)
}

var (
	arrayType         = regexp.MustCompile(`'descr': *'([<>|=]?)([a-zA-Z])(\d+)'`)
	arrayFortranOrder = regexp.MustCompile(`'fortran_order': *True`)
	arrayShape        = regexp.MustCompile(`'shape': *\(([\d, ]*)\)`)
)

// array is an open NumPy .npy file.
type array struct {
	name       string
	src        io.ReaderAt
	dataOffset int64 // file offset of the first element
	dims       []int
	count      int // number of elements
	width      int // bytes per element
	decode     func([]byte) float32
	// buffered holds all elements in row-major order if the file is column-major, because a row is
	// then scattered over the whole file. Otherwise it is nil.
	buffered []float32
}

func openArray(name string, src io.ReaderAt, size int64) (*array, error) {
	invalid := func(format string, args ...any) (*array, error) {
		return nil, inputErrorf("%s: %s", name, fmt.Sprintf(format, args...))
	}
	start := make([]byte, min(size, 12))
	if _, err := src.ReadAt(start, 0); err != nil {
		return nil, err
	}
	if len(start) < 12 || !bytes.HasPrefix(start, []byte(arrayMagic)) {
		return invalid("not a NumPy array")
	}
	length, at := int64(binary.LittleEndian.Uint16(start[8:])), int64(10)
	if start[6] > 1 {
		length, at = int64(binary.LittleEndian.Uint32(start[8:])), 12
	}
	if length > size-at {
		return invalid("the array is truncated")
	}
	if length > 1<<16 {
		return invalid("the array's elements are not plain numbers")
	}
	head := make([]byte, length)
	if _, err := src.ReadAt(head, at); err != nil {
		return nil, err
	}
	kind, shape := arrayType.FindStringSubmatch(string(head)), arrayShape.FindStringSubmatch(string(head))
	if kind == nil || shape == nil {
		return invalid("the array's elements are not plain numbers: %.100s", head)
	}
	a := &array{name: name, src: src, dataOffset: at + length, count: 1}
	for d := range strings.FieldsFuncSeq(shape[1], func(r rune) bool { return r == ',' || r == ' ' }) {
		n, err := strconv.Atoi(d)
		if err != nil || n > 0 && a.count > maxArrayElements/n {
			return invalid("an array of shape (%s) is too large", shape[1])
		}
		a.dims, a.count = append(a.dims, n), a.count*n
	}
	if a.decode, a.width = elementDecoder(kind[2], kind[3], kind[1] == ">"); a.decode == nil {
		return invalid("element type %s%s is not supported: save the array as float32", kind[2], kind[3])
	}
	if size-a.dataOffset != int64(a.count)*int64(a.width) {
		return invalid("an array of shape %s does not match the %d bytes of data: the file is truncated or corrupt", FormatDims(a.dims), size-a.dataOffset)
	}
	if arrayFortranOrder.Match(head) && len(a.dims) > 1 {
		if a.count > maxBufferedBytes/4 {
			return invalid("an array of this size must be saved in row-major order: use numpy.ascontiguousarray")
		}
		numbers, err := a.readElements(0, a.count)
		if err != nil {
			return nil, err
		}
		a.buffered = toRowMajor(a.dims, numbers)
	}
	return a, nil
}

// maxArrayElements limits the elements of an array, so that its size in bytes cannot overflow.
const maxArrayElements = 1 << 50

// readElements returns count elements, in row-major order, starting at index first.
func (a *array) readElements(first, count int) ([]float32, error) {
	if a.buffered != nil {
		return a.buffered[first : first+count], nil
	}
	data := make([]byte, count*a.width)
	if _, err := a.src.ReadAt(data, a.dataOffset+int64(first)*int64(a.width)); err != nil {
		return nil, fmt.Errorf("%s was truncated while it was being read: %w", a.name, err)
	}
	out := make([]float32, count)
	for i := range out {
		out[i] = a.decode(data[i*a.width:])
	}
	return out, nil
}

// elementDecoder returns the decoder and the size in bytes of a NumPy element type, or nil if the
// type is not supported.
func elementDecoder(kind, width string, big bool) (read func([]byte) float32, bytes int) {
	var order binary.ByteOrder = binary.LittleEndian
	if big {
		order = binary.BigEndian
	}
	switch kind + width {
	case "f4":
		return func(b []byte) float32 { return math.Float32frombits(order.Uint32(b)) }, 4
	case "f8":
		return func(b []byte) float32 { return float32(math.Float64frombits(order.Uint64(b))) }, 8
	case "u1", "b1":
		return func(b []byte) float32 { return float32(b[0]) }, 1
	case "i1":
		return func(b []byte) float32 { return float32(int8(b[0])) }, 1
	case "u2":
		return func(b []byte) float32 { return float32(order.Uint16(b)) }, 2
	case "i2":
		return func(b []byte) float32 { return float32(int16(order.Uint16(b))) }, 2
	case "u4":
		return func(b []byte) float32 { return float32(order.Uint32(b)) }, 4
	case "i4":
		return func(b []byte) float32 { return float32(int32(order.Uint32(b))) }, 4
	case "u8":
		return func(b []byte) float32 { return float32(order.Uint64(b)) }, 8
	case "i8":
		return func(b []byte) float32 { return float32(int64(order.Uint64(b))) }, 8
	}
	return nil, 0
}

// toRowMajor converts an array from column-major to row-major order.
func toRowMajor(dims []int, from []float32) []float32 {
	to := make([]float32, len(from))
	index := make([]int, len(dims))
	for i := range to {
		at, step := 0, 1
		for a, d := range dims {
			at += index[a] * step
			step *= d
		}
		to[i] = from[at]
		for a := len(dims) - 1; a >= 0; a-- {
			if index[a]++; index[a] < dims[a] {
				break
			}
			index[a] = 0
		}
	}
	return to
}

func readArray(ports []plan.Port, in *inputFile) (*Samples, error) {
	if len(ports) > 1 {
		return nil, inputErrorf("the network has %d inputs (%s): save them in one file with numpy.savez", len(ports), formatPorts(ports))
	}
	a, err := openArray(in.name, in, in.size)
	if err != nil {
		return nil, err
	}
	return samplesOfArrays(ports, []*array{a})
}

// samplesOfArrays combines one array per network input into samples.
func samplesOfArrays(ports []plan.Port, arrays []*array) (*Samples, error) {
	s := &Samples{Count: -1}
	for i, p := range ports {
		n, err := countSamples(p, arrays[i].dims)
		if err != nil {
			return nil, err
		}
		if s.Count >= 0 && n != s.Count {
			return nil, inputErrorf("%s has %d samples, but the previous input has %d", arrays[i].name, n, s.Count)
		}
		if s.Count = n; n == 0 {
			return nil, inputErrorf("%s has no samples", arrays[i].name)
		}
	}
	s.Read = func(at, count int) (all []byte, err error) {
		parts := make([][]float32, len(ports))
		for j, p := range ports {
			if parts[j], err = arrays[j].readElements(at*p.Count(), count*p.Count()); err != nil {
				return nil, err
			}
		}
		for i := range count {
			for j, p := range ports {
				for _, x := range parts[j][i*p.Count() : (i+1)*p.Count()] {
					all = binary.LittleEndian.AppendUint32(all, math.Float32bits(x))
				}
			}
		}
		return all, nil
	}
	return s, nil
}

// readArchive reads an .npz archive, as written by numpy.savez, that has one array named after each
// network input. Compressed arrays are extracted to temporary files.
func readArchive(ports []plan.Port, in *inputFile) (*Samples, error) {
	z, err := zip.NewReader(in, in.size)
	if err != nil {
		return nil, inputErrorf("%s: %w", in.name, err)
	}
	var arrays []*array
	used := map[*zip.File]bool{}
	for _, p := range ports {
		at := slices.IndexFunc(z.File, func(f *zip.File) bool { return f.Name == p.Name+".npy" || len(ports) == 1 && len(z.File) == 1 })
		if at < 0 {
			return nil, inputErrorf("%s has no array %q: the network expects %s", in.name, p.Name, formatPorts(ports))
		}
		f := z.File[at]
		used[f] = true
		name := in.name + ": " + f.Name
		from, size, err := in.openZipEntry(f)
		if err != nil {
			return nil, inputErrorf("%s: %w", name, err)
		}
		a, err := openArray(name, from, size)
		if err != nil {
			return nil, err
		}
		arrays = append(arrays, a)
	}
	s, err := samplesOfArrays(ports, arrays)
	for _, f := range z.File {
		if err == nil && !used[f] {
			s.Notes = append(s.Notes, fmt.Sprintf("ignoring %s in %s: the network has no such input", f.Name, in.name))
		}
	}
	return s, err
}

// openZipEntry returns a random-access reader for an entry of the archive, and the entry's size. It
// extracts a compressed entry to a temporary file, which is removed when the archive is closed.
func (in *inputFile) openZipEntry(f *zip.File) (io.ReaderAt, int64, error) {
	if f.Method == zip.Store {
		at, err := f.DataOffset()
		return io.NewSectionReader(in, at, int64(f.CompressedSize64)), int64(f.CompressedSize64), err
	}
	r, err := f.Open()
	if err != nil {
		return nil, 0, err
	}
	defer r.Close()
	part, err := spoolToTempFile(f.Name, r)
	if err != nil {
		return nil, 0, err
	}
	previous := in.cleanup
	in.cleanup = func() error {
		err := part.close()
		if previous != nil {
			err = errors.Join(err, previous())
		}
		return err
	}
	return part, part.size, nil
}
