package blobs

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// outageLog answers with the result of fail while down is set.
type outageLog struct {
	events.Log
	fail    func(context.Context) error
	written bool // whether an append takes effect although it fails
	down    atomic.Bool
	refused atomic.Int32 // the number of failed appends
}

func (l *outageLog) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	if !l.down.Load() {
		return l.Log.Append(ctx, stream, want, evs...)
	}
	if l.refused.Add(1); l.written {
		if _, err := l.Log.Append(ctx, stream, want, evs...); err != nil {
			return events.Appended{}, err
		}
	}
	return events.Appended{}, l.fail(ctx)
}

func (l *outageLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if !l.down.Load() {
		return l.Log.Read(ctx, stream, span)
	}
	return func(yield func(events.Record, error) bool) { yield(events.Record{}, l.fail(ctx)) }
}

func countObjects(t *testing.T, s *Store, prefix string) int {
	t.Helper()
	objects, err := s.backend.list(t.Context(), prefix)
	must(t, err)
	return len(objects)
}

func TestPutsSucceedDuringALogOutage(t *testing.T) {
	refuse := func(context.Context) error { return events.ErrUnavailable }
	hang := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	for name, log := range map[string]*outageLog{"refusing": {fail: refuse}, "silent": {fail: hang}, "answer lost": {fail: refuse, written: true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log.Log = memlog.New()
				dir, all := t.TempDir(), numbered(0, 12, 16)
				s := openPacking(t, dir, Options{Log: log})
				log.down.Store(true)
				begin := time.Now()
				for i := 0; i < 9; i += 3 {
					must(t, s.PutAll(t.Context(), all[i:i+3]))
				}
				if took, packs := time.Since(begin), countObjects(t, s, packPrefix); took > 10*time.Second || packs != 0 || log.refused.Load() != 1 {
					t.Errorf("the puts took %s, wrote %d packs and left %d", took, log.refused.Load(), packs)
				}
				log.down.Store(false)
				must(t, s.PutAll(t.Context(), all[9:]))
				if n := countObjects(t, s, packPrefix); n != 1 {
					t.Errorf("%d packs after the outage, want 1", n)
				}
				wantStored(t, openPacking(t, dir, Options{Log: log}), all)
			})
		})
	}
}

// openObjectStores returns the stores of two processes, whose bucket cannot change the time of an object.
func openObjectStores(t *testing.T) (a, b *Store) {
	log := plainLog{memlog.New()}
	a, b = openPacking(t, "mem://", Options{Log: log}), openPacking(t, "mem://", Options{Log: log})
	b.backend.bucket, a.backend.slack, b.backend.slack = a.backend.bucket, objectStoreSlack, objectStoreSlack
	return a, b
}

func TestRenewalInAnObjectStoreMakesNoCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, other := openObjectStores(t)
		all := numbered(0, 20, 16)
		must(t, s.PutAll(t.Context(), all))
		for range 3 {
			time.Sleep(2 * time.Hour)
			for _, b := range all {
				_, err := s.Renew(t.Context(), b.Sum())
				must(t, err)
			}
			done, err := other.Sweep(t.Context(), keepNone, time.Hour)
			if n := countObjects(t, s, ""); n != 1 || done != (Swept{}) || err != nil {
				t.Fatalf("%d objects after the sweep %+v, %v", n, done, err)
			}
		}
		wantStored(t, other, all)
	})
}

func TestRenewalInAnObjectStoreDoesNotRestoreDeletedBlobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, other := openObjectStores(t)
		all := numbered(0, 3, 16)
		must(t, s.PutAll(t.Context(), all))
		time.Sleep(time.Hour)
		wantStored(t, s, all) // The pack is now in the cache.
		must(t, other.Delete(t.Context(), all[0].Sum()))
		must(t, s.PutAll(t.Context(), all[1:]))
		wantMissing(t, other, all[:1])
	})
}

func TestAPackRenewedInAnObjectStoreSurvivesASweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, sweeper := openObjectStores(t)
		all := numbered(0, 2, 16)
		must(t, s.PutAll(t.Context(), all))
		time.Sleep(2 * time.Hour)
		_, err := sweeper.Sweep(t.Context(), func([32]byte) bool { // The sweep has listed the pack by now.
			_, err := s.Renew(t.Context(), all[0].Sum())
			must(t, err)
			return false
		}, time.Hour)
		must(t, err)
		wantStored(t, sweeper, all[:1])
	})
}
