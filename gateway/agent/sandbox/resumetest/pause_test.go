package resumetest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/events/cputime"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/saves"
)

var errStopped = errors.New("stopped")

// A stopper saves a task at its next pause, and ends the run.
type stopper struct {
	image  io.Reader
	stops  int
	errors string
}

func (k *stopper) Restore() io.ReadCloser {
	if k.image == nil {
		return nil
	}
	return io.NopCloser(k.image)
}

func (k *stopper) Paused(p *sandbox.Pause) error {
	r, size, err := p.Image()
	if err != nil {
		return err
	}
	image, err := io.ReadAll(r)
	if err != nil || int64(len(image)) != size {
		return fmt.Errorf("read %d of %d bytes: %w", len(image), size, err)
	}
	k.image = bytes.NewReader(image)
	k.stops++
	k.errors = p.Errors
	return errStopped
}

const nosyMemory = 16 << 20

// openNosy returns a sandbox for each engine, with the resumable form of nosy.c.
func openNosy(t *testing.T) (j Job, boxes []*sandbox.Sandbox) {
	soaktest.SkipShort(t)
	j = NewJob(t, compile(t, "nosy.c"), link.Settings{Memory: nosyMemory})
	for _, engine := range sandbox.Engines() {
		box := Open(t, engine)
		check(t, box.Load(t.Context(), wasm.Name(j.Resumable), j.Resumable))
		boxes = append(boxes, box)
	}
	return j, boxes
}

func nosyChunk(seed, rounds, writes int) []byte {
	return fmt.Appendf(nil, "%d %d %d %d", seed, rounds, nosyMemory, writes)
}

// A program that reads the traces of its pauses, or overwrites them, still gets one vote from all workers.
func TestVoteDoesNotDependOnSaves(t *testing.T) {
	j, boxes := openNosy(t)
	statuses := map[sandbox.Status]int{}
	total := 0
	for seed := 0; total < soaktest.Size(0, 16, 1000); seed++ {
		task := sandbox.Task{Module: wasm.Name(j.Resumable), Input: nosyChunk(seed, 12, seed/4%2), FuelLimit: Fuel}
		switch seed % 4 {
		case 1:
			task.Input = Start(framing.Endless).After(task.Input)
		case 2: // The segment ends after some pauses.
			task.Input = Start(2_500_000_000).After(task.Input)
		case 3:
			task.FuelLimit = 2_500_000_000
		}
		want, err := boxes[0].Run(t.Context(), task)
		check(t, err)
		k := new(stopper)
		task.Keeper = k
		var got sandbox.Result
		for err = errStopped; errors.Is(err, errStopped); {
			got, err = boxes[(seed+k.stops)%len(boxes)].Run(t.Context(), task)
		}
		check(t, err)
		Equal(t, fmt.Sprintf("seed %d after %d stops", seed, k.stops), got, want)
		if k.stops == 0 {
			t.Fatalf("seed %d ends without a pause: %s", seed, describe(got))
		}
		statuses[got.Status]++
		total += k.stops
	}
	t.Logf("%d stops on %s; results: %v", total, sandbox.Engines(), statuses)
	if statuses[sandbox.OK] == 0 || statuses[sandbox.OutOfFuel] == 0 {
		t.Errorf("the results have the statuses %v", statuses)
	}
}

func TestLargestMemoryIsSaved(t *testing.T) {
	soaktest.Only(t)
	j := pagesJob(t, compilePages(t), link.MaxMemory, 1, "400000 0")
	engines := sandbox.Engines()
	want := Fastest(t)(j.Resumable, append(j.Shared, j.Chunk...), Fuel)
	k := new(stopper)
	task := sandbox.Task{Module: wasm.Name(j.Resumable), Input: append(j.Shared, j.Chunk...), FuelLimit: Fuel, Keeper: k}
	var got sandbox.Result
	err := errStopped
	for errors.Is(err, errStopped) {
		box := Open(t, engines[k.stops%len(engines)])
		check(t, box.Load(t.Context(), task.Module, j.Resumable))
		got, err = box.Run(t.Context(), task)
	}
	check(t, err)
	Equal(t, "the saved run", got, want)
	if k.stops == 0 || got.Status != sandbox.OK {
		t.Errorf("%s after %d stops", describe(got), k.stops)
	}
}

func TestDamagedImageIsRefused(t *testing.T) {
	j, boxes := openNosy(t)
	k := new(stopper)
	task := sandbox.Task{Module: wasm.Name(j.Resumable), Input: nosyChunk(1, 12, 0), FuelLimit: Fuel, Keeper: k}
	if _, err := boxes[0].Run(t.Context(), task); !errors.Is(err, errStopped) || !strings.Contains(k.errors, "standard output") {
		t.Fatalf("the first pause shows %q, and gives %v", k.errors, err)
	}
	image, _ := io.ReadAll(k.image)
	for name, damaged := range map[string]io.Reader{
		"empty":          strings.NewReader(""),
		"short":          bytes.NewReader(image[:len(image)-1]),
		"long":           io.MultiReader(bytes.NewReader(image), strings.NewReader("x")),
		"another memory": strings.NewReader("\x08\x00\x00\x00\x00"),
		"wrong checksum": io.MultiReader(bytes.NewReader(image), iotest.ErrReader(errors.New("damaged"))),
	} {
		k.image = damaged
		if _, err := boxes[0].Run(t.Context(), task); !errors.Is(err, sandbox.ErrImage) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	k.image = bytes.NewReader(image)
	if _, err := boxes[0].Run(t.Context(), task); !errors.Is(err, errStopped) {
		t.Errorf("the intact image gives %v", err)
	}
}

// A saver writes a save at the first pause after the program's first line, and measures the CPU time of both processes.
type saver struct {
	*saves.File
	cpu time.Duration
}

func (k *saver) Paused(p *sandbox.Pause) error {
	if !strings.Contains(p.Errors, "standard output") {
		return nil
	}
	used := func() time.Duration { return cputime.Used() + p.Sandbox.TimeUsed() }
	before := used()
	err := k.Write(p, nil)
	k.cpu += used() - before
	return cmp.Or(err, errStopped)
}

func BenchmarkSave(b *testing.B) {
	const heapKiB = 1536 << 10
	j := NewJob(b, compile(b, "pages.c"), link.Settings{Memory: 2 << 30, Files: []link.File{{Name: "shared", Shared: 1}}})
	box, err := sandbox.New(sandbox.Config{Engine: sandbox.Engines()[0], MaxModuleMemory: 2 << 30, CPUTime: true})
	check(b, err)
	defer box.Close()
	check(b, box.Load(b.Context(), wasm.Name(j.Resumable), j.Resumable))
	dir := saves.Open(saves.Config{Path: b.TempDir(), Limit: 4 << 30})
	k := new(saver)
	for b.Loop() {
		k.File = dir.New(nil)
		task := sandbox.Task{Module: wasm.Name(j.Resumable), Input: fmt.Appendf(nil, "x%d 0", heapKiB), FuelLimit: Fuel, Keeper: k}
		if r, err := box.Run(b.Context(), task); !errors.Is(err, errStopped) {
			b.Fatal(describe(r), err)
		}
		b.ReportMetric(float64(dir.Used()>>20), "MiB")
		k.Remove()
	}
	b.ReportMetric(k.cpu.Seconds()/float64(b.N), "CPU-s/save")
}

// Other hosts call shardy_run, so a module must not be able to offer a native worker different code.
func TestOnlyTheRewritersFunctionsPause(t *testing.T) {
	j, boxes := openNosy(t)
	m := wasmbin.Decode(j.Resumable, wasmbin.Dialect{})
	m.SetExport(framing.PauseGlobal, wasmbin.GlobalKind, m.AddVariable(wasmbin.I64))
	forged := m.Encode()
	k := new(stopper)
	for _, box := range boxes {
		check(t, box.Load(t.Context(), wasm.Name(forged), forged))
		task := sandbox.Task{Module: wasm.Name(forged), Input: nosyChunk(1, 6, 0), FuelLimit: Fuel, Keeper: k}
		if r, err := box.Run(t.Context(), task); err != nil || r.FuelUsed < 1_500_000_000 {
			t.Errorf("got %s and %v", describe(r), err)
		}
	}
}
