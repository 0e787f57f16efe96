package blobs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"math"
	"os"
	"slices"
	"time"

	"gocloud.dev/blob"

	"github.com/shardy-network/orchestrator/events"
)

const (
	// cachedPacks is the number of packs that a store keeps in memory.
	cachedPacks = 128
	// packCacheTime limits how long a store may serve a blob that another process has removed from its pack.
	packCacheTime = time.Minute
)

// A loadedPack is one version of a pack. It is not modified.
type loadedPack struct {
	blobs   map[[32]byte][]byte
	size    int64     // of the object
	written time.Time // the object's modification time
	loaded  time.Time
	epoch   uint64 // packStore.epoch before the pack was read or written
}

func newLoadedPack(blobs []packedBlob, size int64, written time.Time, epoch uint64) *loadedPack {
	p := &loadedPack{
		blobs:   make(map[[32]byte][]byte, len(blobs)),
		size:    size,
		written: written,
		loaded:  time.Now(),
		epoch:   epoch,
	}
	for _, b := range blobs {
		p.blobs[b.sum] = b.data
	}
	return p
}

// A packFile is the result of one read of a pack. A missing pack is the zero value.
type packFile struct {
	refs    []Ref
	blobs   []packedBlob // nil if the content was skipped
	size    int64
	written time.Time
	version string // empty unless the bucket has conditional uploads
}

// readPack returns the list of a pack's blobs, and their content unless skip accepts that list.
func (s *packStore) readPack(ctx context.Context, id packID, skip func([]Ref) bool) (f packFile, err error) {
	r, f, err := s.openPack(ctx, id)
	if isNotFound(err) || s.backend.dir != nil && errors.Is(err, fs.ErrNotExist) {
		return packFile{}, s.backend.checkMarker(ctx)
	}
	if err == nil {
		defer r.Close()
		f.refs, err = readPackList(r, f.size)
		if err == nil && (skip == nil || !skip(f.refs)) {
			f.blobs, err = readPackContent(r, f.refs)
		}
	}
	switch {
	case errors.Is(err, ErrCorrupt):
		return packFile{}, fmt.Errorf("%w: %s", err, id.key())
	case err != nil:
		return packFile{}, unavailable(ctx, err)
	}
	return f, nil
}

// openPack returns a reader for a pack, and the attributes of the version that it reads. The driver of a directory gets
// them before it opens the file, so a pack that is replaced in between would appear to be damaged.
func (s *packStore) openPack(ctx context.Context, id packID) (io.ReadCloser, packFile, error) {
	if s.backend.dir == nil {
		r, err := s.backend.bucket.NewReader(ctx, id.key(), nil)
		if err != nil {
			return nil, packFile{}, err
		}
		return r, packFile{size: r.Size(), written: r.ModTime(), version: versionOf(r)}, nil
	}
	if err := ctx.Err(); err != nil {
		return nil, packFile{}, err
	}
	file, err := os.Open(s.backend.dir.path(id.key()))
	if err != nil {
		return nil, packFile{}, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, packFile{}, errors.Join(err, file.Close())
	}
	return file, packFile{size: info.Size(), written: info.ModTime()}, nil
}

// loadPack returns a pack from the cache or the bucket. Concurrent calls share one read, because the blobs of a
// pack are often needed together.
func (s *packStore) loadPack(ctx context.Context, id packID) (*loadedPack, error) {
	epoch := s.epoch.Load()
	if p, ok := s.cache.Get(id); ok && p.epoch == epoch && time.Since(p.loaded) < packCacheTime {
		return p, nil
	}
	result := s.loads.DoChan(string(binary.BigEndian.AppendUint64(id[:], epoch)), func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), batchTimeout)
		defer cancel()
		f, err := s.readPack(ctx, id, nil)
		p := newLoadedPack(f.blobs, f.size, f.written, epoch)
		if err == nil && f.size > 0 {
			s.cache.Add(id, p)
		}
		return p, err
	})
	select {
	case r := <-result:
		return r.Val.(*loadedPack), r.Err
	case <-ctx.Done():
		return nil, unavailable(ctx, ctx.Err())
	}
}

// get returns a verified blob from the packs that the index knows. The caller owns the result.
func (s *packStore) get(ctx context.Context, sum [32]byte) ([]byte, error) {
	if s.index == nil {
		return nil, fmt.Errorf("%w: %x", ErrNotFound, sum)
	}
	if id, ok := s.inPacks.Get(sum); ok {
		if _, data, err := s.fromPack(ctx, id, sum); err == nil {
			return slices.Clone(data), nil
		}
	}
	failure := fmt.Errorf("%w: %x", ErrNotFound, sum)
	for _, limit := range []int{1, math.MaxInt} { // The newest pack almost always has the blob.
		ids, err := s.index.packsOf(ctx, sum, limit)
		if err != nil || len(ids) == 0 {
			return nil, cmp.Or(err, failure)
		}
		for _, id := range ids {
			switch _, data, err := s.fromPack(ctx, id, sum); {
			case err == nil:
				s.inPacks.Add(sum, id)
				return slices.Clone(data), nil
			case errors.Is(err, ErrCorrupt):
				failure = err
			case !errors.Is(err, ErrNotFound):
				return nil, fmt.Errorf("get blob %x: %w", sum, err)
			}
		}
	}
	return nil, failure
}

// fromPack returns a pack and the verified content of one of its blobs, which must not be modified.
func (s *packStore) fromPack(ctx context.Context, id packID, sum [32]byte) (*loadedPack, []byte, error) {
	p, err := s.loadPack(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	data, ok := p.blobs[sum]
	if !ok {
		return nil, nil, ErrNotFound
	}
	if sha256.Sum256(data) != sum {
		return nil, nil, fmt.Errorf("%w: %x in %s", ErrCorrupt, sum, id.key())
	}
	return p, data, nil
}

// listPacks yields the objects below packPrefix.
func (s *packStore) listPacks(ctx context.Context) iter.Seq2[*blob.ListObject, error] {
	return func(yield func(*blob.ListObject, error) bool) {
		// An object store charges by the request, and its listings do not fail when objects disappear.
		if s.backend.dir == nil {
			list := s.backend.bucket.List(&blob.ListOptions{Prefix: packPrefix})
			for {
				obj, err := list.Next(ctx)
				if errors.Is(err, io.EOF) || !yield(obj, unavailable(ctx, err)) || err != nil {
					return
				}
			}
		}
		for part := range 256 {
			objects, err := s.backend.list(ctx, fmt.Sprintf("%s%02x/", packPrefix, part))
			if err != nil {
				yield(nil, unavailable(ctx, err))
				return
			}
			for _, obj := range objects {
				if !yield(obj, nil) {
					return
				}
			}
		}
	}
}

// Packed yields the blobs of all packs in the bucket, some of them more than once. Each has the hash of its
// content, because it may be the pack's list that is damaged. After the blobs of a damaged pack it yields one
// ErrCorrupt, and continues. Any other error is the last element.
func (s *Store) Packed(ctx context.Context) iter.Seq2[events.Blob, error] {
	return func(yield func(events.Blob, error) bool) {
		for obj, err := range s.packs.listPacks(ctx) {
			var f packFile
			if err == nil {
				if id, ok := parsePackKey(obj.Key); ok {
					f, err = s.packs.readPack(ctx, id, nil)
				}
			}
			for _, b := range f.blobs {
				content := events.NewBlob(b.data)
				if content.Sum() != b.sum {
					err = fmt.Errorf("%w: %x in %s", ErrCorrupt, b.sum, obj.Key)
				}
				if !yield(content, nil) {
					return
				}
			}
			if err != nil && (!yield(events.Blob{}, err) || !errors.Is(err, ErrCorrupt)) {
				return
			}
		}
	}
}
