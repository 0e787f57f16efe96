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
package blobs

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"gocloud.dev/blob"
	"gocloud.dev/blob/fileblob"
	"gocloud.dev/blob/memblob"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/shardy-network/orchestrator/events"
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
const DefaultMaxBytes = 1 << 30

// maxRecentWrites is the capacity of Store.written.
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
	bucket *blob.Bucket
	dir    *localDir // nil unless the bucket is a local directory
	stager events.Stager
	space  Space
	max    int64
	slack  time.Duration // objectStoreSlack, or 0 for a directory or memory

	required    atomic.Pointer[marker] // nil until RequireMarker
	writeFailed atomic.Bool            // whether the last write to the bucket failed
	failures    failureCounts

	// stripes are locks, indexed by the first byte of a blob's hash. One is held while a blob in
	// the bucket is written, or checked and removed, so that a sweep cannot remove a blob that is
	// being put.
	stripes [256]sync.Mutex
	// written holds the blobs that this process recently wrote to the bucket. If such a blob still
	// exists, it is complete and durable.
	written *lru.Cache[[32]byte, struct{}]

	index     *packIndex // nil without a log
	packer    *packer
	readers   Readers
	packs     *lru.Cache[packID, *loadedPack]
	inPacks   *lru.Cache[[32]byte, packID] // a pack for each recently used blob, which saves a search of the index
	epoch     atomic.Uint64                // the number of calls of dropCached; packs read in an earlier epoch are invalid
	loads     singleflight.Group           // reads of packs, by ID and epoch
	renewals  singleflight.Group           // calls of rewritePack, by ID
	logFailed atomic.Bool                  // whether the log has failed to record a pack, and has not answered since
	ifMatch   atomic.Int32                 // an ifMatchSupport
	// rewriting are locks, indexed by packID.stripe. One is held while a pack is read and written again.
	rewriting [256]sync.Mutex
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
	written, err := lru.New[[32]byte, struct{}](maxRecentWrites)
	if err != nil {
		return nil, err
	}
	s := &Store{max: opts.MaxBytes, written: written, readers: opts.Readers, space: opts.Space}
	if s.packs, err = lru.New[packID, *loadedPack](cachedPacks); err != nil {
		return nil, err
	}
	if s.inPacks, err = lru.New[[32]byte, packID](maxRecentWrites); err != nil {
		return nil, err
	}
	s.stager, _ = opts.Log.(events.Stager)
	s.packer = newPacker(s.writeBatch)
	if opts.Log != nil {
		s.index = newPackIndex(opts.Log, opts.IndexDir)
	}
	path, local, err := localPath(at)
	if err != nil {
		return nil, err
	}
	switch {
	case local:
		if err := os.MkdirAll(path, 0o700); err != nil {
			return nil, fmt.Errorf("blob store: %w", err)
		}
		s.dir = newLocalDir(path)
		s.bucket, err = fileblob.OpenBucket(path, &fileblob.Options{
			DirFileMode: 0o700, NoTempDir: true, Metadata: fileblob.MetadataDontWrite,
		})
	case at == "mem://":
		s.bucket = memblob.OpenBucket(nil)
	default:
		s.slack = objectStoreSlack
		s.bucket, err = openObjectStore(ctx, at)
		if err != nil {
			return nil, err
		}
	}
	if err != nil {
		return nil, fmt.Errorf("blob store: %w", err)
	}
	return s, nil
}

// Close closes the bucket. It does not close the log.
func (s *Store) Close() (err error) {
	s.packer.close()
	if s.index != nil {
		err = s.index.close()
	}
	return errors.Join(err, s.bucket.Close())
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
		err = s.withSpace(len(data), func() error { return s.stager.Stage(ctx, content) })
		if err != nil {
			err = fmt.Errorf("put blob: %w", err)
		}
	case !s.Packs() || len(data) > events.MaxStagedBytes:
		err = s.upload(ctx, content.Sum(), data)
	case !s.renewInBucket(ctx, content, urgent):
		err = s.packer.put(ctx, []events.Blob{content}, urgent)
	}
	if err != nil {
		return Ref{}, err
	}
	return Ref{Sum: content.Sum(), Size: uint64(len(data))}, nil
}

// parallelPuts is the number of blobs that PutAll stores at once, unless they go into packs. It hides the latency of an object store.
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
	group.Go(func() error { return s.packer.put(ctx, small, true) })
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
	if ifMatchSupport(s.ifMatch.Load()).isBroken() {
		return false
	}
	return s.index != nil && s.stager == nil && (s.readers == nil || s.readers.CanReadPacks())
}

// renewInBucket resets the age of a small blob that is known to be in the bucket. If it reports false, the caller
// must store the blob. Unless search is set, it considers only recently used blobs.
func (s *Store) renewInBucket(ctx context.Context, content events.Blob, search bool) bool {
	if s.touchWritten(ctx, content.Sum(), content.Data()) {
		return true
	}
	if id, ok := s.inPacks.Get(content.Sum()); ok {
		return s.touchPacked(ctx, id, content.Sum())
	}
	if !search || s.logFailed.Load() { // The first search needs the log.
		return false
	}
	ids, err := s.index.packsOf(ctx, content.Sum(), 1)
	return err == nil && len(ids) > 0 && s.touchPacked(ctx, ids[0], content.Sum())
}

// touchWritten is like touch, for a blob that this process has recently written under its own key. A file
// is probably still in the page cache then, so it is compared with the content.
func (s *Store) touchWritten(ctx context.Context, sum [32]byte, data []byte) bool {
	if !s.written.Contains(sum) {
		return false
	}
	size, ok := s.touch(ctx, sum)
	return ok && size == int64(len(data)) && (s.dir == nil || s.dir.beginsWith(Key(sum), data))
}

// upload writes a blob to the bucket. If this process wrote the blob recently and it still exists,
// upload only renews it.
func (s *Store) upload(ctx context.Context, sum [32]byte, data []byte) error {
	stripe := &s.stripes[sum[0]]
	stripe.Lock()
	defer stripe.Unlock()
	if s.touchWritten(ctx, sum, data) {
		return nil
	}
	if err := s.writeContent(ctx, Key(sum), data); err != nil {
		return fmt.Errorf("put blob: %w", err)
	}
	s.written.Add(sum, struct{}{})
	return nil
}

// write stores an object. Unless replaces is empty, it fails if the object does not have that version.
func (s *Store) write(ctx context.Context, key string, r io.Reader, replaces string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // Cancelling aborts an unfinished upload without leaving anything under the key.
	var file *os.File
	w, err := s.bucket.NewWriter(ctx, key, &blob.WriterOptions{
		ContentType: "application/octet-stream",
		BeforeWrite: func(as func(any) bool) error {
			if s.dir != nil && !as(&file) {
				return errors.New("the directory driver does not expose its file for syncing")
			}
			if replaces != "" && !requireVersion(as, replaces) {
				return errors.New("the driver does not support conditional uploads")
			}
			return nil
		},
	})
	if err != nil {
		return err
	}
	_, err = io.Copy(w, r)
	if err == nil && file != nil {
		err = file.Sync() // Sync before Close renames the file to its key.
	}
	if err != nil {
		cancel()
		return errors.Join(err, ignoreCanceled(w.Close()))
	}
	if err := w.Close(); err != nil {
		return err
	}
	if s.dir != nil {
		return s.dir.sync(key)
	}
	return nil
}

// ignoreCanceled drops the context.Canceled that Close returns for a deliberately aborted upload.
func ignoreCanceled(err error) error {
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}
