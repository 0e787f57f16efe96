package storage

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/events"
)

// ErrMismatch reports stores that do not belong together.
var ErrMismatch = errors.New("the log, the data directory and the blob store do not belong together")

// ErrBucket is the ErrMismatch for a bucket that does not belong to the log.
var ErrBucket = fmt.Errorf("%w", ErrMismatch)

// An observation is the recorded state of all stores. A zero ID means that a store has no identity.
type observation struct {
	log, dir, bucket ID
	logEvent         events.Bookmark // the event that holds the log's identity

	dirName       string
	hasBucket     bool
	selfContained bool
	claimed       bool // the bucket has a claim file for the log's identity; see the package comment

	// lostByDir and lostByBucket are the bookmarks (references to a recent event) in the data
	// directory and in the bucket. Each is zero unless the log lacks the event that it refers to.
	lostByDir, lostByBucket events.Bookmark
	// otherCheckpoint is set if the directory has no identity and its OpenWorkFile refers to an event
	// that the log lacks.
	otherCheckpoint bool
}

const (
	rightLog     = "Check --log and the disk of the log"
	afterRestore = "If you restored the log from a backup on purpose, run `shardy log adopt`"
)

// mismatch returns an error that wraps ErrMismatch if the stores must not be used together.
func (o observation) mismatch() error {
	if err := o.foreign(); err != nil {
		return err
	}
	switch {
	case o.log.isZero() && !o.dir.isZero():
		return fmt.Errorf("%w: the data directory %s belongs to deployment %s, but the log is empty or has no identity. %s; "+
			"a new log needs a new data directory and blob store. %s", ErrMismatch, o.dirName, o.dir, rightLog, afterRestore)
	case o.log.isZero() && !o.bucket.isZero():
		return fmt.Errorf("%w: the blob store belongs to deployment %s, but the log is empty or has no identity. %s; "+
			"a new log needs a new blob store. %s", ErrMismatch, o.bucket, rightLog, afterRestore)
	case o.otherCheckpoint:
		return fmt.Errorf("%w: the data directory %s was last used with another log, or with a longer one. %s. %s",
			ErrMismatch, o.dirName, rightLog, afterRestore)
	case o.shorter():
		return fmt.Errorf("%w: the log is an older copy: it lacks the event %v, which this deployment has recorded. %s. %s",
			ErrMismatch, cmp.Or(o.lostByDir, o.lostByBucket), rightLog, afterRestore)
	case o.unclaimedBucket() && !o.unpackedBackup():
		return fmt.Errorf("%w: the log belongs to deployment %s, but the blob store is empty or has no identity. Mount the "+
			"deployment's blob store or name it with --blob-url. If you replaced it on purpose, run `shardy log adopt`", ErrBucket, o.log)
	}
	return nil
}

// foreign returns an error if two stores have different identities.
func (o observation) foreign() error {
	differ := func(a, b ID) bool { return !a.isZero() && !b.isZero() && a != b }
	switch {
	case differ(o.dir, o.log):
		return fmt.Errorf("%w: the data directory %s belongs to deployment %s and the log to deployment %s. %s, "+
			"or use a new data directory", ErrMismatch, o.dirName, o.dir, o.log, rightLog)
	case differ(o.bucket, cmp.Or(o.log, o.dir)):
		return fmt.Errorf("%w: the blob store belongs to deployment %s, not to deployment %s. Name the right one with --blob-url; "+
			"two deployments cannot share a blob store", ErrBucket, o.bucket, cmp.Or(o.log, o.dir))
	}
	return nil
}

// shorter reports whether the log lacks events that it once had.
func (o observation) shorter() bool {
	return o.otherCheckpoint || cmp.Or(o.lostByDir, o.lostByBucket) != events.Bookmark{}
}

// unclaimedBucket reports whether the log has an identity but the bucket has neither an identity
// nor a claim for it. The log then received its identity together with a different bucket.
func (o observation) unclaimedBucket() bool {
	return o.hasBucket && o.bucket.isZero() && !o.log.isZero() && !o.claimed
}

// unpackedBackup reports whether the log appears to be a backup that was copied into a new data
// directory: the directory has no identity, and the log and the bucket are both inside it. Such a
// directory shares no store with the deployment that the log came from, so its bucket may be empty.
func (o observation) unpackedBackup() bool { return o.selfContained && o.dir.isZero() }

// adoptable returns the identity that Adopt gives to all stores, or zero if none of them has one.
// It returns an error if the log is empty or two stores have different identities.
func (o observation) adoptable(emptyLog bool) (ID, error) {
	if emptyLog {
		return ID{}, fmt.Errorf("%w: the log is empty. Restore it first; a new log needs a new data directory and blob store", ErrMismatch)
	}
	return cmp.Or(o.log, o.dir, o.bucket), o.foreign()
}
