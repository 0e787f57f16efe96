package models

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

var allTypes = flag.Bool("all-types", false, "run each shape with all three types of weights")

// Large models run on workers with the default memory and agree with onnxruntime. The client needs less
// than twice their size.
func TestLargeModels(t *testing.T) {
	soaktest.Only(t)
	soaktest.NeedExtra(t, soaktest.Variable("ONNX_PYTHON"))
	usual := []string{"e5-small/int8", "xlm-roberta-base/float32", "bge-large/float16", "clip-vit-l/int8"}
	for _, shape := range []string{"e5-small", "xlm-roberta-base", "bge-large", "clip-vit-l"} {
		for _, kind := range []string{"float32", "float16", "int8"} {
			if name := shape + "/" + kind; *allTypes || slices.Contains(usual, name) {
				t.Run(name, func(t *testing.T) { testModel(t, shape, kind) })
			}
		}
	}
}

func testModel(t *testing.T, shape, kind string) {
	dir := t.TempDir()
	export := exec.CommandContext(t.Context(), os.Getenv("ONNX_PYTHON"), "testdata/large.py", shape, kind, dir)
	if out, err := export.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s := site.New(t, site.QuickPolicy())
	_, address := s.StartServer("dev", "dev", "--listen", "127.0.0.1:0", "--workers", "2",
		"--data-dir", filepath.Join(dir, "data"), "--cache-dir", "none")
	input := []string{"--tokenizer", "tokenizer.json", "--input", "texts.txt"}
	if shape == "clip-vit-l" {
		input = []string{"--input", "image.npy"}
	}
	args := append([]string{"infer", "model.onnx", "-o", "got.npy", "--timeout", "10m"}, input...)
	client := exec.CommandContext(t.Context(), site.Binary, args...)
	client.Dir = dir
	client.Env = append(os.Environ(), "SHARDY_ADDRESS=http://"+address, "HOME="+dir)
	peak := runAndMeasure(t, client)

	size := int64(0)
	for _, name := range []string{"model.onnx", "model.onnx_data"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil {
			size += info.Size()
		}
	}
	difference := relativeDifference(s, dir)
	t.Logf("model: %d MiB; client: %d MiB; difference: %.1e", size>>20, peak>>20, difference)
	if peak >= 2*size {
		t.Error("the client needs at least twice the model's size")
	}
	tolerance := 1e-4
	if kind == "int8" {
		tolerance = 0.1 // A difference in the last bit can change a quantised value by a whole step.
	}
	if !(difference < tolerance) {
		t.Errorf("the embeddings differ from those of onnxruntime by more than %g", tolerance)
	}
}

// runAndMeasure runs a command, and returns the peak resident bytes of its process and its sandbox together.
func runAndMeasure(t *testing.T, c *exec.Cmd) (peak int64) {
	var out bytes.Buffer
	c.Stderr = &out
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- c.Wait() }()
	for tick := time.Tick(20 * time.Millisecond); ; {
		select {
		case <-tick:
			peak = max(peak, residentBytes(strconv.Itoa(c.Process.Pid)))
		case err := <-done:
			if err != nil {
				t.Fatalf("%v: %s", err, &out)
			}
			return max(peak, int64(c.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)<<10)
		}
	}
}

// residentBytes returns the resident memory of a process and its children. One that has ended has none.
func residentBytes(pid string) int64 {
	read := func(pid, name string) string {
		data, _ := os.ReadFile(filepath.Join("/proc", pid, name))
		return string(data)
	}
	pages := func(pid string) (resident, ofFiles int64) {
		var virtual int64
		_, _ = fmt.Sscan(read(pid, "statm"), &virtual, &resident, &ofFiles)
		return resident, ofFiles
	}
	sum, _ := pages(pid)
	threads, _ := os.ReadDir(filepath.Join("/proc", pid, "task"))
	for _, thread := range threads {
		for child := range strings.FieldsSeq(read(pid, "task/"+thread.Name()+"/children")) {
			// Until a child has started its own program, it shares the parent's memory.
			if read(child, "cmdline") != read(pid, "cmdline") {
				resident, ofFiles := pages(child)
				sum += resident - ofFiles // The pages of the binary are the same as the parent's.
			}
		}
	}
	return sum * int64(os.Getpagesize())
}

// relativeDifference returns the distance between got.npy and want.json, divided by the length of the latter.
func relativeDifference(s *site.Site, dir string) float64 {
	var want []float64
	data, err := os.ReadFile(filepath.Join(dir, "want.json"))
	s.Must(err)
	s.Must(json.Unmarshal(data, &want))
	data, err = os.ReadFile(filepath.Join(dir, "got.npy"))
	s.Must(err)
	_, data, _ = bytes.Cut(data, []byte("\n")) // The header is one line.
	got := make([]float32, len(want))
	_, err = binary.Decode(data, binary.LittleEndian, got)
	s.Must(err)
	var distance, length float64
	for i, x := range want {
		distance = math.Hypot(distance, float64(got[i])-x)
		length = math.Hypot(length, x)
	}
	return distance / length
}
