package dataset

import (
	"archive/zip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// arraySource is an .npy file, or an .npz archive that has an array named after each input.
type arraySource struct {
	in      *inputFile
	archive *zip.Reader // nil for an .npy file
	opened  map[*zip.File]*array
	single  *array // nil for an archive
}

func openSingleArray(in *inputFile) (*arraySource, error) {
	a, err := openArray(in.name, in, in.size)
	return &arraySource{in: in, single: a}, err
}

func openArchive(in *inputFile) (*arraySource, error) {
	z, err := zip.NewReader(in, in.size)
	if err != nil {
		return nil, inputErrorf("%s: %w", in.name, err)
	}
	for _, f := range z.File {
		if strings.HasPrefix(f.Name, "xl/") || f.Name == "content.xml" {
			return nil, spreadsheetError(in.name)
		}
	}
	return &arraySource{in: in, archive: z, opened: map[*zip.File]*array{}}, nil
}

func spreadsheetError(name string) error {
	return inputErrorf("%s is a spreadsheet (.xlsx, .xls or .ods), which is not supported: save the sheet as CSV", name)
}

// arrayFor returns the array for one of the named inputs.
func (s *arraySource) arrayFor(input string, inputs []string) (*array, error) {
	if s.single != nil {
		if len(inputs) > 1 {
			return nil, inputErrorf("the network has %d inputs (%s): save them in one file with numpy.savez", len(inputs), listNames(inputs))
		}
		return s.single, nil
	}
	var names []string
	for _, f := range s.archive.File {
		names = append(names, strings.TrimSuffix(f.Name, ".npy"))
	}
	at := slices.Index(names, input)
	if len(inputs) == 1 && len(names) == 1 {
		at = 0
	}
	if at < 0 {
		return nil, inputErrorf("%s has no array %q: it has %s, and the network expects %s", s.in.name, input, listNames(names), listNames(inputs))
	}
	f := s.archive.File[at]
	if s.opened[f] == nil {
		name := s.in.name + ": " + strconv.Quote(names[at])
		from, size, err := s.openEntry(f)
		if err != nil {
			return nil, inputErrorf("%s: %w", name, err)
		}
		if s.opened[f], err = openArray(name, from, size); err != nil {
			return nil, err
		}
	}
	return s.opened[f], nil
}

// openEntry verifies the checksum of an entry of the archive, and returns a random-access reader and
// the entry's size. It extracts a compressed entry to a temporary file.
func (s *arraySource) openEntry(f *zip.File) (io.ReaderAt, int64, error) {
	if f.Method == zip.Store {
		at, err := f.DataOffset()
		if err != nil {
			return nil, 0, err
		}
		part, sum := io.NewSectionReader(s.in, at, int64(min(f.CompressedSize64, uint64(s.in.size)))), crc32.NewIEEE()
		size, err := io.Copy(sum, part)
		if err == nil && sum.Sum32() != f.CRC32 {
			err = zip.ErrChecksum
		}
		return part, size, err
	}
	r, err := f.Open()
	if err != nil {
		return nil, 0, err
	}
	defer r.Close()
	part, err := s.in.derive(r)
	if err != nil {
		return nil, 0, err
	}
	return part, part.size, nil
}

func (s *arraySource) shapes(inputs []onnx.Value, given map[string][]int) (map[string][]int, error) {
	var names []string
	for _, v := range inputs {
		names = append(names, v.Name)
	}
	shapes := map[string][]int{}
	for _, v := range inputs {
		if given[v.Name] != nil || !hasOpenShape(v) {
			continue
		}
		a, err := s.arrayFor(v.Name, names)
		if err != nil {
			return nil, err
		}
		if slices.Contains(a.dims, 0) {
			return nil, inputErrorf("%s has no samples: its shape is %s", a.name, FormatDims(a.dims))
		}
		if shapes[v.Name] = sampleShape(v, a.dims); shapes[v.Name] == nil {
			return nil, inputErrorf("%s: an array of shape %s does not match input %q, which has shape %s", a.name, FormatDims(a.dims), v.Name, plan.Shape(v))
		}
	}
	return shapes, nil
}

// sampleShape returns the shape of one sample for input v in an array of shape dims, or nil if they
// do not match.
func sampleShape(v onnx.Value, dims []int) []int {
	var shape []int
	switch {
	case v.Any:
		return append([]int{1}, dims[min(1, len(dims)):]...)
	case len(dims) == len(v.Dims):
		shape = append([]int{max(int(v.Dims[0].Size), 1)}, dims[1:]...)
	case len(dims) == len(v.Dims)+1:
		shape = slices.Clone(dims[1:])
	case len(dims) == len(v.Dims)-1:
		shape = append([]int{1}, dims...)
	default:
		return nil
	}
	for i, d := range v.Dims {
		if d.Size > 0 && d.Size != int64(shape[i]) {
			return nil
		}
	}
	return shape
}

func (s *arraySource) samples(r *Reader) (*Samples, error) {
	var names []string
	for _, p := range r.Inputs {
		names = append(names, p.Name)
	}
	var inputs arrayInputs
	count := 0
	for i, p := range r.Inputs {
		a, err := s.arrayFor(p.Name, names)
		if err != nil {
			return nil, err
		}
		in := arrayInput{a, newEncoder(p)}
		n, err := in.countSamples()
		switch {
		case err != nil:
			return nil, err
		case n == 0:
			return nil, inputErrorf("%s has no samples", a.name)
		case i > 0 && n != count:
			return nil, inputErrorf("%s has %d samples, but the previous input has %d", a.name, n, count)
		}
		if err := a.makeRowMajor(s.in); err != nil {
			return nil, err
		}
		if err := in.checkValues(); err != nil {
			return nil, err
		}
		inputs, count = append(inputs, in), n
	}
	samples := &Samples{Count: count, Read: inputs.read}
	if s.archive != nil {
		for _, f := range s.archive.File {
			if s.opened[f] == nil {
				samples.Notes = append(samples.Notes, fmt.Sprintf("ignoring %q in %s: the network has no such input", f.Name, s.in.name))
			}
		}
	}
	return samples, nil
}

// An arrayInput is an array with the encoder of the input that it supplies.
type arrayInput struct {
	*array
	*encoder
}

// countSamples returns the number of samples in the array, which may be a single sample, or several
// stacked along the first axis.
func (in arrayInput) countSamples() (int, error) {
	dims, want := in.dims, in.port.Dims
	switch {
	case slices.Equal(dims, want) || slices.Equal(append([]int{1}, dims...), want):
		return 1, nil
	case len(dims) == len(want) && slices.Equal(dims[1:], want[1:]) && dims[0]%want[0] == 0:
		return dims[0] / want[0], nil
	case len(dims) == len(want)+1 && slices.Equal(dims[1:], want), len(dims) == 1 && in.port.Count() == 1:
		return dims[0], nil
	}
	return 0, inputErrorf("%s: an array of shape %s does not match input %q, which has shape %s", in.name, FormatDims(dims), in.port.Name, FormatDims(want))
}

// checkValues reports a value that the input cannot hold, so that nothing is computed in vain.
func (in arrayInput) checkValues() error {
	switch wantStrings := in.port.Type == onnx.String; {
	case in.isString() && !wantStrings:
		return inputErrorf("%s holds strings, but input %q has type %s", in.name, in.port.Name, in.port.Type)
	case !in.isString() && wantStrings:
		return inputErrorf("%s holds numbers, but input %q takes strings: convert it with astype(str)", in.name, in.port.Name)
	case wantStrings || in.dtype == numericDtypes[in.port.Type] && in.kind != 'b':
		return nil
	}
	const block = 1 << 16
	for at, count := 0, elementCount(in.dims); at < count; at += block {
		if _, err := in.encode(at, min(block, count-at)); err != nil {
			return err
		}
	}
	return nil
}

// encode returns count elements, starting at index first, in the input's encoding.
func (in arrayInput) encode(first, count int) ([]byte, error) {
	data, err := in.read(first, count)
	size := in.port.Encoding.Bytes()
	sameBytes := in.dtype == numericDtypes[in.port.Type] && in.width == size && in.order == binary.LittleEndian && (in.kind == 'f' || size == 8)
	if err != nil || sameBytes {
		return data, err
	}
	out := make([]byte, 0, count*size)
	for i := range count {
		if out, err = in.appendElement(out, in.encoder, data[i*in.width:][:in.width]); err != nil {
			return nil, inputErrorf("%s: element %s: %w", in.name, formatIndex(in.dims, first+i), err)
		}
	}
	return out, nil
}

// formatIndex formats the position of an element as NumPy indexes it.
func formatIndex(dims []int, at int) string {
	parts := make([]string, len(dims))
	for i, d := range slices.Backward(dims) {
		parts[i], at = strconv.Itoa(at%d), at/d
	}
	return "[" + strings.Join(parts, ", ") + "]"
}

type arrayInputs []arrayInput

// read implements [Samples.Read].
func (inputs arrayInputs) read(at, count int) (all []byte, err error) {
	parts := make([][]byte, len(inputs))
	for j, in := range inputs {
		if parts[j], err = in.encode(at*in.port.Count(), count*in.port.Count()); err != nil {
			return nil, err
		}
	}
	if len(parts) == 1 {
		return parts[0], nil
	}
	for i := range count {
		for _, part := range parts {
			size := len(part) / count
			all = append(all, part[i*size:][:size]...)
		}
	}
	return all, nil
}
