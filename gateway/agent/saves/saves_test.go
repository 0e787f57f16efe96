package saves

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/resumetest"
)

func TestMain(m *testing.M) {
	sandbox.ServeChild()
	m.Run()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(data []byte) (label, image []byte, err error) {
	r, err := decode(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		return nil, nil, err
	}
	image, err = io.ReadAll(r)
	return r.label, image, err
}

func encoded(t testing.TB) []byte {
	var file bytes.Buffer
	must(t, encode(&file, []byte("label"), strings.NewReader("an image")))
	return file.Bytes()
}

func TestEveryDamageIsDetected(t *testing.T) {
	file := encoded(t)
	if label, image, err := read(file); string(label) != "label" || string(image) != "an image" || err != nil {
		t.Fatalf("got %q, %q and %v", label, image, err)
	}
	for at := range 8 * len(file) {
		damaged := bytes.Clone(file)
		damaged[at/8] ^= 1 << (at % 8)
		for _, data := range [][]byte{damaged, file[:at/8], append(bytes.Clone(file), byte(at))} {
			if _, _, err := read(data); !errors.Is(err, errDamaged) {
				t.Fatalf("%q gives %v", data, err)
			}
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(encoded(f))
	f.Fuzz(func(t *testing.T, data []byte) {
		label, image, err := read(data)
		var again bytes.Buffer
		if err == nil && (encode(&again, label, bytes.NewReader(image)) != nil || !bytes.Equal(again.Bytes(), data)) {
			t.Errorf("%q was accepted", data)
		}
	})
}

func TestScheduleLimitsWearAndLoss(t *testing.T) {
	const day, pause, fuelPerPause = 24 * time.Hour, 2 * time.Second, 20_000_000_000
	for _, c := range []struct {
		size         int64
		intervalFuel uint64
		want         time.Duration // the longest interval
	}{
		{size: 20 << 20, want: Interval},
		{size: 20 << 20, intervalFuel: 10 * fuelPerPause, want: 10 * pause},
		{size: 20 << 20, intervalFuel: 1, want: 10 * time.Second},
		{size: 1536 << 20, intervalFuel: 1, want: maxInterval},
	} {
		var budget writeBudget
		var elapsed, longest time.Duration
		start := time.Unix(1e9, 0)
		for now := start; now.Sub(start) < day; now = now.Add(pause) {
			elapsed += pause
			if isDue(elapsed, uint64(elapsed/pause)*fuelPerPause, c.intervalFuel, budget.allows(now)) {
				budget = budget.spend(c.size, now)
				longest = max(longest, elapsed)
				elapsed = 0
			}
		}
		if longest != c.want {
			t.Errorf("%+v: the longest interval is %s", c, longest)
		}
	}
}

// A bench has a sandbox with a task that pauses several times.
type bench struct {
	*testing.T
	box  *sandbox.Sandbox
	task sandbox.Task
	path string
}

func newBench(t *testing.T) *bench {
	soaktest.SkipShort(t)
	soaktest.SkipRace(t)
	program, err := os.ReadFile("../../../cmd/shardy/examples/wasm/collatz.wasm")
	must(t, err)
	module := resumetest.NewJob(t, program, link.Settings{}).Resumable
	b := &bench{T: t, box: resumetest.Open(t, sandbox.Engines()[0]), path: filepath.Join(t.TempDir(), "saves")}
	b.task = sandbox.Task{Module: wasm.Name(module), Input: []byte("1000000"), FuelLimit: resumetest.Fuel}
	must(t, b.box.Load(t.Context(), b.task.Module, module))
	return b
}

func (b *bench) open() *Dir {
	return Open(Config{Path: b.path, Limit: 1 << 30})
}

func (b *bench) files() []string {
	files, _ := filepath.Glob(filepath.Join(b.path, "*"))
	return files
}

// onPause is a keeper that calls a function.
type onPause func(*sandbox.Pause) error

func (onPause) Restore() io.ReadCloser          { return nil }
func (f onPause) Paused(p *sandbox.Pause) error { return f(p) }

// atFirstPause runs a task until its first pause.
func (b *bench) atFirstPause(task sandbox.Task, f func(*sandbox.Pause)) {
	task.Keeper = onPause(func(p *sandbox.Pause) error {
		f(p)
		return context.Canceled
	})
	if _, err := b.box.Run(b.Context(), task); !errors.Is(err, context.Canceled) {
		b.Fatalf("the task has not paused: %v", err)
	}
}

// interrupt leaves the save of a call of Run for b.task, with the progress of a task that has another input.
func (b *bench) interrupt(input string, content [32]byte) {
	other := b.task
	other.Input = []byte(input)
	f := b.open().New(nil)
	b.atFirstPause(other, func(p *sandbox.Pause) {
		must(b, f.Write(p, bytes.Join([][]byte{b.task.Module[:], content[:], identify(b.Context(), b.task)}, nil)))
	})
}

func (b *bench) expectOutputOf(input string, task sandbox.Task, d *Dir) {
	b.Helper()
	got, err := d.Run(b.Context(), b.box, Task{Task: task})
	must(b, err)
	task.Input = []byte(input)
	want, err := b.box.Run(b.Context(), task)
	must(b, err)
	resumetest.Equal(b, "the run", got, want)
}

// The saves have the progress of another input, so the output shows whether a run has used one.
func TestRunContinuesOnlyItsOwnIntactSave(t *testing.T) {
	b := newBench(t)
	b.interrupt("900000", [32]byte{1})
	other := b.task
	other.FuelLimit++
	b.expectOutputOf("1000000", other, b.open())
	b.expectOutputOf("900000", b.task, b.open())
	if files := b.files(); len(files) > 0 {
		t.Errorf("%s remain after the run", files)
	}

	b.interrupt("900000", [32]byte{1})
	data, err := os.ReadFile(b.files()[0])
	must(t, err)
	data[len(data)/2] ^= 1
	must(t, os.WriteFile(b.files()[0], data, 0o600))
	b.expectOutputOf("1000000", b.task, b.open())
}

func TestSavesGoWithTheirContentOrWithAge(t *testing.T) {
	b := newBench(t)
	expectFiles := func(want int) {
		t.Helper()
		if files := b.files(); len(files) != want {
			t.Fatalf("got %s, want %d files", files, want)
		}
	}
	b.interrupt("900000", [32]byte{1})
	d := b.open()
	d.Erase([][32]byte{{2}})
	expectFiles(1)
	d.Erase(d.Content()[1:])
	expectFiles(0)

	b.interrupt("900000", [32]byte{1})
	Sweep(filepath.Dir(b.path), MaxAge)
	expectFiles(1)
	old := time.Now().Add(-MaxAge - time.Minute)
	must(t, os.Chtimes(b.files()[0], old, old))
	Sweep(filepath.Dir(b.path), MaxAge)
	expectFiles(0)

	b.interrupt("900000", [32]byte{1})
	Open(Config{Path: b.path, Limit: 1000})
	expectFiles(0)
}

func TestLimitHoldsWhileASaveIsWritten(t *testing.T) {
	b := newBench(t)
	var d *Dir
	disk := int64(1 << 30)
	d = Open(Config{Path: b.path, Limit: disk, Spare: func() int64 { return disk - d.Used() }, MakeRoom: func() {
		if d.Used() > disk/2 {
			t.Errorf("%d bytes exceed half of %d", d.Used(), disk)
		}
	}})
	first, second := d.New(nil), d.New(nil)
	b.atFirstPause(b.task, func(p *sandbox.Pause) {
		must(t, first.Write(p, nil))
		size := d.Used()
		disk = 3 * size
		must(t, first.Write(p, nil)) // It gives up the previous save first.
		if err := second.Write(p, nil); err == nil || !first.Exists() || d.Used() != size {
			t.Errorf("a second save gives %v, and leaves %d bytes of %d", err, d.Used(), size)
		}
		first.Release()
		must(t, second.Write(p, nil))
		second.Remove()
		if err := second.Write(p, nil); err == nil || len(b.files()) > 0 || d.Used() != 0 {
			t.Errorf("a removed file gives %v, and leaves %s with %d bytes", err, b.files(), d.Used())
		}
	})
}
