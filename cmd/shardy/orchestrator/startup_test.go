package orchestrator

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/cmd/shardy/logserver"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// stallingLog leaves one read of a stream unanswered, as it appears to a client that is paused meanwhile.
type stallingLog struct {
	*memlog.Log
	readsUntilStall atomic.Int64
}

func (l *stallingLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if l.readsUntilStall.Add(-1) == 0 {
		<-ctx.Done()
	}
	return l.Log.Read(ctx, stream, span)
}

func TestStartSurvivesTheTimeoutOfARead(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	quiet := slog.New(slog.DiscardHandler)
	log := &stallingLog{Log: memlog.New()}
	server, err := logserver.Start(t.Context(), log, "127.0.0.1:0", esdbserver.Config{Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	cfg := Config{
		DataDir: t.TempDir(), BlobURL: t.TempDir(), LogURL: "esdb://" + server.Addr() + "?tls=false&defaultDeadline=500",
		Listen: "127.0.0.1:0", Logger: quiet,
	}
	for read, stalled := int64(1), true; stalled; read += 1 + read/2 {
		log.readsUntilStall.Store(read)
		o, err := New(t.Context(), cfg)
		if err != nil {
			t.Fatalf("read %d timed out: %v", read, err)
		}
		stalled = log.readsUntilStall.Swap(0) <= 0
		if err := o.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestStartIsRepeatedOnlyForTheLog(t *testing.T) {
	for failure, want := range map[error]int{
		events.ErrUnavailable:                   maxStartAttempts,
		events.ErrDenied:                        1,
		&unavailableStore{blobs.ErrUnavailable}: 1,
	} {
		synctest.Test(t, func(t *testing.T) {
			attempts := 0
			err := retryStart(t.Context(), slog.New(slog.DiscardHandler), func(context.Context) error {
				attempts++
				return failure
			})
			if !errors.Is(err, failure) || attempts != want {
				t.Errorf("got %v after %d attempts, want %v after %d", err, attempts, failure, want)
			}
		})
	}
}
