// Package blobs keeps content under its SHA-256: small blobs beside the events, in the log that can stage them, and
// all others in a bucket.
//
// A blob is durable before Put returns, except that a small one becomes durable with the next append to the log, which
// fails if it does not. Every read verifies the hash. The store does not know who may read what, nor what is still
// needed: Sweep asks.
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

	"gocloud.dev/blob"
	"gocloud.dev/blob/fileblob"
	"gocloud.dev/blob/memblob"
	"gocloud.dev/gcerrors"

	"github.com/shardy-network/orchestrator/events"
)

// The refusals of a store; test with errors.Is. ErrNotFound is an events.ErrNotFound too.
var (
	ErrNotFound error = notFound{}
	ErrTooLarge       = errors.New("blob is too large")
	ErrCorrupt        = errors.New("blob is not what its name says")
	ErrConfig         = errors.New("blob store is not configured well")
	// ErrUnavailable means that the bucket cannot be used now. It says nothing about whether a blob exists.
	ErrUnavailable = errors.New("blob store is unavailable")
)

type notFound struct{}

func (notFound) Error() string { return "no such blob" }

func (notFound) Is(target error) bool { return target == events.ErrNotFound }

// DefaultMaxBytes bounds one blob unless Options say otherwise.
const DefaultMaxBytes = 1 << 30

// Ref names a blob.
type Ref struct {
	Sum  [sha256.Size]byte
	Size uint64 // bytes
}

// Options of a store.
type Options struct {
	// Log keeps blobs of up to events.MaxStagedBytes if it is an events.Stager. May be nil.
	Log events.Log
	// MaxBytes bounds one blob. Default: DefaultMaxBytes.
	MaxBytes int64
}

// Store is safe for concurrent use.
type Store struct {
	bucket *blob.Bucket
	dir    *localDir // of a local bucket, else nil
	stager events.Stager
	max    int64
	slack  time.Duration // objectStoreSlack, or 0 for a directory or memory

	required    atomic.Pointer[marker] // nil until RequireMarker
	writeFailed atomic.Bool            // the last write to the bucket failed

	// A stripe is held while a blob of the bucket is written, or judged and removed, so that a sweep cannot remove
	// what is being put.
	stripes [256]sync.Mutex
	written recentWrites
}

// Open opens the store in a bucket: a folder's path, which is made if need be, "mem://" for tests, or the URL of a
// bucket whose driver is built in (s3.go).
func Open(ctx context.Context, at string, opts Options) (*Store, error) {
	if opts.MaxBytes < 0 {
		return nil, fmt.Errorf("%w: negative limit", ErrConfig)
	}
	if opts.MaxBytes == 0 {
		opts.MaxBytes = DefaultMaxBytes
	}
	s := &Store{max: opts.MaxBytes}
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
			return nil, fmt.Errorf("%w: no driver for %s:// is built in: folders always are, S3 with `go build -tags s3`", ErrConfig, scheme)
		}
		s.slack = objectStoreSlack
		s.bucket, err = blob.OpenBucket(ctx, at)
	}
	if err != nil {
		return nil, fmt.Errorf("blob store: %w", err)
	}
	return s, nil
}

// Close releases the bucket. The log is the caller's.
func (s *Store) Close() error { return s.bucket.Close() }

// Put keeps data. Putting a blob again renews it for sweeps, and is cheap if it was put lately.
func (s *Store) Put(ctx context.Context, data []byte) (Ref, error) {
	if int64(len(data)) > s.max {
		return Ref{}, fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, len(data), s.max)
	}
	content := events.NewBlob(data)
	ref := Ref{Sum: content.Sum(), Size: uint64(len(data))}
	if s.stager != nil && len(data) <= events.MaxStagedBytes {
		if err := s.stager.Stage(ctx, content); err != nil {
			return Ref{}, fmt.Errorf("put blob: %w", err)
		}
		return ref, nil
	}
	return ref, s.upload(ctx, ref.Sum, data)
}

// upload writes a blob to the bucket, or renews it if this process wrote it lately and it is still there.
func (s *Store) upload(ctx context.Context, sum [32]byte, data []byte) error {
	stripe := &s.stripes[sum[0]]
	stripe.Lock()
	defer stripe.Unlock()
	if s.written.has(sum) {
		if size, ok := s.touch(ctx, sum); ok && size == int64(len(data)) {
			return nil
		}
	}
	if err := s.writeChecked(ctx, Key(sum), data); err != nil {
		return fmt.Errorf("put blob: %w", err)
	}
	s.written.add(sum)
	return nil
}

func (s *Store) write(ctx context.Context, key string, r io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends an unfinished upload without leaving anything under the key
	var file *os.File
	w, err := s.bucket.NewWriter(ctx, key, &blob.WriterOptions{
		ContentType: "application/octet-stream",
		BeforeWrite: func(as func(any) bool) error {
			if s.dir != nil && !as(&file) {
				return errors.New("bucket hides its file")
			}
			return nil
		},
	})
	if err != nil {
		return err
	}
	_, err = io.Copy(w, r)
	if err == nil && file != nil {
		err = file.Sync() // before it gets its name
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

// quietly drops the error of a close that only repeats why the upload was given up.
func ignoreCanceled(err error) error {
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// Get returns a blob of up to limit bytes, verified.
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

// elsewhere says whether a blob that the log did not give may be in the bucket. A log on a server may refuse its blobs to
// somebody who may read the bucket.
func mayBeInBucket(err error) bool {
	return errors.Is(err, ErrNotFound) || errors.Is(err, events.ErrDenied)
}

// nowhere is why a blob was not found in the log, and then not in the bucket: what was refused is not known to be missing.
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
		return nil, 0, fmt.Errorf("%w: %x has %d bytes", ErrCorrupt, sum, size)
	}
	return r, r.Size(), nil
}

// readFailure classifies a failed read of the bucket. A blob counts as missing only if the right bucket is there.
func (s *Store) readFailure(ctx context.Context, sum [32]byte, err error) error {
	if gcerrors.Code(err) != gcerrors.NotFound {
		return fmt.Errorf("blob %x: %w", sum, unavailable(ctx, err))
	}
	if err := s.checkMarker(ctx); err != nil {
		return fmt.Errorf("blob %x: %w", sum, err)
	}
	return fmt.Errorf("%w: %x", ErrNotFound, sum)
}

// Open returns a blob's content as a stream. Its Read returns ErrCorrupt in place of io.EOF if the content was not
// what its name says, so that whoever acts before the end acts on unverified bytes.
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

// Size returns a blob's length in bytes, without reading it from the bucket.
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

// Has tells whether a blob is there, without reading it from the bucket.
func (s *Store) Has(ctx context.Context, sum [32]byte) (bool, error) {
	_, err := s.Size(ctx, sum)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
