package sharing

import (
	"context"
	"crypto/sha256"
	"errors"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

func TestLargeTasksShareTheBudget(t *testing.T) {
	s := &Scheduler{Cores: 8, Budget: Budget{TotalMiB: 8500, SmallMiB: TaskMiB(512 * mebibyte)}}
	o := s.Join(1)
	add := func(o *Operator, memoryMiB uint64) *Call {
		c := &Call{MiB: TaskMiB(memoryMiB * mebibyte)}
		s.Add(o, c)
		s.Plan()
		return c
	}
	first, second, third := add(o, 2048), add(o, 2048), add(o, 2048)
	if !first.Runs || !second.Runs || third.Started || o.Limit != 2 || !o.Delayed {
		t.Fatalf("the calls are %+v, %+v and %+v, with the limit %d", first, second, third, o.Limit)
	}
	small := add(o, 64)
	other := s.Join(1)
	guest := add(other, 512)
	if small.Started || !guest.Runs {
		t.Fatalf("with a full budget, the operator's small call is %+v, and another's is %+v", small, guest)
	}
	s.Remove(other, guest)
	s.Leave(other)
	s.Remove(o, first)
	s.Plan()
	if !third.Runs {
		t.Fatal("the freed memory is not used")
	}
	for _, c := range []*Call{second, third, small} {
		s.Remove(o, c)
	}
	for range s.Cores { // Together they exceed the budget, which has never limited small tasks.
		if c := add(o, 512); !c.Runs || o.Limit != Unlimited {
			t.Fatalf("a small call is %+v, with the limit %d", c, o.Limit)
		}
	}
}

func TestHeldOutputKeepsAnotherOperatorsLargeCallsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSet(4)
		s.SetBudget(Budget{TotalMiB: 3800, SmallMiB: TaskMiB(512 * mebibyte)})
		uploader, other := join(t, s, 1), join(t, s, 1)
		release := uploader.HoldOutput(1000 * mebibyte)
		var ran atomic.Int32
		count := func(context.Context, *sandbox.Sandbox) error {
			ran.Add(1)
			return nil
		}
		expect := func(want int32) {
			t.Helper()
			synctest.Wait()
			if got := ran.Load(); got != want {
				t.Fatalf("%d calls have run, want %d", got, want)
			}
		}
		go other.DoTask(t.Context(), 1792*mebibyte, count)
		go other.DoBenchmark(t.Context(), 1792*mebibyte, count)
		expect(0)
		go other.DoBenchmark(t.Context(), 256*mebibyte, count)
		expect(1)
		release()
		expect(3)
		release = uploader.HoldOutput(1000 * mebibyte)
		if err := other.DoBenchmark(t.Context(), 1792*mebibyte, count); !errors.Is(err, errMemoryInUse) {
			t.Errorf("a benchmark that gets no memory ends with %v", err)
		}
		go other.DoTask(t.Context(), 1792*mebibyte, count)
		uploader.Close()
		release()
		expect(4)
	})
}

func TestLargeTaskClosesIdleSandboxesWhoseDataDoesNotFit(t *testing.T) {
	s := NewSet(2)
	s.SetBudget(Budget{TotalMiB: TaskMiB(1024*mebibyte) + 2, SmallMiB: TaskMiB(0)})
	first, second := join(t, s, 1), join(t, s, 1)
	name := sha256.Sum256(spinner)
	data := &sandbox.Shared{Name: [32]byte{1}, Size: 2 * mebibyte, Load: func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) { yield(make([]byte, 2*mebibyte), nil) }
	}}
	err := first.DoTask(t.Context(), mebibyte, func(ctx context.Context, box *sandbox.Sandbox) error {
		if err := box.Load(ctx, name, spinner); err != nil {
			return err
		}
		_, err := box.Run(ctx, sandbox.Task{Module: name, Shared: data, Unmetered: true})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ memoryMiB, processes uint64 }{{1024, 1}, {1025, 0}} {
		err := second.DoTask(t.Context(), c.memoryMiB*mebibyte, func(context.Context, *sandbox.Sandbox) error { return nil })
		if n := len(s.PIDs()); err != nil || uint64(n) != c.processes {
			t.Errorf("%+v: %d processes remain; error %v", c, n, err)
		}
	}
}
