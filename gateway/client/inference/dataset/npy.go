package dataset

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/x448/float16"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// arrayMagic is the prefix of a NumPy .npy file, in format versions 1 to 3.
const arrayMagic = "\x93NUMPY"

// Limits on an array, so that its size in bytes cannot overflow.
const (
	maxArrayElements = 1 << 40
	maxElementBytes  = 1 << 20
)

// A dtype is the element type of a NumPy array.
type dtype struct {
	kind  byte // 'f', 'i', 'u', 'b' (boolean), 'U' (UTF-32 string) or 'S' (byte string)
	width int  // bytes per element
}

// numericDtypes has the dtype of each numeric ONNX type.
var numericDtypes = map[onnx.Type]dtype{
	onnx.Float16: {'f', 2}, onnx.Float32: {'f', 4}, onnx.Float64: {'f', 8}, onnx.Bool: {'b', 1},
	onnx.Int8: {'i', 1}, onnx.Int16: {'i', 2}, onnx.Int32: {'i', 4}, onnx.Int64: {'i', 8},
	onnx.Uint8: {'u', 1}, onnx.Uint16: {'u', 2}, onnx.Uint32: {'u', 4}, onnx.Uint64: {'u', 8},
}

func (d dtype) isString() bool { return d.kind == 'U' || d.kind == 'S' }

func (d dtype) supported() bool {
	for _, known := range numericDtypes {
		if d == known {
			return true
		}
	}
	return d.isString() && d.width > 0 && d.width <= maxElementBytes
}

// header returns the .npy header of a little-endian, row-major array.
func (d dtype) header(dims []int) []byte {
	order, size := '<', d.width
	switch {
	case d.kind == 'U':
		size /= 4
	case size == 1:
		order = '|'
	}
	var shape []string
	for _, n := range dims {
		shape = append(shape, strconv.Itoa(n)+",")
	}
	text := fmt.Sprintf("{'descr': '%c%c%d', 'fortran_order': False, 'shape': (%s), }", order, d.kind, size, strings.Join(shape, " "))
	text += strings.Repeat(" ", 63-(len(text)+10)%64) + "\n" // align the data to 64 bytes
	return append(binary.LittleEndian.AppendUint16([]byte(arrayMagic+"\x01\x00"), uint16(len(text))), text...)
}

var (
	arrayType         = regexp.MustCompile(`'descr': *'([<>|=]?)([a-zA-Z])(\d{0,7})'`)
	arrayFortranOrder = regexp.MustCompile(`'fortran_order': *True`)
	arrayShape        = regexp.MustCompile(`'shape': *\(([\d, ]*)\)`)
)

// array is an open NumPy .npy file.
type array struct {
	dtype
	name  string
	order binary.ByteOrder
	dims  []int
	data  io.ReaderAt
	// columnMajor is set while the elements are not in row-major order; see [array.makeRowMajor].
	columnMajor bool
}

func openArray(name string, src io.ReaderAt, size int64) (*array, error) {
	head, offset, err := readArrayHeader(name, src, size)
	if err != nil {
		return nil, err
	}
	a := &array{name: name, data: io.NewSectionReader(src, offset, size-offset)}
	if err := a.parseHeader(head); err != nil {
		return nil, inputErrorf("%s: %w", name, err)
	}
	if size-offset != int64(elementCount(a.dims))*int64(a.width) {
		return nil, inputErrorf("%s: an array of shape %s does not match the %d bytes of data: the file is truncated or corrupt", name, FormatDims(a.dims), size-offset)
	}
	a.columnMajor = arrayFortranOrder.MatchString(head) && len(a.dims) > 1
	return a, nil
}

// readArrayHeader returns the text of the header and the offset of the first element.
func readArrayHeader(name string, src io.ReaderAt, size int64) (string, int64, error) {
	start := make([]byte, 12)
	if size < 12 {
		return "", 0, inputErrorf("%s: the array is truncated", name)
	}
	if _, err := src.ReadAt(start, 0); err != nil {
		return "", 0, inputErrorf("%s: %w", name, err)
	}
	length, at := int64(binary.LittleEndian.Uint16(start[8:])), int64(10)
	if start[6] > 1 {
		length, at = int64(binary.LittleEndian.Uint32(start[8:])), 12
	}
	switch {
	case !bytes.HasPrefix(start, []byte(arrayMagic)):
		return "", 0, inputErrorf("%s: not a NumPy array", name)
	case length > size-at:
		return "", 0, inputErrorf("%s: the array is truncated", name)
	case length > 1<<16:
		return "", 0, inputErrorf("%s: the array's elements are not plain numbers", name)
	}
	head := make([]byte, length)
	if _, err := src.ReadAt(head, at); err != nil {
		return "", 0, inputErrorf("%s: %w", name, err)
	}
	return string(head), at + length, nil
}

func (a *array) parseHeader(head string) error {
	kind, shape := arrayType.FindStringSubmatch(head), arrayShape.FindStringSubmatch(head)
	if kind == nil || shape == nil {
		return fmt.Errorf("the array's elements are not plain numbers: %.100q", head)
	}
	if a.order = binary.LittleEndian; kind[1] == ">" {
		a.order = binary.BigEndian
	}
	a.kind = kind[2][0]
	a.width, _ = strconv.Atoi(kind[3]) // an array of objects has no width
	if a.kind == 'U' {
		a.width *= 4
	}
	if a.kind == 'O' {
		return fmt.Errorf("the array holds Python objects: convert it with astype(str) or astype(float)")
	}
	if !a.supported() {
		return fmt.Errorf("element type %s%s is not supported: save the array as float32", kind[2], kind[3])
	}
	count := int64(1)
	for d := range strings.FieldsFuncSeq(shape[1], func(r rune) bool { return r == ',' || r == ' ' }) {
		n, err := strconv.Atoi(d)
		if err != nil || count > maxArrayElements/int64(max(n, 1)) || len(a.dims) == 64 {
			return fmt.Errorf("an array of shape (%.100s) is too large", shape[1])
		}
		a.dims, count = append(a.dims, n), count*int64(max(n, 1))
	}
	return nil
}

// read returns the bytes of count elements, starting at index first.
func (a *array) read(first, count int) ([]byte, error) {
	data := make([]byte, count*a.width)
	if n, err := a.data.ReadAt(data, int64(first)*int64(a.width)); n < len(data) {
		return nil, fmt.Errorf("%s was truncated while it was being read: %w", a.name, err)
	}
	return data, nil
}

// appendElement encodes the element b. An error begins with the element's value.
func (a *array) appendElement(to []byte, e *encoder, b []byte) (_ []byte, err error) {
	switch a.kind {
	case 'U', 'S':
		return e.appendString(to, a.text(b)), nil
	case 'f':
		x := a.float(b)
		if to, err = e.appendFloat(to, x); err != nil {
			err = fmt.Errorf("%v %w", x, err)
		}
	case 'i':
		unused := 64 - 8*a.width
		n := int64(a.bits(b)<<unused) >> unused
		if to, err = e.appendInt(to, n); err != nil {
			err = fmt.Errorf("%d %w", n, err)
		}
	default:
		n := a.bits(b)
		if to, err = e.appendUint(to, n); err != nil {
			err = fmt.Errorf("%d %w", n, err)
		}
	}
	return to, err
}

func (a *array) bits(b []byte) uint64 {
	switch a.width {
	case 1:
		return uint64(b[0])
	case 2:
		return uint64(a.order.Uint16(b))
	case 4:
		return uint64(a.order.Uint32(b))
	}
	return a.order.Uint64(b)
}

func (a *array) float(b []byte) float64 {
	switch a.width {
	case 2:
		return float64(float16.Frombits(a.order.Uint16(b)).Float32())
	case 4:
		return float64(math.Float32frombits(a.order.Uint32(b)))
	}
	return math.Float64frombits(a.order.Uint64(b))
}

// text decodes a string, which NumPy pads with zeros.
func (a *array) text(b []byte) string {
	if a.kind == 'U' {
		runes := make([]rune, len(b)/4)
		for i := range runes {
			runes[i] = rune(a.order.Uint32(b[4*i:]))
		}
		b = []byte(string(runes))
	}
	return string(bytes.TrimRight(b, "\x00"))
}
