// Package blobs is a content-addressed store keyed by SHA-256. It keeps small blobs in the event
// log, if the log implements events.Stager, and all other blobs in a bucket, which is a local
// directory or an object store. With any other log, small blobs that are put at about the same time
// share one object in the bucket, a pack. The log's stream events.PackStream says which pack has which blobs.
// While that log is unavailable, each small blob becomes an object of its own.
//
// A blob in the bucket is durable when Put returns. A blob in the log becomes durable with the next
// append, and that append fails if the blob cannot be made durable. Every read verifies the hash.
// Once a read has found a blob damaged, it counts as absent, and the next Put replaces it.
// The store has no access control and does not track which blobs are in use; the callers of Sweep
// and Erase supply that information.
//
// A pack has up to about 1 MiB or 4,096 blobs. Sweep and Erase remove a blob by writing its pack again without it.
// Several processes may do so at once, so the write fails if the pack has changed since it was read, and none can
// undo another's removal. A pack whose list of blobs is damaged is left as it is.
//
// A damaged object stays in place, where an erasure finds it. An empty object HASH.damaged beside it tells the
// other processes. A blob that is put while another process removes it gets a spare copy; see removal.go.
//
// Large content can arrive in blocks, which wait in the bucket until all of them are there; see upload.go.
package blobs

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blocks"
)

// These are the errors of a store; test for them with errors.Is. ErrNotFound also matches
// events.ErrNotFound.
var (
	ErrNotFound error = notFound{}
	ErrTooLarge       = errors.New("blob is too large")
	ErrCorrupt        = events.ErrCorruptBlob
	ErrConfig         = errors.New("invalid blob store configuration")
	// ErrUnavailable means that the bucket cannot be used at the moment. The blob may or may not
	// exist.
	ErrUnavailable = errors.New("blob store is unavailable")
)

type notFound struct{}

func (notFound) Error() string { return "no such blob" }

func (notFound) Is(target error) bool { return target == events.ErrNotFound }

// DefaultMaxBytes is the default size limit of one blob.
const DefaultMaxBytes = blocks.MaxBytes

// maxRecentWrites is the capacity of looseStore.written and packStore.inPacks.
const maxRecentWrites = 32 << 10

// Ref identifies a blob.
type Ref struct {
	Sum  [sha256.Size]byte
	Size uint64 // in bytes
}

// Options configures a Store.
type Options struct {
	// Log stores blobs of up to events.MaxStagedBytes if it implements events.Stager, and otherwise
	// the list of packs. If it is nil, the store neither writes packs nor finds the blobs in them.
	Log events.Log
	// IndexDir is the directory for this process's index of the packs. By default the index is kept
	// in memory, and built from the log when it is first needed.
	IndexDir string
	// Readers are the processes that share the bucket. If it is nil, all of them can read packs.
	Readers Readers
	// MaxBytes is the size limit of one blob. The default is DefaultMaxBytes.
	MaxBytes int64
	// Space, if it is not nil, admits the writes of content to the log and to a directory.
	Space Space
}

// Readers describes the processes that share a bucket.
type Readers interface {
	// CanReadPacks reports whether all of them can read packs at present.
	CanReadPacks() bool
}

// Store is a content-addressed blob store. It is safe for concurrent use.
type Store struct {
	max     int64 // the size limit of one blob, in bytes
	readers Readers
	backend *backend

	// A blob can be in each of these places, and a read tries them in this order.
	stager events.Stager // nil unless the log stores blobs
	packs  *packStore
	loose  *looseStore

	joins   *keyLocks // by the directory of an upload
	joiners *semaphore.Weighted

	verifications *verifications
}

// Open opens the store at the given address, which is one of:
//
//   - the path or file URL of a directory, which is created if necessary
//   - "mem://", for tests
//   - the URL of a bucket whose driver is compiled in (see s3.go)
func Open(ctx context.Context, at string, opts Options) (*Store, error) {
	if opts.MaxBytes < 0 {
		return nil, fmt.Errorf("%w: the blob size limit must not be negative", ErrConfig)
	}
	if opts.MaxBytes == 0 {
		opts.MaxBytes = DefaultMaxBytes
	}
	b, err := openBackend(ctx, at, opts.Space)
	if err != nil {
		return nil, err
	}
	// With an embedded log, erasures have no fence, and a sweep renames the files of a directory instead of marking them.
	_, embedded := opts.Log.(events.Ahead)
	b.needsReserve = opts.Log != nil && (!embedded || b.slack > 0)
	s := &Store{max: opts.MaxBytes, readers: opts.Readers, backend: b, joins: new(keyLocks)}
	s.joiners = semaphore.NewWeighted(parallelJoins)
	s.verifications = newVerifications(ctx, s)
	s.stager, _ = opts.Log.(events.Stager)
	s.loose = newLooseStore(b, opts.MaxBytes)
	s.packs = newPackStore(b, s.loose, opts.Log, opts.IndexDir)
	return s, nil
}

// newCache returns an LRU cache. The size must be positive.
func newCache[K comparable, V any](size int) *lru.Cache[K, V] {
	cache, _ := lru.New[K, V](size) // It fails only for other sizes.
	return cache
}

// Close closes the bucket. It does not close the log.
func (s *Store) Close() error {
	s.verifications.close()
	return errors.Join(s.packs.close(), s.backend.bucket.Close())
}

// Put stores data and returns its reference. Putting a blob again resets its age for sweeps, and is
// cheap if the blob was put recently.
func (s *Store) Put(ctx context.Context, data []byte) (Ref, error) {
	return s.PutBlob(ctx, events.NewBlob(data))
}

// PutBlob is like Put, for content that has already been hashed.
func (s *Store) PutBlob(ctx context.Context, content events.Blob) (Ref, error) {
	return s.put(ctx, content, true)
}

// PutBatched is like PutBlob, but waits up to 50 ms for other blobs that can share a pack with this one. It is meant
// for content that is usually new, and may store a blob again that has not been used recently.
func (s *Store) PutBatched(ctx context.Context, content events.Blob) (Ref, error) {
	return s.put(ctx, content, false)
}

func (s *Store) put(ctx context.Context, content events.Blob, urgent bool) (Ref, error) {
	data := content.Data()
	err := s.check(content)
	switch {
	case err != nil:
	case s.stager != nil && len(data) <= events.MaxStagedBytes:
		err = s.backend.withSpace(int64(len(data)), func() error { return s.stager.Stage(ctx, content) })
		if err != nil {
			err = fmt.Errorf("put blob: %w", err)
		}
	case !s.Packs() || len(data) > events.MaxStagedBytes:
		err = s.loose.upload(ctx, content.Sum(), data)
	case !s.renewInBucket(ctx, content, urgent):
		err = s.packs.packer.put(ctx, []events.Blob{content}, urgent)
	}
	if err != nil {
		return Ref{}, err
	}
	return Ref{Sum: content.Sum(), Size: uint64(len(data))}, nil
}

// parallelPuts is the number of blobs that PutAll stores at once, unless they go into packs. It hides the latency of an
// object store.
const parallelPuts = 16

// PutAll is like PutBlob for each of the blobs, but needs fewer objects and less time.
func (s *Store) PutAll(ctx context.Context, blobs []events.Blob) error {
	var small, other []events.Blob
	for _, content := range blobs {
		switch err := s.check(content); {
		case err != nil:
			return err
		case !s.Packs() || len(content.Data()) > events.MaxStagedBytes:
			other = append(other, content)
		case !s.renewInBucket(ctx, content, true):
			small = append(small, content)
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	for first := range min(len(other), parallelPuts) {
		group.Go(func() (err error) {
			for i := first; i < len(other) && err == nil; i += parallelPuts {
				_, err = s.PutBlob(ctx, other[i])
			}
			return err
		})
	}
	group.Go(func() error { return s.packs.packer.put(ctx, small, true) })
	return group.Wait()
}

func (s *Store) check(content events.Blob) error {
	if content.Sum() == [32]byte{} {
		return fmt.Errorf("%w: the blob has no hash; create it with NewBlob", events.ErrInvalid)
	}
	if size := len(content.Data()); int64(size) > s.max {
		return fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, size, s.max)
	}
	return nil
}

// Packs reports whether the store writes small blobs in packs.
func (s *Store) Packs() bool {
	if ifMatchSupport(s.backend.ifMatch.Load()).isBroken() {
		return false
	}
	return s.packs.index != nil && s.stager == nil && (s.readers == nil || s.readers.CanReadPacks())
}

// renewInBucket resets the age of a small blob that is known to be in the bucket. If it reports false, the caller
// must store the blob. Unless search is set, it considers only recently used blobs.
func (s *Store) renewInBucket(ctx context.Context, content events.Blob, search bool) bool {
	if s.loose.touchWritten(ctx, content.Sum(), content.Data()) {
		return true
	}
	return s.packs.touchKnown(ctx, content.Sum(), search)
}
