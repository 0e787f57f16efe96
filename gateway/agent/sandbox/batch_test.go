package sandbox

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"testing"
)

// fixedBatch offers fixed followers, and records how the batch ended.
type fixedBatch struct {
	followers     []Task
	onTake, onEnd func()

	takes   int // the calls of Take that returned tasks
	ends    int
	results []Result
}

func (b *fixedBatch) Take() []Task {
	if b.onTake != nil {
		b.onTake()
	}
	b.takes += min(len(b.followers), 1)
	return b.followers
}

func (b *fixedBatch) End(results []Result) {
	b.ends++
	b.results = results
	if b.onEnd != nil {
		b.onEnd()
	}
}

// runInBatches runs all tasks in as few batches as the sandbox allows, and stops at the first error.
func runInBatches(t *testing.T, s *Sandbox, tasks []Task) (results []Result, batches int, _ error) {
	t.Helper()
	for ; len(results) < len(tasks); batches++ {
		rest := tasks[len(results):]
		b := &fixedBatch{followers: rest[1:]}
		last, err := s.RunBatch(t.Context(), rest[0], b)
		if b.ends != b.takes {
			t.Fatalf("End was called %d times, want %d", b.ends, b.takes)
		}
		results = append(results, b.results...)
		if err != nil {
			return results, batches, err
		}
		results = append(results, last)
	}
	return results, batches, nil
}

// countingEcho increments the first byte after its input, and returns the input together with that byte. A task that
// saw the memory of an earlier one would return another count.
var countingEcho = assembler{run: []byte{
	0x20, 0, 0x20, 1, 0x6a, 0x20, 0, 0x20, 1, 0x6a, 0x2d, 0, 0, i32Const, 1, 0x6a, 0x3a, 0, 0,
	0x20, 0, 0xad, 0x42, 32, 0x86, 0x20, 1, i32Const, 1, 0x6a, 0xad, 0x84,
}, pages: 4}

// spinOnInput loops forever unless its input is empty.
var spinOnInput = assembler{run: append([]byte{0x03, 0x40, 0x20, 1, 0x0d, 0, 0x0b}, output(0, 0)...)}

func TestBatchGivesTheResultsOfSingleRuns(t *testing.T) {
	s := open(t, Config{})
	name := load(t, s, metered(t, countingEcho))
	shared := &Shared{Name: [32]byte{1}, Size: 2}
	shared.Load = func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) { yield([]byte("s:"), nil) }
	}
	var tasks []Task
	var want []Result
	for i := range 100 {
		task := Task{Module: name, Shared: shared, Input: bytes.Repeat([]byte{byte(i)}, 100-i), FuelLimit: 1000}
		switch i {
		case 10:
			task.FuelLimit = 1
		case 20:
			task.MaxOutput = 1
		case 30, 31:
			task.Input = make([]byte, BatchBytes*2/3)
		case 40:
			task.Input = make([]byte, 2*BatchBytes)
		}
		r, err := s.Run(t.Context(), task)
		if err != nil {
			t.Fatal(err)
		}
		tasks = append(tasks, task)
		want = append(want, r)
	}
	if want[10].Status != OutOfFuel || want[20].Status != BadOutput || string(want[99].Output) != "s:c\x01" {
		t.Fatalf("unexpected results of single runs: %v, %v, %v", want[10], want[20], want[99])
	}
	got, batches, err := runInBatches(t, s, tasks)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("the results differ from those of single runs; error: %v", err)
	}
	if batches == len(tasks) {
		t.Error("every task ran alone")
	}
}

func TestFailureInABatchBelongsToItsTask(t *testing.T) {
	s := open(t, Config{})
	quick := Task{Module: load(t, s, spinOnInput.build()), Unmetered: true}
	endless := quick
	endless.Input = []byte{1}
	endless.Timeout = shortTimeout
	invalid := quick
	invalid.FuelLimit = 1
	refused := quick
	refused.Unmetered = false
	for want, culprit := range map[error]Task{ErrTimeout: endless, ErrTask: invalid, ErrUnmetered: refused} {
		results, _, err := runInBatches(t, s, []Task{quick, quick, culprit, quick})
		if len(results) != 2 || !errors.Is(err, want) {
			t.Errorf("got %d results and %v, want 2 and %v", len(results), err, want)
		}
		checkUsable(t, s)
	}
}

// The endless task is cancelled only after the earlier results have arrived, so the test hangs if they wait for it.
func TestLongTaskDoesNotHoldBackItsBatch(t *testing.T) {
	commands := map[string][]string{"default": nil}
	if env, err := exec.LookPath("env"); err == nil && emulatedChild() == nil {
		commands["one CPU"] = []string{env, "GOMAXPROCS=1", os.Args[0], Argument}
	}
	for name, command := range commands {
		t.Run(name, func(t *testing.T) {
			s := open(t, Config{Command: command})
			quick := Task{Module: load(t, s, spinOnInput.build()), Unmetered: true}
			endless := quick
			endless.Input = []byte{1}
			// On a busy machine, a batch may end before it reaches the endless task.
			for reached := false; !reached; {
				ctx, cancel := context.WithCancel(t.Context())
				b := &fixedBatch{followers: []Task{endless, quick}}
				b.onEnd = func() {
					if len(b.results) > 0 {
						cancel()
					}
				}
				_, err := s.RunBatch(ctx, quick, b)
				cancel()
				reached = len(b.results) > 0
				if len(b.results) > 1 || reached != errors.Is(err, context.Canceled) {
					t.Fatalf("got %d results and %v", len(b.results), err)
				}
			}
			checkUsable(t, s)
		})
	}
}

func TestFirstTaskRunsAloneIfTheChildDiesDuringABatch(t *testing.T) {
	s := open(t, Config{})
	task := Task{Module: load(t, s, metered(t, echo)), Input: []byte("first"), FuelLimit: 1000}
	b := &fixedBatch{followers: []Task{{FuelLimit: 1000}}}
	b.onTake = func() {
		s.child.kill()
		<-s.child.exited
	}
	r, err := s.RunBatch(t.Context(), task, b)
	if err != nil || string(r.Output) != "first" || b.ends != 1 || len(b.results) != 0 {
		t.Fatalf("got %q and %v, after %d ends with %d results", r.Output, err, b.ends, len(b.results))
	}
}

func TestMalformedResponseToABatchIsRefused(t *testing.T) {
	var frame bytes.Buffer
	if err := writeFrame(&frame, frameVerdict, []byte{0}, encodeVerdict(Result{Status: OK})); err != nil {
		t.Fatal(err)
	}
	valid := frame.Bytes()
	s := open(t, Config{})
	tasks := make([]Task, 2)
	if results, err := s.decodeBatch(t.Context(), tasks, valid); err != nil || len(results) != 1 {
		t.Fatalf("got %d results and %v for a valid response", len(results), err)
	}
	for name, reply := range map[string][]byte{
		"short header":      valid[:frameHeaderSize-1],
		"short payload":     valid[:len(valid)-1],
		"other kind":        append([]byte{frameDone}, valid[1:]...),
		"empty verdict":     {frameVerdict, 0, 0, 0, 0},
		"too many verdicts": slices.Concat(valid, valid),
	} {
		if _, err := s.decodeBatch(t.Context(), tasks, reply); !errors.Is(err, ErrProtocol) {
			t.Errorf("%s: got %v, want ErrProtocol", name, err)
		}
	}
}
