package blobs

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/blocks"
)

// This file keeps the blocks of content that is arriving. They are in the bucket, so an upload continues after a restart
// and at any member of a cluster, and several senders can share it.
//
//	uploads/ID/INDEX    a checksum, and a block in its coded form
//	uploads/ID/joined   empty; the content has been stored from these blocks
//
// Blocks are not synced. One that a power failure has damaged counts as missing once it has been read.
const (
	uploadPrefix = "uploads/"
	joinedName   = "joined"
	checksumSize = 4

	// blockLife is the time without a new block after which an upload is given up.
	blockLife = time.Hour
	// joinedLife is the time for which the other replicas of a task find its upload complete.
	joinedLife = 3 * 24 * time.Hour
	// parallelJoins limits the uploads that are joined at once, each of which needs a few mebibytes.
	parallelJoins = 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrIncomplete means that an upload lacks blocks.
var ErrIncomplete = blocks.ErrIncomplete

// An Upload is content that arrives in blocks.
type Upload struct {
	// Scope names those who may share the blocks. An upload shows nothing of the content of other scopes, so a sender
	// cannot obtain a blob by knowing its hash.
	Scope   string
	Content Ref
}

func (u Upload) dir() string {
	return uploadPrefix + shortHash(fmt.Sprintf("%x %d", u.Content.Sum, u.Content.Size), u.Scope) + "/"
}

func (u Upload) blockKey(index uint32) string { return u.dir() + strconv.Itoa(int(index)) }

func (s *Store) checkUpload(u Upload) error {
	if limit := uint64(min(s.max, blocks.MaxBytes)); u.Content.Size > limit {
		return fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, u.Content.Size, limit)
	}
	return nil
}

// MissingBlocks returns the indices of the blocks that an upload lacks, in ascending order. There are none if it has
// been joined and the blob is still stored.
func (s *Store) MissingBlocks(ctx context.Context, u Upload) (missing []uint32, _ error) {
	if err := s.checkUpload(u); err != nil {
		return nil, err
	}
	names, err := s.backend.names(ctx, u.dir())
	if err != nil {
		return nil, unavailable(ctx, err)
	}
	// A join writes its mark before it removes the blocks, so the mark is looked for last.
	if joined, err := s.isJoined(ctx, u); joined || err != nil {
		return nil, err
	}
	for i := range blocks.Count(u.Content.Size) {
		if !names[strconv.Itoa(i)] {
			missing = append(missing, uint32(i))
		}
	}
	return missing, nil
}

// LacksBlock reports whether a block is probably among the result of MissingBlocks. It is much cheaper.
func (s *Store) LacksBlock(ctx context.Context, u Upload, index uint32) (bool, error) {
	for _, key := range []string{u.blockKey(index), u.dir() + joinedName} {
		if exists, err := s.backend.bucket.Exists(ctx, key); exists || err != nil {
			return false, unavailable(ctx, err)
		}
	}
	return true, nil
}

// isJoined reports whether an upload's content has been stored, and still is. It removes a mark that is outdated.
func (s *Store) isJoined(ctx context.Context, u Upload) (bool, error) {
	mark := u.dir() + joinedName
	if marked, err := s.backend.bucket.Exists(ctx, mark); !marked {
		return false, unavailable(ctx, err)
	}
	if stored, err := s.Has(ctx, u.Content.Sum); stored || err != nil {
		return stored, err
	}
	return false, unavailable(ctx, ignoreNotFound(s.backend.bucket.Delete(ctx, mark)))
}

// PutBlock adds a block in its coded form to an upload. It checks only the length; JoinBlocks finds a wrong block.
func (s *Store) PutBlock(ctx context.Context, u Upload, index uint32, coded []byte) error {
	if err := s.checkUpload(u); err != nil {
		return err
	}
	if n := blocks.Len(u.Content.Size, index); len(coded) == 0 || len(coded) > n {
		return fmt.Errorf("%w: block %d has %d bytes, but the content leaves space for %d", blocks.ErrInvalid, index, len(coded), n)
	}
	checksum := binary.LittleEndian.AppendUint32(nil, crc32.Checksum(coded, castagnoli))
	return s.backend.writeUnsynced(ctx, u.blockKey(index), checksum, coded)
}

// JoinBlocks stores an upload's content like Put, and removes its blocks. It returns ErrIncomplete if some are
// missing. If they do not make up the content, it removes them and returns ErrMismatch.
func (s *Store) JoinBlocks(ctx context.Context, u Upload) error {
	if err := s.checkUpload(u); err != nil {
		return err
	}
	unlock, err := s.joins.lock(ctx, u.dir()) // The senders of one upload usually finish at the same time.
	if err != nil {
		return err
	}
	defer unlock()
	joined, err := s.isJoined(ctx, u)
	switch {
	case joined:
		_, err = s.Renew(ctx, u.Content.Sum)
	case err == nil:
		err = s.join(ctx, u)
	}
	if errors.Is(err, ErrNotFound) {
		return ErrIncomplete
	}
	if err == nil || errors.Is(err, ErrMismatch) {
		_ = s.DropBlocks(ctx, u) // ExpireBlocks removes what is left.
	}
	return err
}

func (s *Store) join(ctx context.Context, u Upload) error {
	if err := s.joiners.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.joiners.Release(1)
	err := s.PutStream(ctx, u.Content, func() (io.ReadCloser, error) {
		return io.NopCloser(&blockReader{ctx: ctx, backend: s.backend, upload: u}), nil
	})
	if err != nil {
		return err
	}
	return s.backend.writeUnsynced(ctx, u.dir()+joinedName)
}

// DropBlocks removes the blocks of an upload.
func (s *Store) DropBlocks(ctx context.Context, u Upload) error {
	names, err := s.backend.names(ctx, u.dir())
	delete(names, joinedName)
	for name := range names {
		if err == nil {
			err = ignoreNotFound(s.backend.bucket.Delete(ctx, u.dir()+name))
		}
	}
	s.backend.removeIfEmpty(u.dir())
	return unavailable(ctx, err)
}

// ForgetUpload is like DropBlocks, but the upload lacks its blocks afterwards even if it has been joined.
func (s *Store) ForgetUpload(ctx context.Context, u Upload) error {
	if err := ignoreNotFound(s.backend.bucket.Delete(ctx, u.dir()+joinedName)); err != nil {
		return unavailable(ctx, err)
	}
	return s.DropBlocks(ctx, u)
}

// ExpireBlocks removes the uploads that have received no block for an hour. Every process that accepts uploads MUST
// call it regularly.
func (s *Store) ExpireBlocks(ctx context.Context, now time.Time) error {
	dirs, err := s.backend.names(ctx, uploadPrefix)
	for dir := range dirs {
		if err == nil {
			err = s.backend.expireUpload(ctx, uploadPrefix+strings.TrimSuffix(dir, "/")+"/", now)
		}
	}
	return unavailable(ctx, err)
}

func (b *backend) expireUpload(ctx context.Context, dir string, now time.Time) error {
	objects, err := b.list(ctx, dir)
	if err != nil { // A listing fails if files keep disappearing during it, so that upload is in use.
		return ignoreNotFound(err)
	}
	for _, obj := range objects {
		if now.Sub(obj.ModTime) < blockLife {
			return nil
		}
	}
	for _, obj := range objects {
		if path.Base(obj.Key) == joinedName && now.Sub(obj.ModTime) < joinedLife {
			continue
		}
		if err := ignoreNotFound(b.bucket.Delete(ctx, obj.Key)); err != nil {
			return err
		}
	}
	b.removeIfEmpty(dir)
	return nil
}

// A blockReader reads the content of an upload from its blocks.
type blockReader struct {
	ctx     context.Context
	backend *backend
	upload  Upload

	next         uint32 // the index of the block that follows rest
	rest         []byte
	object, room []byte // the buffers for a stored block and for its content
}

func (r *blockReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		if err := r.load(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *blockReader) load() error {
	length := blocks.Len(r.upload.Content.Size, r.next)
	if length == 0 {
		return io.EOF
	}
	if r.object == nil {
		r.object = make([]byte, checksumSize+length)
		r.room = make([]byte, length)
	}
	coded, err := r.readCoded(r.upload.blockKey(r.next))
	if errors.Is(err, errDamagedBlock) {
		return r.dropDamaged()
	}
	if err != nil {
		return err
	}
	r.rest, err = blocks.Decode(r.room[:length], coded)
	if err != nil {
		return fmt.Errorf("%w: block %d: %w", ErrMismatch, r.next, err)
	}
	r.next++
	return nil
}

// errDamagedBlock means that a block has just been removed.
var errDamagedBlock = errors.New("a block is damaged")

// dropDamaged removes the further blocks that are damaged, because a power failure usually affects several. It returns
// ErrIncomplete.
func (r *blockReader) dropDamaged() error {
	for i := r.next + 1; blocks.Len(r.upload.Content.Size, i) > 0; i++ {
		if _, err := r.readCoded(r.upload.blockKey(i)); err != nil && !errors.Is(err, errDamagedBlock) {
			return err
		}
	}
	return ErrIncomplete
}

func (r *blockReader) readCoded(key string) ([]byte, error) {
	object, err := r.backend.bucket.NewReader(r.ctx, key, nil)
	if isNotFound(err) {
		return nil, ErrIncomplete
	}
	if err != nil {
		return nil, unavailable(r.ctx, err)
	}
	defer object.Close()
	data := r.object[:min(max(object.Size(), 0), int64(len(r.object)))]
	if _, err := io.ReadFull(object, data); err != nil {
		return nil, unavailable(r.ctx, err)
	}
	if len(data) > checksumSize && binary.LittleEndian.Uint32(data) == crc32.Checksum(data[checksumSize:], castagnoli) {
		return data[checksumSize:], nil
	}
	if err := ignoreNotFound(r.backend.bucket.Delete(r.ctx, key)); err != nil {
		return nil, unavailable(r.ctx, err)
	}
	return nil, errDamagedBlock
}

// writeUnsynced atomically writes an object that a power failure may lose or damage.
func (b *backend) writeUnsynced(ctx context.Context, key string, parts ...[]byte) error {
	var readers []io.Reader
	size := 0
	for _, part := range parts {
		readers = append(readers, bytes.NewReader(part))
		size += len(part)
	}
	content := io.MultiReader(readers...)
	if b.dir == nil {
		return unavailable(ctx, b.write(ctx, key, content, ""))
	}
	if err := b.checkMarker(ctx); err != nil {
		return err
	}
	return b.withSpace(int64(size), func() error { return unavailable(ctx, b.dir.replace(key, content)) })
}

// replace writes a file under a temporary name, and then renames it.
func (f *localDir) replace(key string, content io.Reader) error {
	if err := os.MkdirAll(f.path(path.Dir(key)), 0o700); err != nil {
		return err
	}
	temp := f.path(key + "." + rand.Text())
	file, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	err = errors.Join(err, file.Close())
	if err == nil {
		err = os.Rename(temp, f.path(key))
	}
	if err != nil {
		_ = os.Remove(temp) // Otherwise it expires with its upload.
	}
	return ignoreMissing(err) // Another process has dropped the upload, as it could have done a moment later.
}

// removeIfEmpty removes the directory of a key prefix, if the bucket has directories.
func (b *backend) removeIfEmpty(prefix string) {
	if b.dir != nil {
		_ = os.Remove(b.dir.path(prefix))
	}
}
