package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

var shared struct {
	sync.Mutex
	box *Sandbox
}

// sharedSandbox returns a sandbox for tests that do not harm the child, which saves starting one
// each. TestMain closes it.
func sharedSandbox(t *testing.T) *Sandbox {
	t.Helper()
	shared.Lock()
	defer shared.Unlock()
	if shared.box == nil {
		box, err := New(Config{Engine: testEngine, Command: emulatedChild(), MaxModules: 4})
		if err != nil {
			t.Fatal(err)
		}
		shared.box = box
	}
	return shared.box
}

// checkParentProgress checks that this process can collect garbage while the child of s does work,
// which must take seconds. The work is cancelled after three collections between which the child has
// used CPU time.
func checkParentProgress(t *testing.T, s *Sandbox, work func(context.Context) error) {
	t.Helper()
	pid := childPID(t, s)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- work(ctx) }()
	for rounds, before := 0, cpuTicks(pid); rounds < 3; {
		select {
		case err := <-done:
			t.Fatalf("the parent was blocked: it made progress only %d times while the child ran: %v", rounds, err)
		case <-time.After(5 * time.Millisecond):
		}
		runtime.GC()
		if now := cpuTicks(pid); now > before {
			before = now
			rounds++
		}
	}
	cancel()
	wantError(t, <-done, context.Canceled)
}

// childPID starts the child of an idle sandbox, if necessary, and returns its process ID.
func childPID(t *testing.T, s *Sandbox) int {
	t.Helper()
	<-s.token
	defer func() { s.token <- struct{}{} }()
	if err := s.ensureChild(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s.child.cmd.Process.Pid
}

func TestEndlessLoopIsKilledWithoutBlockingTheParent(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := open(t, Config{})
	name := load(t, s, spin.build())
	checkParentProgress(t, s, func(ctx context.Context) error {
		_, err := s.Run(ctx, Task{Module: name, Unmetered: true, Timeout: time.Minute})
		return err
	})
	pid := childPID(t, s)
	begin := time.Now()
	_, err := s.Run(t.Context(), Task{Module: name, Unmetered: true, Timeout: shortTimeout})
	took := time.Since(begin)
	wantError(t, err, ErrTimeout)
	if took > time.Minute {
		t.Errorf("took %s to kill a task with a timeout of %s", took, shortTimeout)
	}
	if _, err := os.Stat(fmt.Sprintf("/proc/%d", pid)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("child %d still exists: %v", pid, err)
	}
	checkUsable(t, s)
}

func TestCompileBombIsStopped(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	// The lint refuses a function with 20,000 loops. wazero's compiler would need half a minute and
	// gigabytes for it.
	loops, limit := 20_000, shortTimeout
	if testEngine != Wazero { // other engines take time proportional to the number of loops
		loops, limit = 140_000, 50*time.Millisecond
	}
	body := []byte(strings.Repeat("\x03\x40\x20\x00\x0d\x00\x0b", loops))
	bomb := assembler{run: append(body, output(0, 0)...)}.build()
	_, err := wasm.Lint(bomb, wasm.Limits{})
	wantError(t, err, wasm.ErrComplex)

	unhurried := open(t, Config{CompileTimeout: time.Minute})
	checkParentProgress(t, unhurried, func(ctx context.Context) error { return unhurried.Load(ctx, wasm.Name(bomb), bomb) })

	s := open(t, Config{CompileTimeout: limit})
	wantError(t, s.Load(t.Context(), wasm.Name(bomb), bomb), ErrCompile, ErrTimeout)
	s.cfg.CompileTimeout = time.Minute // The short limit was only for the module that is slow to compile.
	checkUsable(t, s)
}

func TestModuleWithTooMuchMemoryIsRefused(t *testing.T) {
	s := open(t, Config{MaxModuleMemory: 1 << 20})
	greedy := echo
	greedy.pages = 17
	code := greedy.build()
	wantError(t, s.Load(t.Context(), wasm.Name(code), code), ErrCompile)
	checkUsable(t, s)
}

func TestStackOverflowIsAWorkerFailure(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	// shardy_run calls function 2, which calls itself. The lint refuses this module, but the engine
	// must survive it too.
	endless := assembler{run: append([]byte{0x10, 2}, output(0, 0)...), bodies: [][]byte{{0x10, 2}}}.build()
	_, err := wasm.Lint(endless, wasm.Limits{})
	wantError(t, err, wasm.ErrRecursion)
	s := open(t, Config{})
	name := load(t, s, endless)
	_, err = s.Run(t.Context(), Task{Module: name, Unmetered: true})
	wantError(t, err, ErrStackOverflow)
	checkUsable(t, s)
}

func TestInvalidModuleIsRefused(t *testing.T) {
	s := open(t, Config{})
	good := echo.build()
	for name, code := range map[string][]byte{
		"not wasm":               []byte("hello"),
		"truncated":              good[:len(good)-4],
		"bad body":               assembler{run: []byte{0x6a}}.build(),
		"undeclared local":       assembler{run: append([]byte{0x20, 9, 0x1a}, output(0, 0)...)}.build(),
		"undeclared fuel global": assembler{run: append([]byte{i64Const, 0, 0x24, 0}, output(0, 0)...)}.build(),
	} {
		t.Run(name, func(t *testing.T) { wantError(t, s.Load(t.Context(), wasm.Name(code), code), ErrCompile) })
	}
	empty := []byte("\x00asm\x01\x00\x00\x00")
	_, err := s.Run(t.Context(), Task{Module: load(t, s, empty), Unmetered: true})
	wantError(t, err, ErrABI)
	checkUsable(t, s)
}

func TestChildKilledFromOutside(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := open(t, Config{})
	name := load(t, s, spin.build())
	victim := s.child
	go func() {
		awaitCPUUse(t.Context(), victim.cmd.Process.Pid)
		victim.kill()
	}()
	_, err := s.Run(t.Context(), Task{Module: name, Unmetered: true})
	wantError(t, err, ErrKilled)
	checkUsable(t, s)

	// A child that dies between two tasks is replaced transparently, and its modules stay loaded.
	s.child.kill()
	<-s.child.exited
	checkUsable(t, s)
	if !s.Loaded(name) {
		t.Error("the module is no longer loaded")
	}
}

// On systems without a parent-death signal, this is how a child learns that its parent is gone.
func TestBusyChildExitsWhenItsInputIsClosed(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := open(t, Config{})
	name := load(t, s, spin.build())
	c := s.child
	go func() {
		awaitCPUUse(t.Context(), c.cmd.Process.Pid)
		_ = c.in.Close()
	}()
	_, err := s.Run(t.Context(), Task{Module: name, Unmetered: true})
	wantError(t, err, ErrCrashed)
	if code := c.cmd.ProcessState.ExitCode(); code != 0 {
		t.Errorf("exit code %d, want 0", code)
	}
}

func TestContextEndsATask(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := open(t, Config{})
	name := load(t, s, spin.build())
	stopped := errors.New("not needed any more")
	ctx, cancel := context.WithCancelCause(t.Context())
	pid := childPID(t, s)
	go func() {
		awaitCPUUse(t.Context(), pid)
		cancel(stopped)
	}()
	_, err := s.Run(ctx, Task{Module: name, Unmetered: true})
	wantError(t, err, stopped)
	if s.child != nil {
		t.Error("child outlived its task")
	}
	checkUsable(t, s)
}

func TestCloseEndsATask(t *testing.T) {
	s := open(t, Config{})
	name := load(t, s, spin.build())
	begun := make(chan error, 1)
	go func() {
		_, err := s.Run(context.Background(), Task{Module: name, Unmetered: true})
		begun <- err
	}()
	for {
		s.mu.Lock()
		busy := s.abort != nil
		s.mu.Unlock()
		if busy {
			break
		}
		runtime.Gosched()
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	wantError(t, <-begun, ErrClosed)
	_, err := s.Run(t.Context(), Task{Module: name, Unmetered: true})
	wantError(t, err, ErrClosed)
	wantError(t, s.Load(t.Context(), name, spin.build()), ErrClosed)
}

func TestConcurrentCallsAreSerialised(t *testing.T) {
	soaktest.SkipShort(t)
	s := open(t, Config{MaxModules: 2})
	var wrong atomic.Int32
	var group sync.WaitGroup
	for n := range 8 {
		group.Go(func() {
			a := echo
			a.pages = uint32(1 + n%3) // three modules compete for a limit of two
			code := metered(t, a)
			input := fmt.Appendf(nil, "task %d", n)
			for range 5 {
				err := s.Load(t.Context(), wasm.Name(code), code)
				r, runErr := s.Run(t.Context(), Task{Module: wasm.Name(code), Input: input, FuelLimit: 1000})
				if errors.Is(runErr, ErrNotLoaded) {
					continue // another goroutine evicted the module
				}
				if err != nil || runErr != nil || string(r.Output) != string(input) {
					wrong.Add(1)
				}
			}
		})
	}
	group.Wait()
	if wrong.Load() != 0 {
		t.Errorf("%d wrong answers", wrong.Load())
	}
	if n := len(s.child.loaded); n > 2 {
		t.Errorf("child holds %d modules", n)
	}
}

func TestWaitingCallCanBeCancelled(t *testing.T) {
	s := open(t, Config{})
	<-s.token
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := s.Run(ctx, Task{})
	wantError(t, err, context.DeadlineExceeded)
	s.token <- struct{}{}
}

func TestWrongChildCommandFailsToStart(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, command := range map[string][]string{
		"missing": {"/no/such/program"},
		"silent":  {"/bin/sleep", "100"},
		"exits":   {"/bin/false"},
		"garbage": {"/bin/echo", "hello, I am not a sandbox at all"},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, Config{Command: command, StartTimeout: shortTimeout})
			code := echo.build()
			wantError(t, s.Load(t.Context(), wasm.Name(code), code), ErrStart)
		})
	}
}

func TestTrial(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := open(t, Config{})
	original, rewritten := echo.build(), metered(t, echo)
	canary, err := s.Trial(t.Context(), original, rewritten, []byte("tweet"), CanaryFuel)
	if err != nil || canary.Result.Status != OK || string(canary.Result.Output) != "tweet" {
		t.Fatalf("%v %+v", err, canary)
	}
	if s.Loaded(wasm.Name(original)) || !s.Loaded(wasm.Name(rewritten)) {
		t.Error("want the rewritten module loaded and the original unloaded after a trial")
	}
	s.Forget(wasm.Name(rewritten))
	if _, err := s.Trial(t.Context(), original, rewritten, nil, CanaryFuel); err != nil {
		t.Errorf("a second trial of a forgotten module: %v", err)
	}
	canary, err = s.Trial(t.Context(), spin.build(), metered(t, spin), nil, CanaryFuel)
	if err != nil || canary.Result.Status != OutOfFuel || canary.Result.FuelUsed != CanaryFuel {
		t.Fatalf("%v %+v", err, canary)
	}
	_, err = s.Trial(t.Context(), []byte("junk"), rewritten, nil, CanaryFuel)
	wantError(t, err, ErrCompile)
	_, err = s.Trial(t.Context(), original, original, nil, CanaryFuel)
	wantError(t, err, ErrUnmetered)
}

func TestTrialOfLargeModuleLeavesNoCodeInTheChild(t *testing.T) {
	t.Parallel()
	s := open(t, Config{})
	large := append(append(metered(t, echo), 0), sized(make([]byte, maxSmallTrial))...) // a custom section without a name
	if canary, err := s.Trial(t.Context(), echo.build(), large, []byte("tweet"), CanaryFuel); err != nil || string(canary.Result.Output) != "tweet" {
		t.Fatalf("%v %+v", err, canary)
	}
	if s.child != nil {
		t.Errorf("the sandbox's child holds %d modules", len(s.child.loaded))
	}
	if res, err := s.Run(t.Context(), Task{Module: wasm.Name(large), Input: []byte("again"), FuelLimit: CanaryFuel}); err != nil || string(res.Output) != "again" {
		t.Errorf("after the trial: %v %+v", err, res)
	}
}
