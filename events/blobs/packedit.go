package blobs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"gocloud.dev/gcerrors"
)

// errPackChanged means that another process has replaced a pack, or has begun to, since it was read.
var errPackChanged = errors.New("another process is changing the pack")

const (
	editAttempts = 32
	editBackoff  = 5 * time.Millisecond // the longest pause grows by this much with each attempt
)

// A packChange decides whether to write a pack again, and with which of its blobs.
type packChange func(packFile) (kept []packedBlob, write bool)

// editPack reads a pack and replaces it as change decides. It removes a pack without blobs. If the pack is missing,
// it does not call change.
//
// This is the only way in which a pack is written again, and it is a compare-and-swap: the write fails, and change is
// called again, if the pack was replaced after it was read. No process can therefore bring back a blob that another
// one has removed, however long it was paused.
func (s *packStore) editPack(ctx context.Context, id packID, change packChange) (written bool, err error) {
	s.rewriting[id.stripe()].Lock()
	defer s.rewriting[id.stripe()].Unlock()
	for attempt := 1; ; attempt++ {
		if written, err = s.tryEditPack(ctx, id, change); !errors.Is(err, errPackChanged) {
			return written, err
		}
		if attempt == editAttempts {
			return false, fmt.Errorf("%w: %v %s; try again", ErrUnavailable, err, id.key())
		}
		select {
		case <-time.After(rand.N(time.Duration(attempt) * editBackoff)):
		case <-ctx.Done():
			return false, unavailable(ctx, ctx.Err())
		}
	}
}

func (s *packStore) tryEditPack(ctx context.Context, id packID, change packChange) (written bool, err error) {
	var claim *packClaim
	if s.backend.dir != nil {
		if claim, err = s.backend.dir.claim(id); err != nil {
			return false, editFailure(ctx, err)
		}
		defer claim.release()
	}
	f, err := s.readPack(ctx, id, nil)
	if err != nil || f.size == 0 {
		return false, err
	}
	kept, write := change(f)
	if !write {
		return false, nil
	}
	condition, err := s.backend.condition(ctx, f.version)
	if err != nil {
		return false, err
	}
	defer s.cache.Remove(id)
	if claim != nil {
		err = claim.commit(encodePack(kept))
	} else {
		err = s.backend.write(ctx, id.key(), bytes.NewReader(encodePack(kept)), condition)
	}
	// A removal cannot be conditional. It is safe once the pack is empty, because a pack never gains a blob.
	if err == nil && len(kept) == 0 {
		err = ignoreNotFound(s.backend.bucket.Delete(ctx, id.key()))
	}
	return err == nil, editFailure(ctx, err)
}

func editFailure(ctx context.Context, err error) error {
	if errors.Is(err, errPackChanged) || gcerrors.Code(err) == gcerrors.FailedPrecondition || isNotFound(err) ||
		isWriteConflict(err) {
		return errPackChanged
	}
	return unavailable(ctx, err)
}
