package blobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/durable"
)

// ErrExists is returned by [Objects.Create] if the name is taken.
var ErrExists = errors.New("object exists")

// Objects is a directory or a bucket whose objects have names that the caller chooses, such as the destination
// of a backup. Files in a directory are accessible only to their owner. It is safe for concurrent use.
type Objects struct{ backend *backend }

// OpenObjects opens the location at, which has the same forms as for [Open]. Unless create is set, it
// returns fs.ErrNotExist for a directory that does not exist.
func OpenObjects(ctx context.Context, at string, create bool) (*Objects, error) {
	path, local, err := localPath(at)
	if err == nil && local && !create {
		_, err = os.Stat(path)
	}
	if err != nil {
		return nil, err
	}
	b, err := openBackend(ctx, at, nil)
	if err != nil {
		return nil, err
	}
	return &Objects{backend: b}, nil
}

// Close releases the bucket.
func (o *Objects) Close() error { return o.backend.bucket.Close() }

// objectError wraps a failure in ErrUnavailable. Unlike unavailable, it keeps the path, which its user has chosen.
func objectError(ctx context.Context, name string, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return fmt.Errorf("%s: %w: %v", name, ErrUnavailable, err)
}

// Read returns an object, ErrNotFound, or ErrTooLarge if it has more than limit bytes.
func (o *Objects) Read(ctx context.Context, name string, limit int64) ([]byte, error) {
	r, err := o.backend.bucket.NewReader(ctx, name, nil)
	if isNotFound(err) {
		return nil, fmt.Errorf("%w: %s", ErrNotFound, name)
	}
	if err != nil {
		return nil, objectError(ctx, name, err)
	}
	defer r.Close()
	if r.Size() < 0 || r.Size() > limit {
		return nil, fmt.Errorf("%w: %s has %d bytes, limit %d", ErrTooLarge, name, r.Size(), limit)
	}
	data := make([]byte, r.Size())
	_, err = io.ReadFull(r, data)
	return data, objectError(ctx, name, err)
}

// Write creates or replaces an object, atomically and durably.
func (o *Objects) Write(ctx context.Context, name string, data []byte) error {
	dir := o.backend.dir
	if dir == nil {
		return objectError(ctx, name,
			o.backend.bucket.WriteAll(ctx, name, data, &blob.WriterOptions{ContentType: "application/octet-stream"}))
	}
	err := os.MkdirAll(filepath.Dir(dir.path(name)), 0o700)
	if err == nil {
		err = durable.Replace(dir.path(name), data)
	}
	if err == nil {
		err = dir.sync(name)
	}
	return objectError(ctx, name, err)
}

// Create is like Write, but returns ErrExists instead of replacing an object. Of concurrent calls for one
// name, in any processes, at most one succeeds. An object store must support conditional writes for that.
func (o *Objects) Create(ctx context.Context, name string, data []byte) error {
	if o.backend.dir != nil {
		return o.createFile(ctx, name, data)
	}
	opts := &blob.WriterOptions{ContentType: "application/octet-stream", IfNotExist: true}
	err := o.backend.bucket.WriteAll(ctx, name, data, opts)
	for isWriteConflict(err) && ctxtime.Sleep(ctx, 100*time.Millisecond) == nil { // The other upload may still fail.
		err = o.backend.bucket.WriteAll(ctx, name, data, opts)
	}
	if gcerrors.Code(err) == gcerrors.FailedPrecondition {
		return fmt.Errorf("%w: %s", ErrExists, name)
	}
	return objectError(ctx, name, err)
}

// createLock is the file that Create locks. The directory driver's own conditional write is not atomic, and
// the file systems of removable disks often lack hard links.
const createLock = ".lock"

func (o *Objects) createFile(ctx context.Context, name string, data []byte) (err error) {
	lock, err := durable.Lock(o.backend.dir.path(createLock))
	for errors.Is(err, durable.ErrLocked) {
		if err := ctxtime.Sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
		lock, err = durable.Lock(o.backend.dir.path(createLock))
	}
	if err != nil {
		return objectError(ctx, name, err)
	}
	defer func() { err = errors.Join(err, durable.Unlock(lock)) }()
	switch _, err := os.Lstat(o.backend.dir.path(name)); {
	case err == nil:
		return fmt.Errorf("%w: %s", ErrExists, name)
	case !errors.Is(err, fs.ErrNotExist):
		return objectError(ctx, name, err)
	}
	return o.Write(ctx, name, data)
}

// Delete removes an object. It is not an error if the object does not exist.
func (o *Objects) Delete(ctx context.Context, name string) error {
	return objectError(ctx, name, ignoreNotFound(o.backend.bucket.Delete(ctx, name)))
}

// List yields the names that begin with prefix, in ascending order. In a directory, they include the temporary
// files of interrupted writes.
func (o *Objects) List(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for entry, err := range o.Entries(ctx, prefix) {
			if !yield(entry.Name, err) {
				return
			}
		}
	}
}

// An Entry describes an object in a listing.
type Entry struct {
	Name     string
	Size     int64     // in bytes
	Modified time.Time // by the clock of the file system or the server
}

// Entries is like List, but also yields the attributes of the objects.
func (o *Objects) Entries(ctx context.Context, prefix string) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		for list := o.backend.bucket.List(&blob.ListOptions{Prefix: prefix}); ; {
			obj, err := list.Next(ctx)
			switch {
			case errors.Is(err, io.EOF):
				return
			case err != nil:
				yield(Entry{}, objectError(ctx, "list "+prefix, err))
				return
			case obj.Key != createLock && !yield(Entry{Name: obj.Key, Size: obj.Size, Modified: obj.ModTime}, nil):
				return
			}
		}
	}
}
