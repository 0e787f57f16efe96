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

func FormatDims(dims []int) string {
	if len(dims) == 0 {
		return "one number"
	}
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(dims), "[]"), " ", "x")
}

// results writes what a network gave for each sample, as it arrives.
type ResultWriter struct {
	Out         io.Writer
	Format      string
	top         int
	classes     []string
	letters     []string // with --text: of each class; the first is none
	ports       []plan.Port
	samples     *Samples
	PaddedCount int // results with those of no sample, which are last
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
	Text        bool   // decode the outputs as lines of text (CTC)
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
			return nil, inputErrorf("the network has %d outputs, a NumPy file has one: write them as json", len(r.ports))
		}
		if r.top > 0 {
			return nil, inputErrorf("--top is for csv and json")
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
		return nil, inputErrorf("--top: the network does not give one row of numbers, but %s", formatPorts(r.ports))
	}
	return r, nil
}

func formatPorts(ports []plan.Port) string {
	var all []string
	for _, p := range ports {
		all = append(all, p.Name+" of "+FormatDims(p.Dims))
	}
	return strings.Join(all, ", ")
}

// row tells whether a sample gives one row of numbers, as a classifier does.
func (r *ResultWriter) hasScoreVector() bool {
	return len(r.ports) == 1 && r.ports[0].Count() > 1 && slices.Max(r.ports[0].Dims) == r.ports[0].Count()
}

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
		return inputErrorf("--classes: %s has %d names, the network gives %s", file, len(r.classes), formatPorts(r.ports))
	}
	if r.top < 0 {
		r.top = 1
	}
	return nil
}

// begin is told the samples before anything is computed.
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

// Write takes the outputs of the chunks in their order.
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

// parts cuts what arrives into samples.
type SampleSplitter struct {
	size    int
	partial []byte // of a sample that has not arrived whole
	next    int
	handle  func(i int, data []byte) error
}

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

// end says whether the results of all samples have come.
func (p *SampleSplitter) Finish(samples int) error {
	if p == nil || p.next != samples || len(p.partial) > 0 {
		return fmt.Errorf("there are not as many results as samples")
	}
	return nil
}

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

func DecodeFloats(data []byte) []float32 {
	numbers := make([]float32, len(data)/4)
	for i := range numbers {
		numbers[i] = math.Float32frombits(binary.LittleEndian.Uint32(data[4*i:]))
	}
	return numbers
}

func formatNumber(x float32) string { return strconv.FormatFloat(float64(x), 'g', -1, 32) }

// best writes the largest numbers with their classes. Of equal ones the first comes first.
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
		case x > y, x == x && y != y: // what is no number comes last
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

// plainNumber is what JSON has for a number: nothing for infinite ones.
func jsonNumber(x float32) any {
	if f := float64(x); math.IsNaN(f) || math.IsInf(f, 0) {
		return nil
	}
	return x
}

// nested gives numbers their shape.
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
