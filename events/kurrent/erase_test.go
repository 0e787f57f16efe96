package kurrent_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// erasingLog is a log whose erasures have a given outcome.
type erasingLog struct {
	*memlog.Log
	erase func(sums [][32]byte) error
}

func (l erasingLog) EraseStaged(_ context.Context, sums [][32]byte) error { return l.erase(sums) }

func TestALargeErasureIsOneCallOfTheLog(t *testing.T) {
	calls := make(chan int, 100)
	l := serve(t, erasingLog{memlog.New(), func(sums [][32]byte) error {
		calls <- len(sums)
		return nil
	}}, esdbserver.Config{}).open(kurrent.Options{})
	if err := l.(events.Eraser).EraseStaged(t.Context(), make([][32]byte, 100_000)); err != nil || len(calls) != 1 || <-calls != 100_000 {
		t.Errorf("got %v, or the hashes were divided", err)
	}
}

func TestRefusedErasuresNameTheirCause(t *testing.T) {
	for _, c := range []struct {
		cfg     esdbserver.Config
		outcome error
		want    string
	}{
		{esdbserver.Config{Anonymous: esdbserver.RoleWriter}, nil, "require the role cluster"},
		{esdbserver.Config{ReadOnly: true}, nil, "read-only"},
		{esdbserver.Config{}, events.ErrUnsupported, "upgrade it"}, // An older server answers with the same code.
		{esdbserver.Config{}, errors.New("archive/1-9 is read-only"), "on the log server: archive/1-9 is read-only"},
	} {
		l := serve(t, erasingLog{memlog.New(), func([][32]byte) error { return c.outcome }}, c.cfg).open(kurrent.Options{})
		if err := l.(events.Eraser).EraseStaged(t.Context(), make([][32]byte, 100_000)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

func TestAForgottenBlobIsSentAgain(t *testing.T) {
	mem, ctx, b := memlog.New(), t.Context(), events.NewBlob([]byte("content"))
	l, sums := serve(t, mem, esdbserver.Config{}).open(kurrent.Options{}), [][32]byte{b.Sum()}
	if err := errors.Join(events.SyncStaged(ctx, l.(events.Atomic)), l.(events.Stager).Stage(ctx, b)); err != nil {
		t.Fatal(err)
	}
	for err := events.ErrNotFound; err != nil && ctx.Err() == nil; { // The client does not learn that the blob has arrived.
		_, err = mem.Staged(ctx, b.Sum())
	}
	if err := mem.EraseStaged(ctx, sums); err != nil {
		t.Fatal(err)
	}
	l.(events.Forgetter).ForgetStaged(sums)
	if _, err := l.(events.Stager).Staged(ctx, b.Sum()); !errors.Is(err, events.ErrNotFound) {
		t.Errorf("Staged of the erased blob: %v", err)
	}
	err := errors.Join(l.(events.Stager).Stage(ctx, b), events.SyncStaged(ctx, l.(events.Atomic)))
	if _, missing := mem.Staged(ctx, b.Sum()); err != nil || missing != nil {
		t.Errorf("after staging it again: %v, %v", err, missing)
	}
}

func TestServerErasesOnlyWhileTheFenceHolds(t *testing.T) {
	calls := make(chan struct{}, 2)
	l := serve(t, erasingLog{memlog.New(), func([][32]byte) error {
		calls <- struct{}{}
		return nil
	}}, esdbserver.Config{}).open(kurrent.Options{})
	fenced := logread.WithFence(t.Context(), logread.Fence{Stream: "s", Rev: 1})
	for rev := range byte(3) {
		if _, err := l.Append(t.Context(), "s", events.Any, events.Draft{ID: events.ID{1, rev}, Type: "T"}); err != nil {
			t.Fatal(err)
		}
		if err := l.(events.Eraser).EraseStaged(fenced, [][32]byte{{1}}); (err == nil) != (rev == 1) {
			t.Fatalf("at revision %d: %v", rev, err)
		}
	}
	if len(calls) != 1 {
		t.Errorf("the log was told %d times to erase", len(calls))
	}
}

// purgingLog reports the steps of its erasures.
type purgingLog struct {
	*memlog.Log
	steps chan string
}

func (l purgingLog) RemoveStaged(_ context.Context, series uint64, sums [][32]byte) error {
	l.steps <- fmt.Sprint("remove ", len(sums), " in ", series)
	return nil
}

func (l purgingLog) PurgeStaged(_ context.Context, series uint64) error {
	l.steps <- fmt.Sprint("purge ", series)
	return nil
}

func TestStepsOfAnErasureReachTheLog(t *testing.T) {
	steps := make(chan string, 100)
	l := serve(t, purgingLog{Log: memlog.New(), steps: steps}, esdbserver.Config{}).open(kurrent.Options{}).(events.Purger)
	if err := errors.Join(l.RemoveStaged(t.Context(), 7, make([][32]byte, 100_000)), l.PurgeStaged(t.Context(), 7)); err != nil {
		t.Fatal(err)
	}
	if len(steps) != 2 || <-steps != "remove 100000 in 7" || <-steps != "purge 7" {
		t.Error("the log did not receive one removal and then one purge")
	}
}
