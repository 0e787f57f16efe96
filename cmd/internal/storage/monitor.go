package storage

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
)

const (
	dirInterval    = time.Second      // how often the bookmark in the data directory is updated
	bucketInterval = 10 * time.Second // how often the bucket is checked and its bookmark updated
	checkTimeout   = 2 * time.Second  // a bucket that takes longer to respond counts as unavailable
)

// Monitor checks that the stores of a running process remain usable. It also records a bookmark of
// the log's newest event in the data directory and the bucket, so that the next start can detect a
// log that has lost events.
type Monitor struct {
	stores Stores
	id     ID // zero for a log in memory
	logger *slog.Logger

	latest atomic.Pointer[func() []byte] // see RecordCheckpoints

	checks     singleflight.Group // allows only one check of the bucket at a time, even if that check hangs
	bucketDown bool               // whether the last check failed; accessed only by the running check

	// The remaining fields are owned by the goroutine that calls Run.
	head            events.Position // head of an embedded log when newest was last updated
	newest          record
	inDir, inBucket events.Bookmark // the bookmarks that were last written to each store
	dirFailed       bool

	signedInDir, signedInBucket checkpoint.Head // the checkpoints that were last written to each store
	checkpointFailed            bool
}

// Err returns why the process cannot use its stores now: the log was replaced, or the bucket is unavailable.
func (m *Monitor) Err() error {
	if err := m.stores.Guard.Err(); err != nil {
		return err
	}
	return m.checkBucket()
}

func (m *Monitor) checkBucket() error {
	if m.stores.Bucket == nil {
		return nil
	}
	result := m.checks.DoChan("", func() (any, error) {
		ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
		defer cancel()
		err := m.stores.Bucket.Check(ctx)
		switch {
		case err != nil && !m.bucketDown:
			m.logger.Error("blob store is unavailable", "error", err)
		case err == nil && m.bucketDown:
			m.logger.Info("blob store is available again")
		}
		m.bucketDown = err != nil
		return nil, err
	})
	select {
	case r := <-result:
		return r.Err
	case <-time.After(checkTimeout): // A file system call ignores its context, so the check may outlast it.
		return fmt.Errorf("%w: no answer within %s", blobs.ErrUnavailable, checkTimeout)
	}
}

// Run periodically writes a bookmark of the log's newest event to the data directory and the
// bucket, and does so one last time when ctx ends. The stores must stay open until it returns.
func (m *Monitor) Run(ctx context.Context) {
	if m.id.isZero() {
		return
	}
	tick := time.NewTicker(dirInterval)
	defer tick.Stop()
	var bucketDue time.Time
	for {
		stopping := ctx.Err() != nil
		withBucket := stopping || time.Now().After(bucketDue)
		if withBucket {
			bucketDue = time.Now().Add(bucketInterval)
		}
		m.save(context.WithoutCancel(ctx), withBucket)
		if stopping {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// save writes a bookmark of the log's newest event to the data directory and, if withBucket is set,
// to the bucket, unless they already have it. A failed write is retried by a later call. Until then
// the store keeps an older bookmark, which is harmless because the log also contains that event.
func (m *Monitor) save(ctx context.Context, withBucket bool) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	m.advance(ctx)
	r := m.newest
	if m.inDir != r.Last {
		err := writeDir(m.stores.Dir, r)
		if err == nil {
			m.inDir = r.Last
		} else if !m.dirFailed {
			m.logger.Warn("cannot record the end of the log in the data directory", "error", err)
		}
		m.dirFailed = err != nil
	}
	withBucket = withBucket && m.stores.Bucket != nil && m.checkBucket() == nil
	if withBucket && m.inBucket != r.Last {
		// An error is not logged here, because checkBucket reports an unavailable bucket.
		if m.stores.writeBucketRecord(ctx, r) == nil {
			m.inBucket = r.Last
		}
	}
	m.saveCheckpoint(ctx, withBucket)
}

// advance sets m.newest to the log's newest event. For a remote log, the guard already knows that
// event. Errors from an embedded log are ignored here, because an embedded log that cannot be read
// stops the process in any case.
func (m *Monitor) advance(ctx context.Context) {
	if m.stores.Guard != nil {
		m.setNewest(ctx, m.stores.Guard.Newest())
		return
	}
	head, err := m.stores.Log.Head(ctx)
	if err != nil || head == m.head {
		return
	}
	r, err := LastEvent(ctx, m.stores.Log, m.head)
	if err != nil {
		return
	}
	if m.head = head; r.Pos > 0 {
		m.setNewest(ctx, r.Bookmark(r.Stream, r.Rev))
	}
}

// setNewest sets m.newest to the record of an event.
func (m *Monitor) setNewest(ctx context.Context, b events.Bookmark) {
	if b == m.newest.Last {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, dirInterval) // The writes of the record need the remaining time.
	defer cancel()
	r, err := m.stores.recordOf(ctx, m.id, b)
	if err != nil {
		// A log that has just failed may return without the event, so it must be recorded all the same. The values
		// of an earlier event can only make a start accept more.
		r = record{ID: m.id, Last: b, Drops: m.newest.Drops, AtUs: m.newest.AtUs}
	}
	m.newest = r
}
