package inference

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
)

var familiesDir = flag.String("families", "testdata/families", "directory of the archives that TestFamilies runs")

// A family is a tiny model from a real exporter, with samples and onnxruntime's results. The
// scripts in testdata/families/export write it.
type family struct {
	name         string
	model, input []byte

	InputFile string  `json:"input"`
	Tolerance float64 // relative to the largest magnitude in an output
	Results   []map[string]recordedOutput
}

// A recordedOutput has its elements in row-major order, in either Floats or Exact.
type recordedOutput struct {
	Shape  []int
	Keys   []string // set if the output is a map
	Floats []float64
	Exact  []any // integers or strings
}

func readFamilies(t *testing.T) (all []family) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(*familiesDir, "*.zip"))
	if len(paths) == 0 {
		t.Fatal("no archives in " + *familiesDir)
	}
	for _, path := range paths {
		archive, err := zip.OpenReader(path)
		if err != nil {
			t.Fatal(err)
		}
		defer archive.Close()
		read := func(name string) []byte {
			data, err := fs.ReadFile(archive, name)
			if err != nil {
				t.Fatalf("%s: %v", path, err)
			}
			return data
		}
		f := family{name: strings.TrimSuffix(filepath.Base(path), ".zip"), model: read("model.onnx")}
		if err := json.Unmarshal(read("expected.json"), &f); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		f.input = read(f.InputFile)
		all = append(all, f)
	}
	return all
}

// TestFamilies takes each family from its input file to the JSON results, without an orchestrator.
func TestFamilies(t *testing.T) {
	soaktest.SkipShort(t)
	w := newFamilyWorker(t)
	for _, f := range readFamilies(t) {
		t.Run(f.name, func(t *testing.T) {
			lines := slices.Collect(bytes.Lines(f.compute(t, w)))
			if len(lines) != len(f.Results) {
				t.Fatalf("got %d results, want %d", len(lines), len(f.Results))
			}
			worst := 0.0
			for i, line := range lines {
				var got struct{ Outputs map[string]any }
				if err := json.Unmarshal(line, &got); err != nil || len(got.Outputs) != len(f.Results[i]) {
					t.Fatalf("sample %d has the result %s, want %d outputs (%v)", i+1, line, len(f.Results[i]), err)
				}
				for name, want := range f.Results[i] {
					off, err := want.compare(got.Outputs[name], f.Tolerance)
					if worst = max(worst, off); err != nil {
						t.Errorf("sample %d, output %s: %v", i+1, name, err)
					}
				}
			}
			t.Logf("the largest relative difference is %.1e", worst)
		})
	}
}

// compute returns what "shardy infer --format json" writes for the family.
func (f *family) compute(t *testing.T, w *familyWorker) []byte {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ws, flags := newWorkspace(), &Request{}
	ws.In = bytes.NewReader(f.input)
	flags.Input = "-"
	n, err := NewNetwork(ws, "model.onnx", f.model, NetworkOptions{})
	must(err)
	in, err := openInput(ws, n, flags)
	must(err)
	defer in.Close()
	must(n.planError())
	samples, err := readSamples(ws, n, in, flags)
	must(err)
	work, err := n.newWorkload(samples, defaultCapacity, 0)
	must(err)
	batch, err := work.batch(&flags.Request)
	must(err)
	run := w.load(t, n.stages[0].plan, batch.Module, flags.Fuel)

	var out bytes.Buffer
	writer, err := dataset.NewResultWriter(n.plan.Outputs, dataset.ResultOptions{Format: "json"})
	must(err)
	writer.Out = &out
	writer.Begin(samples, n.plan.Outputs)
	var fuel uint64
	start := run(nil).FuelUsed
	for i := range batch.Sizes {
		chunk, err := batch.Load(i)
		must(err)
		res := run(chunk)
		fuel += res.FuelUsed - start
		_, err = writer.Write(res.Output)
		must(err)
	}
	must(writer.Finish())
	checkFuel(t, fuel/uint64(samples.Count), n.stages[0].cost().fuel)
	return out.Bytes()
}

// A familyWorker runs chunks in the sandbox. Compiling a program takes far longer than computing a
// family, so most families share one program that reads the plan from its input.
type familyWorker struct {
	box         *sandbox.Sandbox
	interpreter [32]byte
}

func newFamilyWorker(t *testing.T) *familyWorker {
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { box.Close() })
	program, memory := interpreter.Interpreter(32 << 20)
	if program, err = link.Bind(program, link.Settings{Memory: memory + 16<<20}); err != nil {
		t.Fatal(err)
	}
	w := &familyWorker{box: box}
	w.interpreter = w.admit(t, program)
	return w
}

func (w *familyWorker) admit(t *testing.T, program []byte) [32]byte {
	form, err := link.Prepare(program, false)
	if err != nil {
		t.Fatal(err)
	}
	name := wasm.Name(form.Metered)
	if err := w.box.Load(t.Context(), name, form.Metered); err != nil {
		t.Fatal(err)
	}
	return name
}

// load returns a function that computes a chunk. If the size of an output is only an estimate, it
// runs the program that workers would receive, whose memory depends on that estimate.
func (w *familyWorker) load(t *testing.T, p *plan.Plan, program []byte, fuel uint64) func(chunk []byte) sandbox.Result {
	name := w.interpreter
	prefix := make([]byte, p.Size())
	if _, err := p.ReadAt(prefix, 0); err != nil {
		t.Fatal(err)
	}
	if slices.ContainsFunc(p.Outputs, func(out plan.Port) bool { return out.Variable }) {
		name, prefix = w.admit(t, program), nil
	}
	return func(chunk []byte) sandbox.Result {
		res, err := w.box.Run(t.Context(), sandbox.Task{Module: name, Input: slices.Concat(prefix, chunk), FuelLimit: fuel})
		if err != nil || res.Status != sandbox.OK {
			t.Fatal(err, res.Status, res.Detail, res.Errors)
		}
		return res
	}
}

// checkFuel fails if a sample needs so much more fuel than estimated that a full chunk would come
// close to its limit.
func checkFuel(t *testing.T, used, estimate uint64) {
	t.Helper()
	t.Logf("a sample uses %d fuel, %d%% of the estimate", used, 100*used/estimate)
	if used > 2*estimate {
		t.Errorf("a sample uses %d fuel, but the estimate is %d", used, estimate)
	}
}

// compare compares a decoded JSON value with the output, and returns their largest difference
// relative to the output's largest magnitude.
func (o recordedOutput) compare(value any, tolerance float64) (off float64, err error) {
	got, err := o.flatten(value)
	if err != nil {
		return 0, err
	}
	if o.Floats == nil {
		if !slices.Equal(got, o.Exact) {
			err = fmt.Errorf("got %v, want %v", got, o.Exact)
		}
		return 0, err
	}
	largest := math.SmallestNonzeroFloat64
	for _, want := range o.Floats {
		largest = max(largest, math.Abs(want))
	}
	for i, want := range o.Floats {
		x, ok := got[i].(float64)
		if off = max(off, math.Abs(x-want)/largest); !ok || off > tolerance {
			return off, fmt.Errorf("element %d is %v, want %v", i, got[i], want)
		}
	}
	return off, nil
}

// flatten returns the elements of a decoded JSON value, which must have the output's shape or keys.
func (o recordedOutput) flatten(value any) (elements []any, err error) {
	elements = []any{value}
	for _, size := range o.Shape {
		var inner []any
		for _, e := range elements {
			list, ok := e.([]any)
			if object, isObject := e.(map[string]any); isObject && len(object) == len(o.Keys) {
				for _, key := range o.Keys {
					list, ok = append(list, object[key]), true
				}
			}
			if !ok || len(list) != size {
				return nil, fmt.Errorf("got %v, want the shape %v and the keys %q", value, o.Shape, o.Keys)
			}
			inner = append(inner, list...)
		}
		elements = inner
	}
	return elements, nil
}

func TestManualListsFamilies(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/reference/networks.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(manual), "## Model families")
	section, _, _ = strings.Cut(section, "\n## ")
	var listed, tested []string
	for _, row := range regexp.MustCompile("(?m)^\\| `([^`]+)` \\|.*\\| (\\S+) \\|\r?$").FindAllStringSubmatch(section, -1) {
		tolerance, err := strconv.ParseFloat(row[2], 64)
		if err != nil {
			t.Error(err)
		}
		listed = append(listed, fmt.Sprint(row[1], " ", tolerance))
	}
	for _, f := range readFamilies(t) {
		tested = append(tested, fmt.Sprint(f.name, " ", f.Tolerance))
	}
	slices.Sort(listed)
	slices.Sort(tested)
	if !slices.Equal(listed, tested) {
		t.Errorf("the manual lists the families and tolerances\n%q, but the test has\n%q", listed, tested)
	}
}
