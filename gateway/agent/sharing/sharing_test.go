package sharing

import (
	"context"
	"crypto/sha256"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

func TestMain(m *testing.M) {
	sandbox.ServeChild()
	soaktest.MainWithLeakCheck(m)
}

// spinner is a module that returns at once if its input is empty, and otherwise never.
var spinner = []byte("\x00asm\x01\x00\x00\x00" +
	"\x01\x0c\x02\x60\x01\x7f\x01\x7f\x60\x02\x7f\x7f\x01\x7e" + // types
	"\x03\x03\x02\x00\x01" + // functions
	"\x05\x04\x01\x01\x01\x01" + // memory
	"\x07\x26\x03\x06memory\x02\x00\x0cshardy_alloc\x00\x00\x0ashardy_run\x00\x01" + // exports
	"\x0a\x12\x02\x04\x00\x41\x00\x0b\x0b\x00\x03\x40\x20\x01\x0d\x00\x0b\x42\x00\x0b") // code

func join(t *testing.T, s *Set, share int) *Member {
	m, err := s.Join(share, sandbox.Config{RunTimeout: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	return m
}

func TestEndlessTaskOnTheOnlyCoreDoesNotBlockAnotherOperatorsBenchmark(t *testing.T) {
	s := NewSet(1)
	hostile := join(t, s, MaxShare)
	honest := join(t, s, 1)
	name := sha256.Sum256(spinner)
	loaded := make(chan error, 2)
	run := func(m *Member, kind CallKind, input string) error {
		return m.Do(t.Context(), kind, func(ctx context.Context, box *sandbox.Sandbox) error {
			if box.Loaded(name) {
				t.Error("the sandbox has another operator's module")
			}
			loaded <- box.Load(ctx, name, spinner)
			_, err := box.Run(ctx, sandbox.Task{Module: name, Input: []byte(input), Unmetered: true})
			return err
		})
	}
	ended := make(chan error, 1)
	go func() { ended <- run(hostile, TaskCall, "spin") }()
	if err := <-loaded; err != nil {
		t.Fatal(err)
	}
	if err := run(honest, UrgentCall, ""); err != nil {
		t.Fatal(err)
	}
	hostile.Close()
	if err := <-ended; !errors.Is(err, sandbox.ErrClosed) {
		t.Fatalf("the endless task ended with %v", err)
	}
}

func TestLongCallsYieldTheirCoresButAreNeverRepeated(t *testing.T) {
	for spare := range 3 {
		checkLongCalls(t, spare)
	}
}

func checkLongCalls(t *testing.T, spare int) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSet(4)
		s.SetSpare(spare)
		start := func(m *Member) chan *sandbox.Sandbox {
			starts := make(chan *sandbox.Sandbox, 100)
			for range 4 {
				go m.Do(t.Context(), TaskCall, func(ctx context.Context, box *sandbox.Sandbox) error {
					starts <- box
					<-ctx.Done()
					return ctx.Err()
				})
			}
			synctest.Wait()
			return starts
		}
		owner := join(t, s, 3)
		borrowed := start(join(t, s, 1))
		owned := start(owner)
		expect := func(borrower, owner int) {
			t.Helper()
			synctest.Wait()
			if len(borrowed) != borrower || len(owned) != owner {
				t.Fatalf("%d and %d calls have started, want %d and %d", len(borrowed), len(owned), borrower, owner)
			}
		}
		expect(4, 0)
		time.Sleep(MaxTurn + Tick)
		expect(4, 1+spare)
		owner.Close()
		expect(4, 1+spare)
	})
}

func TestOnlyALongPauseClosesSandboxes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSet(1)
		m := join(t, s, 1)
		boxAfter := func(pause time.Duration) (used *sandbox.Sandbox) {
			s.Suspend(true)
			time.Sleep(pause)
			s.Suspend(false)
			_ = m.Do(t.Context(), TaskCall, func(_ context.Context, box *sandbox.Sandbox) error {
				used = box
				return nil
			})
			return used
		}
		first := boxAfter(0)
		if boxAfter(ShortPause/2) != first {
			t.Error("a short pause has closed the sandbox")
		}
		if boxAfter(2*ShortPause) == first {
			t.Error("a long pause has kept the sandbox")
		}
	})
}
