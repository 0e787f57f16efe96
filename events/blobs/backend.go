package blobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/fileblob"
	"gocloud.dev/blob/memblob"
)

// A backend is a bucket together with what this process has learnt about it: whether it is the right one, whether it
// accepts writes, and whether it has conditional ones. It deals in keys, and knows nothing of hashes or packs. It is
// safe for concurrent use.
type backend struct {
	bucket *blob.Bucket
	dir    *localDir     // nil unless the bucket is a local directory
	space  Space         // nil if there is no limit
	slack  time.Duration // objectStoreSlack, or 0 for a directory or memory

	required    atomic.Pointer[marker] // nil until RequireMarker
	writeFailed atomic.Bool            // whether the last write to the bucket failed
	ifMatch     atomic.Int32           // an ifMatchSupport
	failures    failureCounts

	needsReserve     bool                      // whether removals usually need marks; see removal.go
	reserveCheckedAt atomic.Pointer[time.Time] // nil before the first check
}

// openBackend opens the bucket at an address that has one of the forms listed for [Open].
func openBackend(ctx context.Context, at string, space Space) (*backend, error) {
	path, local, err := localPath(at)
	if err != nil {
		return nil, err
	}
	b := &backend{space: space}
	switch {
	case local:
		if err := os.MkdirAll(path, 0o700); err != nil {
			return nil, fmt.Errorf("blob store: %w", err)
		}
		b.dir = newLocalDir(path)
		b.bucket, err = fileblob.OpenBucket(path, &fileblob.Options{
			DirFileMode: 0o700, NoTempDir: true, Metadata: fileblob.MetadataDontWrite,
		})
	case at == "mem://":
		b.bucket = memblob.OpenBucket(nil)
	default:
		b.slack = objectStoreSlack
		b.bucket, err = openObjectStore(ctx, at)
		if err != nil {
			return nil, err
		}
	}
	if err != nil {
		return nil, fmt.Errorf("blob store: %w", err)
	}
	return b, nil
}

// write stores an object. Unless replaces is empty, it fails if the object does not have that version.
func (b *backend) write(ctx context.Context, key string, r io.Reader, replaces string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // Cancelling aborts an unfinished upload without leaving anything under the key.
	var file *os.File
	w, err := b.bucket.NewWriter(ctx, key, &blob.WriterOptions{
		ContentType: "application/octet-stream",
		BeforeWrite: func(as func(any) bool) error {
			if b.dir != nil && !as(&file) {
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
	if b.dir != nil {
		return b.dir.sync(key)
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

// list returns the objects with a key prefix.
func (b *backend) list(ctx context.Context, prefix string) (objects []*blob.ListObject, err error) {
	for attempt := 1; attempt <= listAttempts; attempt++ {
		objects = objects[:0]
		var obj *blob.ListObject
		list := b.bucket.List(&blob.ListOptions{Prefix: prefix})
		for obj, err = list.Next(ctx); err == nil; obj, err = list.Next(ctx) {
			objects = append(objects, obj)
		}
		if errors.Is(err, io.EOF) {
			return objects, nil
		}
		if !isNotFound(err) {
			break
		}
	}
	return nil, err
}

// names returns the set of objects and directories that are directly below a key prefix, which ends in a slash.
func (b *backend) names(ctx context.Context, prefix string) (map[string]bool, error) {
	names := map[string]bool{}
	if b.dir != nil { // The driver's listing fails if a file disappears during it.
		entries, err := os.ReadDir(b.dir.path(prefix))
		for _, e := range entries {
			names[e.Name()] = true
		}
		return names, ignoreMissing(err)
	}
	for list := b.bucket.List(&blob.ListOptions{Prefix: prefix, Delimiter: "/"}); ; {
		obj, err := list.Next(ctx)
		if errors.Is(err, io.EOF) {
			return names, nil
		}
		if err != nil {
			return nil, err
		}
		names[strings.TrimPrefix(obj.Key, prefix)] = true
	}
}

// isYoung reports whether an object that was written at the given time needs no renewal.
func (b *backend) isYoung(written time.Time) bool { return time.Since(written) < b.slack }
