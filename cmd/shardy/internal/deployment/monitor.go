package deployment

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
)

const (
	dirInterval    = time.Second      // between two bookmarks in the data directory
	bucketInterval = 10 * time.Second // between two checks of the bucket, and two bookmarks in it
	checkTimeout   = 2 * time.Second  // a bucket that takes longer counts as unavailable
)

// Monitor watches the stores of a running process and keeps their bookmarks current.
type Monitor struct {
	stores Stores
	id     ID // zero for a log in memory
	logger *slog.Logger

	checks     singleflight.Group // one check of the bucket at a time, also when it hangs
	bucketDown bool               // owned by the running check

	// The remaining fields are owned by the goroutine that calls Run.
	head            events.Position // head of an embedded log when newest was last updated
	newest          events.Bookmark
	inDir, inBucket events.Bookmark // as last written
	dirFailed       bool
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
	case <-time.After(checkTimeout): // a call to a file system ignores its context
		return fmt.Errorf("%w: no answer within %s", blobs.ErrUnavailable, checkTimeout)
	}
}

// Run writes the bookmarks until ctx ends, and then once more. The stores must stay open until it returns.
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

// save writes the bookmarks that have changed. A failure leaves an older bookmark, which is still true, until the next call.
func (m *Monitor) save(ctx context.Context, withBucket bool) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	m.advance(ctx)
	r := record{ID: m.id, Last: m.newest}
	if m.inDir != r.Last {
		err := writeDir(m.stores.Dir, r)
		if err == nil {
			m.inDir = r.Last
		} else if !m.dirFailed {
			m.logger.Warn("cannot record the end of the log in the data directory", "error", err)
		}
		m.dirFailed = err != nil
	}
	if withBucket && m.stores.Bucket != nil && m.checkBucket() == nil && m.inBucket != r.Last {
		if m.stores.writeBucketRecord(ctx, r) == nil { // the next check reports a failure
			m.inBucket = r.Last
		}
	}
}

// advance sets m.newest to the log's newest event. For a remote log, the guard already knows that
// event. Errors from an embedded log are ignored here, because an embedded log that cannot be read
// stops the process in any case.
func (m *Monitor) advance(ctx context.Context) {
	if m.stores.Guard != nil {
		m.newest = m.stores.Guard.Newest()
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
		m.newest = r.Bookmark(r.Stream, r.Rev)
	}
}
