package dataset

import (
	"archive/zip"
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
	"slices"
	"unicode/utf8"

	"github.com/x448/float16"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// stackedDims returns the shape of an array of samples. A sample's batch axis of size 1 is dropped.
func stackedDims(dims []int, samples int) []int {
	if len(dims) > 0 && dims[0] == 1 {
		dims = dims[1:]
	}
	return append([]int{samples}, dims...)
}

// outputDtype returns the dtype that holds the values of an output.
func outputDtype(p plan.Port) dtype {
	if p.Type != onnx.String {
		return cmp.Or(numericDtypes[p.Type], numericDtypes[onnx.Float32])
	}
	longest := 1
	for _, s := range p.Strings {
		longest = max(longest, utf8.RuneCountInString(s))
	}
	return dtype{'U', 4 * longest}
}

// appendTensor appends the elements of t as elements of type d, which is its outputDtype.
func (d dtype) appendTensor(to []byte, t *Tensor) []byte {
	if d.kind == 'f' && d.width == t.Port.Encoding.Bytes() {
		return append(to, t.Data...)
	}
	for i := range t.Len() {
		switch d.kind {
		case 'U':
			to = d.appendString(to, t.Text(i))
		case 'f':
			to = d.appendFloat(to, t.Float(i))
		default:
			to = binary.LittleEndian.AppendUint64(to, uint64(t.Int(i)))[:len(to)+d.width]
		}
	}
	return to
}

func (d dtype) appendFloat(to []byte, x float64) []byte {
	switch d.width {
	case 2:
		return binary.LittleEndian.AppendUint16(to, float16.Fromfloat32(float32(onnx.RoundToFloat16(x))).Bits())
	case 4:
		return binary.LittleEndian.AppendUint32(to, math.Float32bits(float32(x)))
	}
	return binary.LittleEndian.AppendUint64(to, math.Float64bits(x))
}

func (d dtype) appendString(to []byte, s string) []byte {
	end := len(to) + d.width
	for _, r := range s {
		to = binary.LittleEndian.AppendUint32(to, uint32(r))
	}
	return append(to, make([]byte, max(end-len(to), 0))...)[:end]
}

// npySink writes the only output as an .npy file. Such a file cannot name its rows, so a sample
// without a result gets a row of NaN, which keeps the others at their indices.
type npySink struct {
	dtype
	out      io.Writer
	elements int // per sample
	samples  *Samples
	next     int // index in the input of the next row
	row      []byte
}

func newNPYSink(w io.Writer, p plan.Port, s *Samples) (*npySink, error) {
	n := &npySink{dtype: outputDtype(p), out: w, elements: p.Count(), samples: s}
	_, err := w.Write(n.header(stackedDims(p.Dims, s.inputCount())))
	return n, err
}

func (n *npySink) write(i int, outputs []Tensor) error {
	if err := n.fillUpTo(n.samples.inputIndex(i)); err != nil {
		return err
	}
	n.row = n.appendTensor(n.row[:0], &outputs[0])
	n.next++
	_, err := n.out.Write(n.row)
	return err
}

func (n *npySink) fillUpTo(sample int) error {
	for ; n.next < sample; n.next++ {
		if _, err := n.out.Write(slices.Repeat(n.appendFloat(nil, math.NaN()), n.elements)); err != nil {
			return err
		}
	}
	return nil
}

func (n *npySink) finish() error { return n.fillUpTo(n.samples.inputCount()) }

// npzSink writes an .npz archive with one array per output. The entries of an archive follow each
// other, so all arrays but the first are collected in temporary files.
type npzSink struct {
	archive *zip.Writer
	arrays  []npzArray
	samples *Samples
	skipped []int
	row     []byte
}

type npzArray struct {
	dtype
	name  string
	out   *bufio.Writer
	spool *os.File // nil for the first array
}

func newNPZSink(w io.Writer, ports []plan.Port, s *Samples, skipped []int) (*npzSink, error) {
	z := &npzSink{archive: zip.NewWriter(w), samples: s, skipped: skipped}
	for i, p := range ports {
		a := npzArray{dtype: outputDtype(p), name: p.Name}
		var err error
		if i == 0 {
			w, err = z.create(a.name)
		} else {
			a.spool, err = os.CreateTemp("", "shardy-output-")
			w = a.spool
		}
		if err != nil {
			return z, err
		}
		a.out = bufio.NewWriter(w)
		z.arrays = append(z.arrays, a)
		if _, err := a.out.Write(a.header(stackedDims(p.Dims, s.Count-len(skipped)))); err != nil {
			return z, err
		}
	}
	return z, nil
}

func (z *npzSink) create(name string) (io.Writer, error) {
	return z.archive.CreateHeader(&zip.FileHeader{Name: name + ".npy", Method: zip.Store})
}

func (z *npzSink) write(_ int, outputs []Tensor) error {
	for i, a := range z.arrays {
		z.row = a.appendTensor(z.row[:0], &outputs[i])
		if _, err := a.out.Write(z.row); err != nil {
			return err
		}
	}
	return nil
}

func (z *npzSink) finish() error {
	for _, a := range z.arrays {
		if err := a.out.Flush(); err != nil {
			return err
		}
		if a.spool == nil {
			continue
		}
		w, err := z.create(a.name)
		if err == nil {
			_, err = io.Copy(w, io.NewSectionReader(a.spool, 0, math.MaxInt64))
		}
		if err != nil {
			return err
		}
	}
	if s := z.samples; s.idColumn != "" || s.names != nil || len(z.skipped)+len(s.Skipped) > 0 {
		if err := z.writeNames(); err != nil {
			return err
		}
	}
	return z.archive.Close()
}

// writeNames adds the array that says to which sample each row belongs.
func (z *npzSink) writeNames() error {
	entry := cmp.Or(z.samples.idColumn, "sample")
	for slices.ContainsFunc(z.arrays, func(a npzArray) bool { return a.name == entry }) {
		entry += "_"
	}
	d := dtype{'U', 4}
	err := z.eachName(func(name string) error {
		d.width = max(d.width, 4*utf8.RuneCountInString(name))
		return nil
	})
	if err != nil {
		return err
	}
	w, err := z.create(entry)
	if err != nil {
		return err
	}
	if _, err := w.Write(d.header([]int{z.samples.Count - len(z.skipped)})); err != nil {
		return err
	}
	return z.eachName(func(name string) error {
		z.row = d.appendString(z.row[:0], name)
		_, err := w.Write(z.row)
		return err
	})
}

func (z *npzSink) eachName(f func(name string) error) error {
	for i := range z.samples.Count {
		if _, skipped := slices.BinarySearch(z.skipped, i); skipped {
			continue
		}
		name, err := z.samples.unicodeName(i)
		if err == nil {
			err = f(name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Close removes the temporary files.
func (z *npzSink) Close() (err error) {
	for _, a := range z.arrays {
		if a.spool != nil {
			err = errors.Join(err, a.spool.Close(), os.Remove(a.spool.Name()))
		}
	}
	z.arrays = nil
	return err
}
