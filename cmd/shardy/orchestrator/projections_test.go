package orchestrator

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/cmd/shardy/logserver"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// countingLog counts the records that reads of the whole log yield.
type countingLog struct {
	*memlog.Log
	records atomic.Int64
}

func (l *countingLog) ReadAll(
	ctx context.Context, after events.Position, f events.Filter,
) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.ReadAll(ctx, after, f) {
			l.records.Add(1)
			if !yield(r, err) {
				return
			}
		}
	}
}

func TestStartReadsOnlyWhatItLacks(t *testing.T) {
	soaktest.SkipShort(t)
	const many = 30_000
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	quiet := slog.New(slog.DiscardHandler)
	log := &countingLog{Log: memlog.New()}
	server, err := logserver.Start(ctx, log, "127.0.0.1:0", esdbserver.Config{Logger: quiet})
	must(err)
	defer server.Close()
	write := func(stream string, facts ...events.Fact) {
		drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte(stream)), Rules: actors.Rules}, facts)
		must(err)
		_, err = log.Append(ctx, stream, events.Absent, drafts...)
		must(err)
	}
	filler := slices.Repeat([]events.Fact{new(eventv1.JobCancelled)}, 99)
	cfg := Config{
		DataDir: t.TempDir(), BlobURL: t.TempDir(), LogURL: "esdb://" + server.Addr() + "?tls=false",
		Listen: "127.0.0.1:0", Logger: quiet,
	}
	start := func(name string, maxRecords int64, wantStored uint64) {
		log.records.Store(0)
		o, err := New(ctx, cfg)
		must(err)
		head, err := log.Head(ctx)
		must(err)
		for _, projection := range o.views.runner.Status() {
			must(o.views.runner.WaitFor(ctx, projection.Name, head))
		}
		stored, err := o.views.holdings.StoredBytes(ctx, "ann")
		must(errors.Join(err, o.Close()))
		if read := log.records.Load(); read > maxRecords || stored != wantStored {
			t.Errorf("%s read %d records, want at most %d; it finds %d of %d bytes",
				name, read, maxRecords, stored, wantStored)
		}
	}

	for i := range many / 100 {
		write(fmt.Sprint("orders-", i), filler...)
	}
	start("the first start", many/4, 0)
	start("the second start", many/4, 0)
	for i := range many / 100 {
		sum := sha256.Sum256(fmt.Append(nil, i))
		spec := &eventv1.JobSpec{Tenant: "ann", Input: &eventv1.BlobRef{Sha256: sum[:], Size: 100}}
		facts := append([]events.Fact{&eventv1.JobSubmitted{Spec: spec}}, filler...)
		write("job-"+events.DeriveEntityID(sum[:]), facts...)
	}
	key := filepath.Join(cfg.DataDir, "server.key")
	cfg.DataDir = t.TempDir()
	must(os.Rename(key, filepath.Join(cfg.DataDir, "server.key")))
	start("a start with an empty directory", many+many/2, many)
	start("a restart", many/4, many)
}
