package storage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/openwork"
)

// Stores are the parts of a deployment that one process has opened.
type Stores struct {
	Log events.Log
	// Guard detects that a remote log was replaced while the process runs. It comes from NewGuard,
	// and is nil for an embedded log.
	Guard *kurrent.Guard
	// Dir is the data directory, or empty.
	Dir string
	// Bucket is nil if large content is kept in memory or is not needed.
	Bucket *blobs.Store
	// SelfContained reports that the log and the bucket are at their default locations in Dir.
	SelfContained bool
}

// observe reads the identities and bookmarks of all stores.
func (s Stores) observe(ctx context.Context) (o observation, err error) {
	o = observation{dirName: s.Dir, hasBucket: s.Bucket != nil, selfContained: s.SelfContained}
	dir, err := readDir(s.Dir)
	if err != nil {
		return o, err
	}
	seenByBucket, err := s.bucketRecord(ctx)
	if err != nil {
		return o, err
	}
	if o.bucket, err = s.bucketID(ctx); err != nil {
		return o, err
	}
	if o.log, o.logEvent, err = readIdentity(ctx, s.Log); err != nil {
		return o, err
	}
	if o.hasBucket && o.bucket.isZero() && !o.log.isZero() {
		if o.claimed, err = s.hasClaim(ctx, o.log); err != nil {
			return o, err
		}
		// Another process may just have written the bucket's identity and removed the claim.
		if o.bucket, err = s.bucketID(ctx); err != nil {
			return o, err
		}
	}
	o.dir = dir.ID
	if o.lostByDir, err = s.lost(ctx, dir); err != nil {
		return o, err
	}
	if o.lostByBucket, err = s.lost(ctx, seenByBucket); err != nil {
		return o, err
	}
	if s.Dir != "" && o.dir.isZero() {
		o.otherCheckpoint, err = openwork.OfOtherLog(ctx, filepath.Join(s.Dir, OpenWorkFile), s.Log)
	}
	return o, err
}

// lost returns a record's bookmark if the log has lost its event, and otherwise the zero bookmark.
func (s Stores) lost(ctx context.Context, r record) (events.Bookmark, error) {
	if found, err := r.Last.In(ctx, s.Log.Read); found || err != nil {
		return events.Bookmark{}, err
	}
	horizon, err := logread.Horizon(ctx, s.Log)
	if err != nil || r.mayBeDropped(horizon) {
		return events.Bookmark{}, err
	}
	return r.Last, nil
}

// check reads the state of the stores and returns an ErrMismatch if they do not belong together. It
// also pins the log's identity event in the guard of a remote log.
func (s Stores) check(ctx context.Context) (observation, error) {
	if err := RefuseMoved(ctx, s.Log); err != nil {
		return observation{}, err
	}
	o, err := s.observe(ctx)
	if err != nil {
		return o, fmt.Errorf("deployment identity: %w", err)
	}
	if s.Guard != nil {
		s.Guard.Pin(o.logEvent)
	}
	return o, o.mismatch()
}

// Verify returns an ErrMismatch unless the stores belong together. It writes nothing. identified
// reports whether the log has an identity. A log from an earlier release has none, and Verify then
// cannot detect most mismatches.
func (s Stores) Verify(ctx context.Context) (identified bool, err error) {
	if err := s.refuseNewer(ctx); err != nil {
		return false, err
	}
	o, err := s.check(ctx)
	return !o.log.isZero(), err
}

// Bind verifies the stores, writes the deployment's identity to those that have none, and returns a
// Monitor for them. From then on, the bucket reports itself as unavailable whenever its identity
// file is missing or different, as when its disk is unmounted.
func (s Stores) Bind(ctx context.Context, logger *slog.Logger) (*Monitor, error) {
	if err := s.refuseNewer(ctx); err != nil {
		return nil, err
	}
	o, err := s.check(ctx)
	if err == nil && s.Dir == "" {
		return s.bindInMemory(ctx, logger)
	}
	if err == nil && o.log.isZero() {
		if err = s.propose(ctx, newID()); err == nil {
			o, err = s.check(ctx)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case o.log.isZero():
		return nil, fmt.Errorf("%w: the log does not show its deployment identity yet; start again", events.ErrUnavailable)
	case o.unclaimedBucket():
		logger.Warn("the log was copied here without its blob store; copy the store too, or the content that it holds will be missing", "blobs", BlobDir(s.Dir))
	}
	if err := s.mark(ctx, o, record{ID: o.log, Last: o.logEvent}, false); err != nil {
		return nil, err
	}
	if s.Bucket != nil {
		s.Bucket.RequireMarker(bucketIDMarker, o.log.marker())
	}
	return &Monitor{stores: s, id: o.log, logger: logger}, nil
}

// bindInMemory is Bind for a process without a data directory. Such a process loses its log when it
// exits, so it writes no identity to the bucket, which another deployment may use later. It writes
// a placeholder file instead, whose absence shows that the bucket is not mounted.
func (s Stores) bindInMemory(ctx context.Context, logger *slog.Logger) (*Monitor, error) {
	if s.Bucket != nil {
		text := []byte("An orchestrator without a data directory has used this blob store.\n")
		if err := s.Bucket.WriteMarker(ctx, inMemoryMarker, text); err != nil {
			return nil, err
		}
		s.Bucket.RequireMarker(inMemoryMarker, text)
	}
	return &Monitor{stores: s, logger: logger}, nil
}

func newID() (id ID) {
	rand.Read(id[:]) // never fails
	return id
}

// propose writes a claim for id to the bucket and appends id to the log as its identity. If another
// process has already given the log an identity, propose removes the claim and does not treat the
// conflict as an error.
func (s Stores) propose(ctx context.Context, id ID) error {
	if err := s.writeClaim(ctx, id); err != nil {
		return err
	}
	err := appendIdentity(ctx, s.Log, id)
	if errors.Is(err, events.ErrConflict) {
		return s.deleteClaim(ctx, id)
	}
	return err // A failed append may still have been written, so the claim must stay.
}

// mark writes the log's identity to the bucket if the bucket has none, and r to the data directory if the
// directory has no record. If overwrite is set, it also replaces the existing records of both with r.
func (s Stores) mark(ctx context.Context, o observation, r record, overwrite bool) error {
	if s.Bucket != nil && overwrite {
		if err := s.writeBucketRecord(ctx, r); err != nil {
			return err
		}
	}
	if s.Bucket != nil && o.bucket.isZero() {
		if err := s.writeBucketID(ctx, o.log); err != nil {
			return err
		}
		if err := s.deleteClaim(ctx, o.log); err != nil {
			return err
		}
	}
	if o.dir.isZero() || overwrite {
		return writeDir(s.Dir, r)
	}
	return nil
}

// Adopted is the result of Adopt.
type Adopted struct {
	ID ID
	// Shorter reports that the log lacks events that the directory or the bucket had recorded.
	Shorter bool
}

// Adopt makes the directory and the bucket accept the log as it is now, after a deliberate restore or move. It refuses an
// empty log and the stores of another deployment. It discards their copies of the latest published checkpoint.
func (s Stores) Adopt(ctx context.Context) (Adopted, error) {
	if err := s.refuseNewer(ctx); err != nil {
		return Adopted{}, err
	}
	o, err := s.observe(ctx)
	if err != nil {
		return Adopted{}, err
	}
	last, err := LastEvent(ctx, s.Log, 0)
	if err != nil {
		return Adopted{}, err
	}
	id, err := o.adoptable(last.Pos == 0)
	if err != nil {
		return Adopted{}, err
	}
	if o.log.isZero() { // The log was restored from a backup that predates its identity.
		if id.isZero() {
			id = newID()
		}
		if err := appendIdentity(ctx, s.Log, id); err != nil {
			return Adopted{}, err
		}
		o.log = id
	}
	r, err := s.recordOf(ctx, o.log, last.Bookmark(last.Stream, last.Rev))
	if err != nil {
		return Adopted{}, err
	}
	if err := s.forgetLog(ctx); err != nil {
		return Adopted{}, err
	}
	return Adopted{ID: id, Shorter: o.shorter()}, s.mark(ctx, o, r, true)
}
