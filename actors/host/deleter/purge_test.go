package deleter

import (
	"context"
	"io/fs"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// A purgingLog counts the blobs that were removed, and those of them that its files would still hold.
type purgingLog struct {
	*memlog.Log
	removed, unpurged atomic.Int64
	series            atomic.Uint64 // of the latest removal
	readOnly          atomic.Bool
}

func (l *purgingLog) RemoveStaged(ctx context.Context, series uint64, sums [][32]byte) error {
	l.series.Store(series)
	l.removed.Add(int64(len(sums)))
	l.unpurged.Add(int64(len(sums)))
	return l.EraseStaged(ctx, sums)
}

func (l *purgingLog) PurgeStaged(_ context.Context, series uint64) error {
	if series != l.series.Load() {
		return nil
	}
	if l.readOnly.Load() {
		return fs.ErrPermission
	}
	l.unpurged.Store(0)
	return nil
}

// newPurgingWorld returns a world in which a deletion of three blobs is large.
func newPurgingWorld(t *testing.T) (*world, *purgingLog) {
	w := newWorld(t)
	w.largeFrom = 3
	log := &purgingLog{Log: w.log}
	w.must(w.store.Close())
	var err error
	w.store, err = blobs.Open(t.Context(), "mem://", blobs.Options{Log: log})
	w.must(err)
	return w, log
}

func (m *member) deleteLarge() string {
	for _, name := range []string{"a", "b", "c"} {
		m.ended(name, "ann", "input "+name)
	}
	return m.deleteTenant("ann")
}

func TestLargeDeletionIsPurgedAfterARestartAtAnyStep(t *testing.T) {
	for steps, more := 0, true; more && !t.Failed(); steps++ {
		synctest.Test(t, func(t *testing.T) {
			w, log := newPurgingWorld(t)
			w.turns = make(chan struct{})
			m := w.start("a", true)
			id := m.deleteLarge()
			for range steps {
				more = more && w.step()
			}
			m.stop()
			m = w.start("a", true)
			for w.step() {
			}
			m.wantPostponed(id, false)
			if log.unpurged.Load() > 0 || !more && log.removed.Load() == 0 {
				t.Errorf("after a restart at step %d, %d of %d removed blobs remain", steps, log.unpurged.Load(), log.removed.Load())
			}
		})
	}
}

func TestFailedPurgeIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, log := newPurgingWorld(t)
		log.readOnly.Store(true)
		m := w.start("a", true)
		m.ended("small", "bob", "other input")
		large := m.deleteLarge()
		small := m.deleteTenant("bob")
		time.Sleep(time.Hour)
		m.wantPostponed(large, true)
		m.wantPostponed(small, false)
		log.readOnly.Store(false)
		time.Sleep(2 * maxRetryPause)
		m.wantPostponed(large, false)
		if n := log.unpurged.Load(); n > 0 {
			t.Errorf("%d removed blobs remain", n)
		}
	})
}

func TestPostponedDeletionIsPurged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, log := newPurgingWorld(t)
		w.refuse = func(to actors.Address) error {
			if to.ID == idOf("damaged") {
				return events.ErrCorrupt
			}
			return nil
		}
		m := w.start("a", true)
		m.ended("damaged", "ann", "other input")
		id := m.deleteLarge()
		time.Sleep(2 * skipAfter)
		m.wantPostponed(id, true)
		if log.removed.Load() == 0 || log.unpurged.Load() > 0 {
			t.Errorf("%d of %d removed blobs remain", log.unpurged.Load(), log.removed.Load())
		}
	})
}

func TestNothingIsLeftToAMemberThatWouldNotPurge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, log := newPurgingWorld(t)
		w.rules = func() uint32 { return purgeRules - 1 }
		m := w.start("a", true)
		id := m.deleteLarge()
		time.Sleep(time.Minute)
		m.wantPostponed(id, false)
		if n := log.removed.Load(); n > 0 {
			t.Errorf("the purge of %d blobs was deferred", n)
		}
	})
}
