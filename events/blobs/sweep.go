package blobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"strings"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/shardy-network/orchestrator/events"
)

// StagedSweeper is implemented by a log whose staged blobs a Store can remove.
type StagedSweeper interface {
	// StagedBefore yields the SHA-256 sums of the blobs that were last staged before the given
	// time.
	StagedBefore(ctx context.Context, at time.Time) iter.Seq2[[32]byte, error]
	// Unstage removes a blob unless it was staged at or after the given time, and reports whether
	// it removed the blob.
	Unstage(ctx context.Context, sum [32]byte, before time.Time) (bool, error)
	// Reclaim erases the content of removed blobs and frees their space.
	Reclaim(ctx context.Context) error
}

// Swept is the result of a sweep.
type Swept struct {
	Kept, Removed int   // numbers of blobs, counting only those older than the age limit
	Bytes         int64 // total size of the removed blobs
	Leftovers     int   // number of removed temporary files from interrupted uploads
	// Damaged is the number of packs that were left as they are because their list of blobs is
	// invalid or does not match their content. FirstDamaged is the key of one of them.
	Damaged      int
	FirstDamaged string
}

// Sweep removes the blobs that were last put or renewed at least olderThan ago and for which keep
// returns false. olderThan must exceed the time between a Put and the append of the event that
// refers to the blob. Blobs in a remote log are not swept. The blobs of a pack share its age, so
// renewing one of them keeps all. Damaged packs are counted and left as they are.
//
// A blob that any process puts or renews during the sweep is kept.
func (s *Store) Sweep(ctx context.Context, keep func(sum [32]byte) bool, olderThan time.Duration) (Swept, error) {
	return s.sweep(ctx, &sweep{keep: keep}, olderThan)
}

// Orphans is a dry run of Sweep. It returns the same counts but removes nothing.
func (s *Store) Orphans(ctx context.Context, keep func(sum [32]byte) bool, olderThan time.Duration) (Swept, error) {
	return s.sweep(ctx, &sweep{keep: keep, dry: true}, olderThan)
}

// UnwantedSince returns the key of a blob in the bucket that was put after since and for which keep
// returns false. It returns "" if there is none.
func (s *Store) UnwantedSince(ctx context.Context, keep func(sum [32]byte) bool, since time.Time) (string, error) {
	for list := s.backend.bucket.List(nil); ; {
		obj, err := list.Next(ctx)
		if errors.Is(err, io.EOF) {
			return "", nil
		}
		if err != nil {
			return "", unavailable(ctx, err)
		}
		if sum, err := ParseKey(obj.Key); err == nil && obj.ModTime.After(since) && !keep(sum) {
			return obj.Key, nil
		}
	}
}

// A sweep is the state of one pass over all blobs.
type sweep struct {
	keep   func(sum [32]byte) bool
	dry    bool      // whether to count without removing
	before time.Time // blobs put at or after this time are skipped
	done   Swept
}

func (s *Store) sweep(ctx context.Context, w *sweep, olderThan time.Duration) (Swept, error) {
	if olderThan <= 0 {
		return Swept{}, fmt.Errorf("%w: the minimum age of blobs to sweep must be positive", ErrConfig)
	}
	w.before = time.Now().Add(-olderThan)
	if err := s.sweepLog(ctx, w); err != nil {
		return w.done, fmt.Errorf("sweep blobs: %w", err)
	}
	w.before = w.before.Add(-s.backend.slack)
	for _, part := range []func(context.Context, *sweep) error{s.loose.sweep, s.packs.sweep} {
		if err := part(ctx, w); err != nil {
			return w.done, fmt.Errorf("sweep blobs: %w", err)
		}
	}
	return w.done, nil
}

func (s *Store) sweepLog(ctx context.Context, w *sweep) error {
	log, ok := s.stager.(StagedSweeper)
	if !ok {
		return nil
	}
	for sum, err := range log.StagedBefore(ctx, w.before) {
		if err != nil {
			return err
		}
		if w.keep(sum) {
			w.done.Kept++
			continue
		}
		data, err := s.stager.Staged(ctx, sum)
		// A corrupt blob is still removed. Its content is read only to count the bytes.
		if err != nil && !errors.Is(err, events.ErrNotFound) && !errors.Is(err, events.ErrCorrupt) {
			return err
		}
		removed := w.dry
		if !w.dry {
			if removed, err = log.Unstage(ctx, sum, w.before); err != nil {
				return err
			}
		}
		if removed {
			w.done.Removed++
			w.done.Bytes += int64(len(data))
		}
	}
	if w.dry {
		return nil
	}
	return log.Reclaim(ctx)
}

// listAttempts limits how often a sweep tries to list one key prefix of the bucket. A listing fails
// if a file disappears during it, as the temporary file of an upload does.
const listAttempts = 16

func (s *looseStore) sweep(ctx context.Context, w *sweep) error {
	for part := range 256 {
		for attempt := 1; ; attempt++ {
			before := w.done
			err := s.sweepPart(ctx, fmt.Sprintf("%02x/", part), w)
			if err == nil {
				break
			}
			if !isNotFound(err) || attempt == listAttempts {
				return err
			}
			w.done.Kept = before.Kept
			if w.dry { // The next attempt counts these blobs again.
				w.done = before
			}
		}
	}
	return nil
}

func (s *looseStore) sweepPart(ctx context.Context, prefix string, w *sweep) error {
	list := s.backend.bucket.List(&blob.ListOptions{Prefix: prefix})
	for {
		obj, err := list.Next(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		// An earlier sweep was interrupted after it had renamed this file.
		if s.backend.dir != nil && !w.dry && isTemporary(obj.Key, sweptSuffix) {
			if err := s.backend.dir.restore(obj.Key); err != nil {
				return err
			}
			continue
		}
		if obj.IsDir || !obj.ModTime.Before(w.before) {
			continue
		}
		if err := s.sweepObject(ctx, obj, w); err != nil {
			return err
		}
	}
}

func (s *looseStore) sweepObject(ctx context.Context, obj *blob.ListObject, w *sweep) error {
	if isRemovalMark(obj.Key) && time.Since(obj.ModTime) > removalMarkLife {
		return s.backend.removeLeftover(ctx, obj.Key, w)
	}
	key, isMark := strings.CutSuffix(obj.Key, damageSuffix)
	sum, err := blobOf(key)
	if err == nil && isMark {
		if w.keep(sum) {
			return nil
		}
		return s.backend.removeLeftover(ctx, obj.Key, w)
	}
	if err != nil {
		if s.backend.dir == nil || !isTemporary(obj.Key, ".tmp") {
			return nil // The store did not create this object.
		}
		return s.backend.removeLeftover(ctx, obj.Key, w)
	}
	if w.keep(sum) {
		w.done.Kept++
		return nil
	}
	removed := w.dry
	if !w.dry {
		if removed, err = s.removeOld(ctx, sum, obj, w.before); err != nil {
			return err
		}
	}
	if removed {
		w.done.Removed++
		w.done.Bytes += obj.Size
	}
	return nil
}

// removeLeftover removes the temporary file of an interrupted upload, or a mark that is no longer needed.
func (b *backend) removeLeftover(ctx context.Context, key string, w *sweep) error {
	if !w.dry {
		if err := ignoreNotFound(b.bucket.Delete(ctx, key)); err != nil {
			return err
		}
	}
	w.done.Leftovers++
	return nil
}

var errRenewed = errors.New("the blob was put again")

// removeOld removes a blob from the bucket unless it was put since it was listed.
func (s *looseStore) removeOld(
	ctx context.Context, sum [32]byte, listed *blob.ListObject, before time.Time,
) (bool, error) {
	if s.backend.dir != nil && listed.Key == Key(sum) { // Such a file is renewed without being written.
		stripe := &s.stripes[sum[0]]
		stripe.Lock()
		defer stripe.Unlock()
		return s.backend.dir.removeOlder(listed.Key, before)
	}
	err := s.removeIf(ctx, sum, listed.Key, func(ctx context.Context) error {
		now, err := s.backend.bucket.Attributes(ctx, listed.Key)
		if err == nil && !now.ModTime.Before(before) {
			return errRenewed
		}
		return err
	})
	if errors.Is(err, errRenewed) {
		return false, nil
	}
	return err == nil, ignoreNotFound(err)
}

// isNotFound reports whether a bucket's error means that an object does not exist.
func isNotFound(err error) bool {
	return gcerrors.Code(err) == gcerrors.NotFound && !isMissingBucket(err)
}

// ignoreNotFound returns nil if isNotFound accepts err, and err otherwise.
func ignoreNotFound(err error) error {
	if isNotFound(err) {
		return nil
	}
	return err
}

// endOfTime is later than the time of any blob.
var endOfTime = time.UnixMicro(math.MaxInt64 / 2)
