package dataset

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/projections/tasktable"
)

// writeResults writes a stream of results one byte at a time, and returns the file.
func writeResults(ports []plan.Port, s *Samples, o ResultOptions, stream string, skipped ...int) (_ string, err error) {
	r, err := NewResultWriter(ports, o)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	var out bytes.Buffer
	r.Out, r.Skipped = &out, skipped
	r.Begin(s, ports)
	for i := range len(stream) {
		if _, err := r.Write([]byte{stream[i]}); err != nil {
			return "", err
		}
	}
	err = r.Finish()
	return out.String(), err
}

// classifierResults returns the outputs of a classifier, and its results for two samples.
func classifierResults() ([]plan.Port, string) {
	scores := testPort("p", onnx.Float32, 2)
	scores.Keys = []string{"z", "=a"}
	ports := []plan.Port{testPort("label", onnx.String, 1, "z", "=ä"), scores, testPort("n", onnx.Int64, 1), testPort("-t", onnx.Float64, 1), testPort("b", onnx.Bool, 1)}
	return ports, littleEndian(int64(1), []float32{0.25, 0.75}, int64(1_000_000), 0.1, float32(1),
		int64(0), []float32{1, float32(math.NaN())}, int64(-1<<53-1), -1e-9, float32(0))
}

func TestResultsAsText(t *testing.T) {
	ports, stream := classifierResults()
	const table = "sample,label,p_z,p_=a,n,'-t,b\n'@x,'=ä,0.25,0.75,1000000,0.1,1\n-7,z,1,NaN,-9007199254740993,-1e-09,0\n"
	for file, want := range map[string]string{
		"out": table, "out.TSV": strings.ReplaceAll(table, ",", "\t"),
		"out.jsonl": `{"outputs":{"-t":[[0.1]],"b":[[1]],"label":[["=ä"]],"n":[[1000000]],"p":[{"z":0.25,"=a":0.75}]},"sample":"@x"}
{"outputs":{"-t":[[-1e-9]],"b":[[0]],"label":[["z"]],"n":[[-9007199254740993]],"p":[{"z":1,"=a":null}]},"sample":"-7"}
`,
	} {
		got, err := writeResults(ports, &Samples{Count: 2, names: []string{"@x", "-7"}}, ResultOptions{FileName: file}, stream)
		if err != nil || got != want {
			t.Errorf("%s: %v\n got %s\nwant %s", file, err, got, want)
		}
	}
}

func TestTextStaysTextInSpreadsheets(t *testing.T) {
	for _, text := range []string{"=1+1", "+A1", "-1+1", "@SUM(A1)", "\tx", "\r=1", " =1", "-"} {
		if got := tasktable.TextCell(text); got != "'"+text {
			t.Errorf("TextCell(%q) = %q", text, got)
		}
	}
	for _, text := range []string{"", "a=b", "007", "-1", "+1.5e3", "é"} {
		if got := tasktable.TextCell(text); got != text {
			t.Errorf("TextCell(%q) = %q", text, got)
		}
	}
}

func TestResultsOfVariableShapeAndRefusals(t *testing.T) {
	variable := []plan.Port{{Name: "v", Type: onnx.Int32, Encoding: plan.Int64, Variable: true}}
	classifier, _ := classifierResults()
	asJSON := ResultOptions{Format: "json"}
	for _, c := range []struct {
		ports        []plan.Port
		options      ResultOptions
		stream, want string
	}{
		{variable, asJSON, littleEndian([]uint32{2, 2, 1}, []int64{5, 6}), `{"v":[[5],[6]]}`},
		{variable, asJSON, littleEndian([]uint32{2, 0, 6}), `{"v":[]}`},
		{variable, asJSON, littleEndian([]uint32{1, 2}, int64(5)), "number of results differs"},
		{variable, asJSON, littleEndian([]uint32{1, 0, 1, 0}), "more results than samples"},
		{variable, asJSON, littleEndian([]uint32{9}), "has 9 axes"},
		{variable, asJSON, littleEndian([]uint32{2, math.MaxUint32, 0}), "elements"},
		{variable, ResultOptions{}, "", "the csv format cannot hold: use --format json"},
		{variable, ResultOptions{FileName: "a.npz"}, "", "the npz format cannot hold"},
		{classifier[:1], asJSON, littleEndian(int64(2)), "a string that the network does not contain"},
		{classifier[1:2], ResultOptions{Top: 5}, littleEndian([]float32{float32(math.NaN()), -1}), "1,'=a,-1\n1,z,NaN\n"},
		{classifier, ResultOptions{FileName: "a.npy"}, "", "use an .npz file"},
		{classifier, ResultOptions{FileName: "a.parquet"}, "", "cannot be written as .parquet"},
		{classifier, ResultOptions{Format: "xml"}, "", "want csv, tsv, json, npy, npz or png"},
	} {
		got, err := writeResults(c.ports, &Samples{Count: 1}, c.options, c.stream)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q, want %q", c.options, got, c.want)
		}
	}
}

func TestSkippedSamplesKeepTheOthersInPlace(t *testing.T) {
	ports, stream := floatPorts(1), littleEndian([]float32{5, 6})
	write := func(format string) string {
		file, err := writeResults(ports, &Samples{Count: 5}, ResultOptions{Format: format}, stream, 0, 2, 4)
		if err != nil {
			t.Fatal(err)
		}
		return file
	}
	if got, want := write("csv"), "sample,x\n2,5\n4,6\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	checkReads(t, []readCase{
		{file: write("npy"), ports: ports, want: "NaN|5|NaN|6|NaN"},
		{file: write("npz"), ports: append(floatPorts(1), testPort("sample", onnx.String, 1, "4", "2")), want: "5 1|6 0"},
	})
}

func TestArchiveOfResults(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	ports, stream := classifierResults()
	ports = append(ports, testPort("h", onnx.Float16, 1), testPort("i", onnx.Int8, 1))
	more := littleEndian([]float32{1.5, -3})
	stream = stream[:len(stream)/2] + more + stream[len(stream)/2:] + more
	file, err := writeResults(ports, &Samples{Count: 2, names: []string{"a.png", "b"}}, ResultOptions{FileName: "out.npz"}, stream)
	if err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("temporary files remain: %v, %v", left, err)
	}
	checkReads(t, []readCase{{file: file, ports: ports, want: "1 0.25 0.75 1000000 0.1 1 1.5 -3|0 1 NaN -9007199254740993 -1e-09 0 1.5 -3"}})

	t.Run("numpy", func(t *testing.T) {
		soaktest.NeedExtra(t, soaktest.Variable("ONNX_PYTHON"))
		python, path := os.Getenv("ONNX_PYTHON"), filepath.Join(dir, "out.npz")
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		const script = "import sys, numpy\nfor k, a in numpy.load(sys.argv[1]).items(): print(k, a.dtype, a.shape, ascii(a[0].tolist()), end='|')"
		got, err := exec.CommandContext(t.Context(), python, "-c", script, path).CombinedOutput()
		const want = `label <U2 (2, 1) ['=\xe4']|p float32 (2, 2) [0.25, 0.75]|n int64 (2, 1) [1000000]|-t float64 (2, 1) [0.1]|` +
			"b bool (2, 1) [True]|h float16 (2, 1) [1.5]|i int8 (2, 1) [-3]|sample <U5 (2,) 'a.png'|"
		if err != nil || string(got) != want {
			t.Errorf("%v\n got %s\nwant %s", err, got, want)
		}
	})
}

// Whatever workers return is either refused or written as valid JSON.
func FuzzResults(f *testing.F) {
	ports := []plan.Port{
		{Name: "s", Type: onnx.String, Encoding: plan.Int64, Variable: true, Strings: []string{"a"}},
		{Name: "m", Type: onnx.Float32, Variable: true, Keys: []string{"k"}},
	}
	f.Add(littleEndian(uint32(0), int64(0), []uint32{1, 1}, float32(2)))
	f.Fuzz(func(t *testing.T, stream string) {
		if got, err := writeResults(ports, &Samples{Count: 1}, ResultOptions{Format: "json"}, stream); err == nil && !json.Valid([]byte(got)) {
			t.Errorf("invalid JSON: %s", got)
		}
	})
}
