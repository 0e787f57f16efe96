// Package blobs is a content-addressed store keyed by SHA-256. It keeps small blobs in the event
// log, if the log implements events.Stager, and all other blobs in a bucket, which is a local
// directory or an object store.
//
// A blob in the bucket is durable when Put returns. A blob in the log becomes durable with the next
// append, and that append fails if the blob cannot be made durable. Every read verifies the hash.
// The store has no access control and does not track which blobs are in use; the caller of Sweep
// supplies that information.
package blobs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"gocloud.dev/blob"
	"gocloud.dev/blob/fileblob"
	"gocloud.dev/blob/memblob"
	"gocloud.dev/gcerrors"

	"github.com/shardy-network/orchestrator/events"
)

// These are the errors of a store; test for them with errors.Is. ErrNotFound also matches
// events.ErrNotFound.
var (
	ErrNotFound error = notFound{}
	ErrTooLarge       = errors.New("blob is too large")
	ErrCorrupt        = errors.New("blob does not match its SHA-256")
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
	// Log stores blobs of up to events.MaxStagedBytes if it implements events.Stager. It may be
	// nil.
	Log events.Log
	// MaxBytes is the size limit of one blob. The default is DefaultMaxBytes.
	MaxBytes int64
}

// Store is a content-addressed blob store. It is safe for concurrent use.
type Store struct {
	bucket *blob.Bucket
	dir    *localDir // nil unless the bucket is a local directory
	stager events.Stager
	max    int64
	slack  time.Duration // objectStoreSlack, or 0 for a directory or memory

	required    atomic.Pointer[marker] // nil until RequireMarker
	writeFailed atomic.Bool            // whether the last write to the bucket failed

	// stripes are locks, indexed by the first byte of a blob's hash. One is held while a blob in
	// the bucket is written, or checked and removed, so that a sweep cannot remove a blob that is
	// being put.
	stripes [256]sync.Mutex
	// written holds the blobs that this process recently wrote to the bucket. If such a blob still
	// exists, it is complete and durable.
	written *lru.Cache[[32]byte, struct{}]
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
	s := &Store{max: opts.MaxBytes, written: written}
	s.stager, _ = opts.Log.(events.Stager)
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
		scheme, _, _ := strings.Cut(at, "://")
		if !blob.DefaultURLMux().ValidBucketScheme(scheme) {
			return nil, fmt.Errorf("%w: this binary has no driver for %s://; use a directory, or build with `go build -tags s3` for S3", ErrConfig, scheme)
		}
		s.slack = objectStoreSlack
		s.bucket, err = blob.OpenBucket(ctx, at)
	}
	if err != nil {
		return nil, fmt.Errorf("blob store: %w", err)
	}
	return s, nil
}

// Close closes the bucket. It does not close the log.
func (s *Store) Close() error { return s.bucket.Close() }

// Put stores data and returns its reference. Putting a blob again resets its age for sweeps, and is
// cheap if the blob was put recently.
func (s *Store) Put(ctx context.Context, data []byte) (Ref, error) {
	return s.PutBlob(ctx, events.NewBlob(data))
}

// PutBlob is like Put, for content that has already been hashed.
func (s *Store) PutBlob(ctx context.Context, content events.Blob) (Ref, error) {
	data := content.Data()
	if content.Sum() == [32]byte{} {
		return Ref{}, fmt.Errorf("%w: the blob has no hash; create it with NewBlob", events.ErrInvalid)
	}
	if int64(len(data)) > s.max {
		return Ref{}, fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, len(data), s.max)
	}
	ref := Ref{Sum: content.Sum(), Size: uint64(len(data))}
	if s.stager != nil && len(data) <= events.MaxStagedBytes {
		if err := s.stager.Stage(ctx, content); err != nil {
			return Ref{}, fmt.Errorf("put blob: %w", err)
		}
		return ref, nil
	}
	return ref, s.upload(ctx, ref.Sum, data)
}

// upload writes a blob to the bucket. If this process wrote the blob recently and it still exists,
// upload only renews it.
func (s *Store) upload(ctx context.Context, sum [32]byte, data []byte) error {
	stripe := &s.stripes[sum[0]]
	stripe.Lock()
	defer stripe.Unlock()
	if s.written.Contains(sum) {
		if size, ok := s.touch(ctx, sum); ok && size == int64(len(data)) {
			return nil
		}
	}
	if err := s.writeChecked(ctx, Key(sum), data); err != nil {
		return fmt.Errorf("put blob: %w", err)
	}
	s.written.Add(sum, struct{}{})
	return nil
}

func (s *Store) write(ctx context.Context, key string, r io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // Cancelling aborts an unfinished upload without leaving anything under the key.
	var file *os.File
	w, err := s.bucket.NewWriter(ctx, key, &blob.WriterOptions{
		ContentType: "application/octet-stream",
		BeforeWrite: func(as func(any) bool) error {
			if s.dir != nil && !as(&file) {
				return errors.New("the directory driver does not expose its file for syncing")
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

// Get returns the verified content of a blob, or ErrTooLarge if it exceeds limit bytes.
func (s *Store) Get(ctx context.Context, sum [32]byte, limit int64) ([]byte, error) {
	data, err := s.staged(ctx, sum)
	if err == nil && int64(len(data)) > limit {
		return nil, fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, len(data), limit)
	}
	if !mayBeInBucket(err) {
		return data, err
	}
	r, size, bucketErr := s.fromBucket(ctx, sum)
	if bucketErr != nil {
		return nil, lookupError(err, bucketErr)
	}
	defer r.Close()
	if size > limit {
		return nil, fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, size, limit)
	}
	data = make([]byte, size)
	if _, err := io.ReadFull(r, data); err != nil {
		return nil, fmt.Errorf("get blob %x: %w", sum, unavailable(ctx, err))
	}
	if sha256.Sum256(data) != sum {
		return nil, fmt.Errorf("%w: %x", ErrCorrupt, sum)
	}
	return data, nil
}

// staged returns a verified blob from the log.
func (s *Store) staged(ctx context.Context, sum [32]byte) ([]byte, error) {
	if s.stager == nil {
		return nil, ErrNotFound
	}
	data, err := s.stager.Staged(ctx, sum)
	switch {
	case errors.Is(err, events.ErrNotFound):
		return nil, fmt.Errorf("%w: %x", ErrNotFound, sum)
	case errors.Is(err, events.ErrCorrupt):
		return nil, fmt.Errorf("%w: %x: %w", ErrCorrupt, sum, err)
	case err != nil:
		return nil, fmt.Errorf("get blob %x: %w", sum, err)
	case sha256.Sum256(data) != sum:
		return nil, fmt.Errorf("%w: %x", ErrCorrupt, sum)
	}
	return data, nil
}

// mayBeInBucket reports whether the bucket should be tried after the log returned err. A remote log
// may deny access to its blobs to a client that can read the bucket.
func mayBeInBucket(err error) bool {
	return errors.Is(err, ErrNotFound) || errors.Is(err, events.ErrDenied)
}

// lookupError returns the error for a blob that neither the log nor the bucket returned. If the
// bucket lacks the blob, the log's error is used, because a denied request does not show that the
// blob is missing.
func lookupError(logErr, bucketErr error) error {
	if errors.Is(bucketErr, ErrNotFound) {
		return logErr
	}
	return bucketErr
}

func (s *Store) fromBucket(ctx context.Context, sum [32]byte) (*blob.Reader, int64, error) {
	r, err := s.bucket.NewReader(ctx, Key(sum), nil)
	if err != nil {
		return nil, 0, s.readFailure(ctx, sum, err)
	}
	if size := r.Size(); size < 0 || size > s.max {
		r.Close()
		return nil, 0, fmt.Errorf("%w: %x has the invalid size of %d bytes", ErrCorrupt, sum, size)
	}
	return r, r.Size(), nil
}

// readFailure classifies a failed read of the bucket. It returns ErrNotFound only if the blob is
// missing and the file set by RequireMarker, if any, shows that the right bucket is mounted.
func (s *Store) readFailure(ctx context.Context, sum [32]byte, err error) error {
	if gcerrors.Code(err) != gcerrors.NotFound {
		return fmt.Errorf("blob %x: %w", sum, unavailable(ctx, err))
	}
	if err := s.checkMarker(ctx); err != nil {
		return fmt.Errorf("blob %x: %w", sum, err)
	}
	return fmt.Errorf("%w: %x", ErrNotFound, sum)
}

// Open returns a reader for a blob's content, and its size. If the content does not match the hash,
// Read returns ErrCorrupt instead of io.EOF. The data is therefore unverified until Read has
// returned io.EOF.
func (s *Store) Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error) {
	data, err := s.staged(ctx, sum)
	if err == nil {
		return io.NopCloser(bytes.NewReader(data)), int64(len(data)), nil
	}
	if !mayBeInBucket(err) {
		return nil, 0, err
	}
	r, size, bucketErr := s.fromBucket(ctx, sum)
	if bucketErr != nil {
		return nil, 0, lookupError(err, bucketErr)
	}
	return &verifyingReader{r: r, hash: sha256.New(), sum: sum}, size, nil
}

// Size returns a blob's length in bytes, without reading its content from the bucket.
func (s *Store) Size(ctx context.Context, sum [32]byte) (int64, error) {
	data, err := s.staged(ctx, sum)
	if !mayBeInBucket(err) {
		return int64(len(data)), err
	}
	a, bucketErr := s.bucket.Attributes(ctx, Key(sum))
	if bucketErr != nil {
		return 0, lookupError(err, s.readFailure(ctx, sum, bucketErr))
	}
	return a.Size, nil
}

// Has reports whether a blob exists, without reading its content from the bucket.
func (s *Store) Has(ctx context.Context, sum [32]byte) (bool, error) {
	_, err := s.Size(ctx, sum)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
