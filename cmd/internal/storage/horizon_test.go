package storage

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/openwork"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// drop moves the horizon to the end of a log, and makes the cuts. before is the time that the horizon is said to have.
func drop(t *testing.T, log events.Log, before time.Time, cuts ...events.Cut) {
	t.Helper()
	previous, err := logread.Horizon(t.Context(), log)
	must(t, err)
	head, err := log.Head(t.Context())
	must(t, err)
	d := eventstest.DropOf(t, log, previous.GetNumber()+1, cuts...)
	d.Base, err = logread.EncodeBase(&eventv1.HistoryBase{Number: d.Number, Position: uint64(head), BeforeUs: before.UnixMicro()}, nil)
	must(t, err)
	must(t, log.(events.Dropper).Drop(t.Context(), d))
}

func TestDroppedBookmarkIsNotALoss(t *testing.T) {
	whole := events.Cut{Stream: "shard-1", Keep: 1, Whole: true}
	for name, c := range map[string]struct {
		change func(t *testing.T, s *Stores)
		lost   bool
	}{
		"dropped": {change: func(t *testing.T, s *Stores) { drop(t, s.Log, time.Now(), whole) }},
		"dropped and begun again": {change: func(t *testing.T, s *Stores) {
			drop(t, s.Log, time.Now(), whole)
			_, err := s.Log.Append(t.Context(), "shard-1", events.Absent, eventstest.Draft("B"))
			must(t, err)
		}},
		"dropped, with the files of an earlier release": {change: func(t *testing.T, s *Stores) {
			r, err := readDir(s.Dir)
			must(t, err)
			must(t, s.mark(t.Context(), observation{log: r.ID, bucket: r.ID}, record{ID: r.ID, Last: r.Last}, true))
			drop(t, s.Log, time.Now(), whole)
		}},
		"older copy whose horizon was set by a wrong clock": {lost: true, change: func(t *testing.T, s *Stores) {
			backup := copyOf(t, s.Log)
			drop(t, backup, time.Now().Add(time.Hour))
			drop(t, s.Log, time.Now().Add(time.Hour))
			must(t, serve(t, *s))
			s.Log = backup
		}},
		"older copy that has dropped older events since": {lost: true, change: func(t *testing.T, s *Stores) {
			backup := copyOf(t, s.Log)
			must(t, serve(t, *s))
			drop(t, backup, time.Now().Add(-time.Hour), whole)
			s.Log = backup
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := used(t)
			c.change(t, &s)
			fresh := s
			fresh.Dir = t.TempDir()
			noBucket := s
			noBucket.Bucket = nil
			for _, s := range []Stores{fresh, noBucket} {
				if _, err := s.Verify(t.Context()); errors.Is(err, ErrMismatch) != c.lost || !c.lost && err != nil {
					t.Errorf("with a bucket %v: %v", s.Bucket != nil, err)
				}
			}
		})
	}
}

func TestEventIsRecordedWhileTheLogIsDown(t *testing.T) {
	s := used(t)
	drop(t, s.Log, time.Now())
	m, err := s.Bind(t.Context(), quiet)
	must(t, err)
	m.advance(t.Context())
	want := m.newest
	want.Last.Rev++
	down, cancel := context.WithCancel(t.Context())
	cancel()
	m.setNewest(down, want.Last)
	if m.newest != want || want.Drops != 1 || want.AtUs == 0 {
		t.Errorf("got %+v, want %+v", m.newest, want)
	}
}

func TestDroppedCheckpointIsNotOfAnotherLog(t *testing.T) {
	ctx, s := t.Context(), used(t)
	last, err := LastEvent(ctx, s.Log, 0)
	must(t, err)
	work, err := openwork.Open(ctx, filepath.Join(s.Dir, OpenWorkFile), s.Log, openwork.Options{Logger: quiet})
	must(t, err)
	must(t, work.Apply(ctx, []events.Record{last}, last.Pos))
	must(t, work.Close())
	must(t, os.Remove(filepath.Join(s.Dir, dirRecordFile)))
	drop(t, s.Log, time.Now(), events.Cut{Stream: last.Stream, Keep: 1, Whole: true})
	must(t, serve(t, s))
}
