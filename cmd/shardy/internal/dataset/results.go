package dataset

import (
	"bufio"
	"encoding/binary"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/network/plan"
)

// FormatDims formats a shape for messages, for example as "1x3x224x224".
func FormatDims(dims []int) string {
	if len(dims) == 0 {
		return "scalar"
	}
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(dims), "[]"), " ", "x")
}

// A ResultWriter formats the network's output for each sample as it arrives.
type ResultWriter struct {
	Out         io.Writer
	Format      string
	top         int
	classes     []string
	letters     []string // with --text, the letter of each class; class 0 is the CTC blank
	ports       []plan.Port
	samples     *Samples
	PaddedCount int // number of results including the padding that follows the last sample
	splitter    *SampleSplitter
	buffered    *bufio.Writer
	table       *csv.Writer
}

// ResultOptions configures a [ResultWriter].
type ResultOptions struct {
	Format      string // "csv", "json" or "npy"; if empty, the extension of FileName decides
	FileName    string // the name of the output file
	Top         int    // the number of best classes per sample; 0 writes all numbers, and a negative value selects the default
	ClassesFile string // a file with one class name or letter per line; may be empty unless Text is set
	Text        bool   // decode each output as a line of text; see DecodeLine
}

// NewResultWriter returns a writer for the results of a network with the given outputs.
func NewResultWriter(outputs []plan.Port, o ResultOptions) (*ResultWriter, error) {
	r := &ResultWriter{Format: o.Format, top: o.Top, ports: outputs}
	if r.Format == "" {
		if r.Format = strings.TrimPrefix(strings.ToLower(filepath.Ext(o.FileName)), "."); r.Format != "json" && r.Format != "npy" && r.Format != "jsonl" {
			r.Format = "csv"
		}
		r.Format = strings.TrimSuffix(r.Format, "l")
	}
	if !slices.Contains([]string{"csv", "json", "npy"}, r.Format) {
		return nil, inputErrorf("--format %s: want csv, json or npy", r.Format)
	}
	if r.Format == "npy" {
		if len(r.ports) > 1 {
			return nil, inputErrorf("the network has %d outputs, but a NumPy file holds only one: use --format json", len(r.ports))
		}
		if r.top > 0 {
			return nil, inputErrorf("--top requires the csv or json format")
		}
	}
	switch {
	case o.Text:
		if err := r.readLetters(o.ClassesFile); err != nil {
			return nil, err
		}
	case o.ClassesFile != "":
		if err := r.readClasses(o.ClassesFile); err != nil {
			return nil, err
		}
	}
	if r.top > 0 && !r.hasScoreVector() {
		return nil, inputErrorf("--top requires a network that outputs one vector of scores, but this one outputs %s", formatPorts(r.ports))
	}
	return r, nil
}

func formatPorts(ports []plan.Port) string {
	var all []string
	for _, p := range ports {
		all = append(all, p.Name+" ["+FormatDims(p.Dims)+"]")
	}
	return strings.Join(all, ", ")
}

// hasScoreVector reports whether the output of a sample is a single vector, as that of a classifier
// is.
func (r *ResultWriter) hasScoreVector() bool {
	return len(r.ports) == 1 && r.ports[0].Count() > 1 && slices.Max(r.ports[0].Dims) == r.ports[0].Count()
}

// ReadNames returns the lines of a text file, without a byte order mark or line endings.
func ReadNames(file string) ([]string, error) {
	data, err := os.ReadFile(file)
	text := strings.ReplaceAll(strings.TrimPrefix(string(data), "\ufeff"), "\r\n", "\n")
	return strings.Split(strings.TrimSuffix(text, "\n"), "\n"), err
}

func (r *ResultWriter) readClasses(file string) (err error) {
	if r.classes, err = ReadNames(file); err != nil {
		return err
	}
	if want := r.ports[0].Count(); !r.hasScoreVector() || len(r.classes) != want {
		return inputErrorf("--classes: %s has %d names, but the network outputs %s", file, len(r.classes), formatPorts(r.ports))
	}
	if r.top < 0 {
		r.top = 1
	}
	return nil
}

// Begin sets the samples whose results will be written, and the network's outputs, which replace
// those given to [NewResultWriter]. It must be called before Write.
func (r *ResultWriter) Begin(s *Samples, ports []plan.Port) {
	r.samples, r.ports = s, ports
	if r.top < 0 {
		r.top = 0
		if s.Images != nil && r.hasScoreVector() && r.Format != "npy" {
			r.top = 1
		}
	}
	r.top = min(r.top, r.ports[0].Count())
}

// Write consumes the outputs of the chunks, which must be written in order.
func (r *ResultWriter) Write(data []byte) (int, error) {
	if r.buffered == nil {
		if err := r.writeHeader(); err != nil {
			return 0, err
		}
		r.splitter = NewSampleSplitter(r.ports, func(i int, data []byte) error {
			if i >= r.samples.Count {
				if i < r.PaddedCount {
					return nil
				}
				return fmt.Errorf("there are more results than samples")
			}
			return r.writeSample(r.samples.Name(i), data)
		})
	}
	return r.splitter.Write(data)
}

// A SampleSplitter is an io.Writer that splits a stream of network outputs into samples and passes
// each to a callback.
type SampleSplitter struct {
	size    int
	partial []byte // the start of an incomplete sample
	next    int
	handle  func(i int, data []byte) error
}

// NewSampleSplitter returns a splitter that calls handle with the index and the outputs of each sample.
func NewSampleSplitter(ports []plan.Port, handle func(i int, data []byte) error) *SampleSplitter {
	p := &SampleSplitter{handle: handle}
	for _, out := range ports {
		p.size += 4 * out.Count()
	}
	return p
}

func (p *SampleSplitter) Write(data []byte) (int, error) {
	p.partial = append(p.partial, data...)
	at := 0
	for ; len(p.partial)-at >= p.size; at += p.size {
		if err := p.handle(p.next, p.partial[at:at+p.size]); err != nil {
			return 0, err
		}
		p.next++
	}
	p.partial = append(p.partial[:0], p.partial[at:]...)
	return len(data), nil
}

// Finish returns an error unless exactly the given number of samples was written.
func (p *SampleSplitter) Finish(samples int) error {
	if p == nil || p.next != samples || len(p.partial) > 0 {
		return fmt.Errorf("the number of results differs from the number of samples")
	}
	return nil
}

// Finish checks that all results have arrived and flushes the output.
func (r *ResultWriter) Finish() error {
	if err := r.splitter.Finish(max(r.samples.Count, r.PaddedCount)); err != nil {
		return err
	}
	if r.table != nil {
		r.table.Flush()
		if err := r.table.Error(); err != nil {
			return err
		}
	}
	return r.buffered.Flush()
}

func (r *ResultWriter) writeHeader() error {
	r.buffered = bufio.NewWriterSize(r.Out, 1<<16)
	switch r.Format {
	case "npy":
		_, err := r.buffered.Write(ArrayHeader(r.ports[0].Dims, r.samples.Count))
		return err
	case "json":
		return nil
	}
	r.table = csv.NewWriter(r.buffered)
	if r.letters != nil {
		return r.table.Write([]string{"sample", "text", "score"})
	}
	if r.top > 0 {
		return r.table.Write([]string{"sample", "class", "score"})
	}
	head := []string{"sample"}
	for _, p := range r.ports {
		for i := range p.Count() {
			name := p.Name
			if p.Count() > 1 {
				name += "_" + strconv.Itoa(i)
			}
			head = append(head, name)
		}
	}
	return r.table.Write(head)
}

func (r *ResultWriter) writeSample(name string, data []byte) error {
	if r.Format == "npy" {
		_, err := r.buffered.Write(data)
		return err
	}
	numbers := DecodeFloats(data)
	switch {
	case r.letters != nil:
		return r.writeText(name, numbers)
	case r.top > 0:
		return r.writeTopClasses(name, numbers)
	case r.Format == "json":
		outputs := map[string]any{}
		for _, p := range r.ports {
			outputs[p.Name] = nestByShape(p, p.Dims, numbers[:p.Count()])
			numbers = numbers[p.Count():]
		}
		return r.writeJSON(map[string]any{"sample": name, "outputs": outputs})
	}
	row := []string{name}
	for _, p := range r.ports {
		for _, x := range numbers[:p.Count()] {
			row = append(row, formatNumber(x))
		}
		numbers = numbers[p.Count():]
	}
	return r.table.Write(row)
}

// DecodeFloats decodes little-endian float32 values.
func DecodeFloats(data []byte) []float32 {
	numbers := make([]float32, len(data)/4)
	for i := range numbers {
		numbers[i] = math.Float32frombits(binary.LittleEndian.Uint32(data[4*i:]))
	}
	return numbers
}

func formatNumber(x float32) string { return strconv.FormatFloat(float64(x), 'g', -1, 32) }

// writeTopClasses writes the highest scores and their classes. Ties are broken by class index.
func (r *ResultWriter) writeTopClasses(name string, numbers []float32) error {
	type class struct {
		Class string `json:"class"`
		Score any    `json:"score"`
	}
	order := make([]int, len(numbers))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int {
		switch x, y := numbers[a], numbers[b]; {
		case x > y, x == x && y != y: // NaN sorts last
			return -1
		case x < y, x != x && y == y:
			return 1
		}
		return 0
	})
	var all []class
	for _, i := range order[:r.top] {
		c := strconv.Itoa(i)
		if r.classes != nil {
			c = r.classes[i]
		}
		all = append(all, class{c, jsonNumber(numbers[i])})
		if r.Format == "csv" {
			if err := r.table.Write([]string{name, c, formatNumber(numbers[i])}); err != nil {
				return err
			}
		}
	}
	if r.Format == "json" {
		return r.writeJSON(map[string]any{"sample": name, "classes": all})
	}
	return nil
}

func (r *ResultWriter) writeJSON(v any) error {
	line, err := json.Marshal(v)
	if err == nil {
		_, err = r.buffered.Write(append(line, '\n'))
	}
	return err
}

// jsonNumber returns x, or nil if x is NaN or infinite, which JSON cannot represent.
func jsonNumber(x float32) any {
	if f := float64(x); math.IsNaN(f) || math.IsInf(f, 0) {
		return nil
	}
	return x
}

// nestByShape arranges numbers as nested slices of shape dims.
func nestByShape(p plan.Port, dims []int, numbers []float32) any {
	if len(dims) == 0 {
		return jsonNumber(numbers[0])
	}
	out := make([]any, dims[0])
	each := len(numbers) / max(dims[0], 1)
	for i := range out {
		out[i] = nestByShape(p, dims[1:], numbers[i*each:(i+1)*each])
	}
	return out
}
