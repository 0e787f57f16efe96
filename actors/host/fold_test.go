package host

import (
	"context"
	"fmt"
	"iter"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// recordCounter counts the records that are read from streams.
type recordCounter struct {
	events.Log
	read int
}

func (l *recordCounter) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.Read(ctx, stream, span) {
			if l.read++; !yield(r, err) {
				return
			}
		}
	}
}

// TestLoadingAWorkerStartsAtItsSnapshot writes a stream that begins under rules without snapshots,
// and loads the worker before every command.
func TestLoadingAWorkerStartsAtItsSnapshot(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	maxAfterSnapshot := worker.EntityType.Declaration.Snapshot.Within
	oldCommands := maxAfterSnapshot + 10
	log, to, expect := &recordCounter{Log: memlog.New()}, actors.WorkerAddress(key(0)), events.Absent
	defer log.Close()
	e := worker.EntityType.Open(to.ID)
	cmd := &eventv1.Command{AtUs: 1, Kind: &eventv1.Command_ConnectWorker{
		ConnectWorker: &eventv1.ConnectWorker{Key: key(0), Session: make([]byte, worker.SessionSize)},
	}}
	for i := range oldCommands + worker.SnapshotInterval + 50 {
		rules := uint32(3)
		if i >= oldCommands {
			rules = actors.Rules
		}
		d, err := e.Decide(rules, cmd)
		if err != nil {
			t.Fatal(err)
		}
		drafts, err := events.Encode(events.Origin{ID: events.NewCommandID(fmt.Append(nil, i)), Command: cmd, Rules: rules}, d.Facts)
		if err != nil {
			t.Fatal(err)
		}
		at, err := log.Append(t.Context(), to.Stream(), expect, drafts...)
		if err != nil {
			t.Fatal(err)
		}
		e, expect, log.read = worker.EntityType.Open(to.ID), events.At(at.Rev), 0
		rev, err := foldFromSnapshot(t.Context(), log, to, e)
		if s := e.State().(worker.State); err != nil || rev != at.Rev || !s.Connected || s.Record.Agreed != uint64(i) {
			t.Fatalf("after %d results, loaded revision %d of %d with %+v, %v", i, rev, at.Rev, s, err)
		}
		if i >= oldCommands && log.read > maxAfterSnapshot {
			t.Fatalf("loading revision %d read %d records", rev, log.read)
		}
		cmd = &eventv1.Command{AtUs: 1, Kind: &eventv1.Command_RecordWork{RecordWork: &eventv1.RecordWork{Delta: &eventv1.Tally{Agreed: 1}}}}
	}
}
