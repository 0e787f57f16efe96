package dataset

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/boxes"
)

// ResultOptions configures a [ResultWriter].
type ResultOptions struct {
	Format      string // "csv", "tsv", "json", "npy", "npz" or "png"; if empty, the extension of FileName decides
	FileName    string // the name of the output file
	Top         int    // the number of best classes per sample; 0 writes all numbers, and a negative value selects the default
	ClassesFile string // a file with one class name or letter per line; may be empty unless Text is set
	Text        bool   // decode each output as a line of text; see DecodeLine

	Boxes *boxes.Decoder // if set, the outputs are written as the boxes that it finds, and ClassesFile is not read

	Pixels   string // the value of --output-pixels
	Operator string // computes the first output
}

// A ResultWriter formats the network's outputs for each sample as they arrive. Its exported fields
// must be set before the first result.
type ResultWriter struct {
	Out         io.Writer
	Format      string
	PaddedCount int // number of results including the padding that follows the last sample
	// Skipped lists, in ascending order, the samples that have no result.
	Skipped []int
	// PNG is nil unless that is the format.
	PNG *PNGWriter

	ports   []plan.Port
	portsOf func(sample int) []plan.Port // nil if all samples have the same
	samples *Samples
	layout  layout // nil until Begin, unless an option selects one
	// defaultTop is set if the user has not chosen between the best class and all scores.
	defaultTop bool

	splitter *Splitter
	skipped  int // number of elements of Skipped that splitter has passed
	written  int // number of results that sink has received
	buffered *bufio.Writer
	sink     sink
}

// A layout arranges the outputs of sample i as rows of a table or as fields of a JSON document. The
// sink adds the sample's name to both.
type layout interface {
	columns() []string
	// rows returns cells that are ready to be written: text must have passed through TextCell.
	rows(i int, outputs []Tensor) ([][]string, error)
	fields(i int, outputs []Tensor) (map[string]any, error)
}

// A sink writes results in one file format.
type sink interface {
	write(i int, outputs []Tensor) error
	finish() error
}

// NewResultWriter returns a writer for the results of a network with the given outputs. It refuses
// a format that cannot hold them.
func NewResultWriter(outputs []plan.Port, o ResultOptions) (r *ResultWriter, err error) {
	r = &ResultWriter{ports: outputs, defaultTop: o.Top < 0}
	if r.Format, err = resultFormat(o); err != nil {
		return nil, err
	}
	switch {
	case r.Format == "png" && (o.Boxes != nil || o.Text || o.Top > 0 || o.ClassesFile != ""):
		err = inputErrorf("--boxes, --text, --top and --classes require the csv or json format")
	case r.Format == "png":
		r.PNG, err = newPNGWriter(outputs, o)
	case o.Pixels != "":
		err = inputErrorf("--output-pixels requires the png format")
	case o.Boxes != nil && r.writesArrays():
		err = inputErrorf("--boxes requires the csv or json format")
	case o.Boxes != nil:
		r.layout = &boxLayout{decoder: o.Boxes}
	case o.Text:
		r.layout, err = newLineLayout(outputs, o)
		if r.writesArrays() {
			err = inputErrorf("--text requires the csv or json format")
		}
	case o.Top > 0 && r.writesArrays():
		err = inputErrorf("--top requires the csv or json format")
	case o.Top > 0 || o.ClassesFile != "":
		r.layout, err = newClassLayout(outputs, o)
	default:
		err = r.checkOutputs()
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// unwrittenExtensions are the extensions of common formats that a user may expect, but that this
// package does not write.
var unwrittenExtensions = strings.Fields("7z arrow avro bin bz2 db feather gz h5 hdf5 html jpeg jpg mat msgpack ods onnx orc " +
	"parquet pb pdf pickle pkl pq pt pth rds safetensors sqlite tar tgz tif tiff wav webp xls xlsx xml xz yaml yml zip zst")

func resultFormat(o ResultOptions) (string, error) {
	formats := []string{"csv", "tsv", "json", "npy", "npz", "png"}
	extension := strings.TrimPrefix(strings.ToLower(filepath.Ext(o.FileName)), ".")
	switch {
	case slices.Contains(formats, cmp.Or(o.Format, extension)):
		return cmp.Or(o.Format, extension), nil
	case o.Format != "":
		return "", inputErrorf("--format %s: want csv, tsv, json, npy, npz or png", o.Format)
	case extension == "jsonl" || extension == "ndjson":
		return "json", nil
	case slices.Contains(unwrittenExtensions, extension):
		return "", inputErrorf("--output %s: results cannot be written as .%s: "+
			"use .csv, .tsv, .jsonl, .npy, .npz or .png, or set --format", o.FileName, extension)
	}
	return "csv", nil
}

// IsJSON reports whether the options select the only format that holds any output of varying shape.
func (o ResultOptions) IsJSON() bool {
	format, err := resultFormat(o)
	return err == nil && format == "json"
}

// IsPNG reports whether the options select images.
func (o ResultOptions) IsPNG() bool {
	format, err := resultFormat(o)
	return err == nil && format == "png"
}

// VaryShapes says that the shapes of the outputs differ between samples. It must be called before Begin, and refuses a
// format that cannot hold them.
func (r *ResultWriter) VaryShapes(portsOf func(sample int) []plan.Port) error {
	_, isLine := r.layout.(lineLayout)
	if !isLine && r.PNG == nil && (r.Format != "json" || r.layout != nil) {
		return inputErrorf("the shapes of the outputs depend on the size of each image: " +
			"write all values with --format json or png, decode them with --text, or fix the --size")
	}
	r.portsOf = portsOf
	r.defaultTop = false
	return nil
}

func (r *ResultWriter) writesArrays() bool { return r.Format == "npy" || r.Format == "npz" }

// checkOutputs returns an error if the format cannot hold all elements of the outputs.
func (r *ResultWriter) checkOutputs() error {
	for _, p := range r.ports {
		if p.Variable && r.Format != "json" {
			return inputErrorf("the shape of output %q depends on the sample, which the %s format cannot hold: use --format json", p.Name, r.Format)
		}
	}
	if r.Format == "npy" && len(r.ports) > 1 {
		return inputErrorf("the network has %d outputs, but an .npy file holds only one: use an .npz file or --format json", len(r.ports))
	}
	return nil
}

// CheckSkipping returns an error if the format cannot show that a sample has no result.
func (r *ResultWriter) CheckSkipping() error {
	if r.Format == "npy" && outputDtype(r.ports[0]).kind != 'f' {
		return inputErrorf("an .npy file of type %s cannot mark the samples that --max-failures omits: use an .npz file", r.ports[0].Type)
	}
	return nil
}

// Begin sets the samples whose results will be written, and the network's outputs, which replace
// those given to [NewResultWriter]. It must be called before Write.
func (r *ResultWriter) Begin(s *Samples, ports []plan.Port) {
	r.samples, r.ports = s, ports
	r.resetSplitter()
	if l, ok := r.layout.(*boxLayout); ok {
		l.samples = s
	}
	switch {
	case r.layout != nil:
	case r.defaultTop && s.Images != nil && hasScoreVector(ports):
		r.layout = &classLayout{top: 1, names: ports[0].Keys}
	default:
		r.layout = outputLayout(ports)
	}
}

// Reset forgets the results since Begin, and writes the following ones to out.
func (r *ResultWriter) Reset(out io.Writer) error {
	err := r.Close()
	r.Out = out
	r.sink = nil
	r.written = 0
	r.resetSplitter()
	return err
}

// Write consumes the outputs of the chunks, which must be written in order.
func (r *ResultWriter) Write(data []byte) (int, error) { return r.splitter.Write(data) }

func (r *ResultWriter) resetSplitter() {
	r.skipped = 0
	r.splitter = NewSplitter(r.ports, r.writeNext)
	if r.portsOf != nil {
		r.splitter.portsOf = func(position int) []plan.Port {
			return r.portsOf(min(r.sampleAt(position), r.samples.Count-1)) // writeNext refuses a surplus result.
		}
	}
}

// sampleAt returns the sample whose result has the given position in the stream. Positions must not decrease.
func (r *ResultWriter) sampleAt(position int) int {
	for r.skipped < len(r.Skipped) && r.Skipped[r.skipped] == position+r.skipped {
		r.skipped++
	}
	return position + r.skipped
}

// writeNext writes the result at the given position in the stream.
func (r *ResultWriter) writeNext(position int, outputs []Tensor) error {
	switch i := r.sampleAt(position); {
	case i < r.samples.Count:
		return r.WriteResult(i, outputs)
	case i < r.PaddedCount:
		return nil
	}
	return errors.New("there are more results than samples")
}

// WriteResult writes the outputs of sample i. It is the alternative to Write for a caller that
// decodes the results itself, and must be called in ascending order of i.
func (r *ResultWriter) WriteResult(i int, outputs []Tensor) error {
	if err := r.openSink(); err != nil {
		return err
	}
	r.written++
	return r.sink.write(i, outputs)
}

func (r *ResultWriter) openSink() (err error) {
	if r.sink != nil {
		return nil
	}
	if len(r.Skipped) > 0 || r.samples.inputCount() > r.samples.Count {
		if err := r.CheckSkipping(); err != nil {
			return err
		}
	}
	r.buffered = bufio.NewWriterSize(r.Out, 1<<16)
	switch r.Format {
	case "npy":
		r.sink, err = newNPYSink(r.buffered, r.ports[0], r.samples)
	case "npz":
		r.sink, err = newNPZSink(r.buffered, r.ports, r.samples, r.Skipped)
	case "png":
		r.sink = r.PNG.open(r.buffered)
	case "json":
		r.sink = newJSONSink(r.buffered, r.layout, r.samples)
	default:
		r.sink, err = newTableSink(r.buffered, r.Format, r.layout, r.samples)
	}
	return err
}

// HasWritten reports whether exactly that many results have arrived, and no part of another.
func (r *ResultWriter) HasWritten(results int) bool {
	return len(r.splitter.partial) == 0 && r.written == results
}

// Finish checks that all results have arrived and flushes the output.
func (r *ResultWriter) Finish() error {
	if !r.HasWritten(r.samples.Count - len(r.Skipped)) {
		return errResultCount
	}
	if err := r.openSink(); err != nil {
		return err
	}
	if err := r.sink.finish(); err != nil {
		return err
	}
	return r.buffered.Flush()
}

// Close removes the writer's temporary files. It does not close Out.
func (r *ResultWriter) Close() error {
	if c, ok := r.sink.(io.Closer); ok {
		return c.Close()
	}
	return nil
}
