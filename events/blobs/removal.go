package blobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"gocloud.dev/blob"
)

// The removal of an object cannot be conditional. A process can be paused after it has decided on one, and then remove
// a blob that another process has put again. Removers and writers therefore follow this protocol, in which neither
// waits for the other:
//
//   - A remover writes an empty object, its removal mark. It then checks that the removal is still right, removes the
//     blob's object, and removes the mark.
//   - A writer lists the blob's objects after it has written one. If there are marks, it writes a spare copy, whose key
//     derives from them, and lists again. A mark's key derives from that of its object, so none of those marks can be
//     for that copy. A remover whose mark is not listed makes its check after the write.
//   - A reader that finds the blob nowhere else looks for a spare copy.
//
// A full store may refuse even an empty object, and only removals can free it. Writers therefore keep a reserve in the
// store, which a remover gives up to make space for its first marks. If that is not enough, the removal fails.
const (
	removalSuffix = ".removing"
	spareSuffix   = ".spare"

	// stemLen is the length of the part of a blob's key with which its removal marks begin. A hyphen follows, so a
	// listing reaches the marks before the blob, and cannot miss both a mark and the removal that preceded its end.
	stemLen = keyLen - 1
	// removalMarkLife is the age from which a sweep takes a removal mark for that of a process that has crashed.
	removalMarkLife = 30 * 24 * time.Hour
	// writeAttempts limits how often one upload writes a blob. Each removal can cause two further writes.
	writeAttempts = 8

	reserveKey = "removal-reserve"
	// reserveBytes allows one block of a file system for each of the marks that an erasure writes at once.
	reserveBytes = parallelPuts * 4 << 10
	// reserveCheckEvery is the interval at which a writer looks whether a remover has given up the reserve.
	reserveCheckEvery = 10 * time.Minute
)

// shortHash returns a part of a key that identifies the given names.
func shortHash(names ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(names, " ")))
	return hex.EncodeToString(sum[:16])
}

func isRemovalMark(key string) bool {
	return len(key) > stemLen && key[stemLen] == '-' && strings.HasSuffix(key, removalSuffix)
}

// blobOf returns the hash of the blob whose object or spare copy has the given key.
func blobOf(key string) ([32]byte, error) {
	if isTemporary(key, spareSuffix) {
		key = key[:keyLen]
	}
	return ParseKey(key)
}

// removeIf removes an object whose key begins with that of the blob sum, unless check fails.
func (s *looseStore) removeIf(ctx context.Context, sum [32]byte, key string, check func(context.Context) error) error {
	stripe := &s.stripes[sum[0]]
	stripe.Lock()
	defer stripe.Unlock()
	mark := key[:stemLen] + "-" + shortHash(s.id, key) + removalSuffix
	if err := s.backend.markRemoval(ctx, mark); err != nil {
		return err
	}
	refusal := check(ctx)
	if refusal == nil {
		if err := ignoreNotFound(s.backend.bucket.Delete(ctx, key)); err != nil {
			return err // The mark stays, because the request may still arrive.
		}
	}
	return cmp.Or(ignoreNotFound(s.backend.bucket.Delete(ctx, mark)), refusal)
}

// markRemoval writes a removal mark, if necessary in the space of the reserve. Stores share no error code for a lack of
// space, so it gives up the reserve after any failure.
func (b *backend) markRemoval(ctx context.Context, key string) error {
	if b.writeMark(ctx, key) == nil {
		return nil
	}
	_ = b.bucket.Delete(ctx, reserveKey) // If it is gone already, other removals may have freed space.
	err := b.writeMark(ctx, key)
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot write the empty file that must precede a removal: %w; if the store is full, "+
		"raise its quota or free some space in it, and try again", withoutPath(err))
}

// keepReserve writes the reserve if it is missing. It is called only after a successful write, so that it does not take
// back the space of a store that is still full.
func (b *backend) keepReserve(ctx context.Context) {
	if !b.needsReserve {
		return
	}
	last := b.reserveCheckedAt.Load()
	if last != nil && time.Since(*last) < reserveCheckEvery || !b.reserveCheckedAt.CompareAndSwap(last, new(time.Now())) {
		return
	}
	if exists, err := b.bucket.Exists(ctx, reserveKey); exists || err != nil {
		return
	}
	filler := io.LimitReader(rand.Reader, reserveBytes) // A store could compress zeros.
	_ = b.write(ctx, reserveKey, filler, "")            // The next check tries again.
}

// writeMark creates an empty object. In a directory it is not synced, since only a running process needs it.
func (b *backend) writeMark(ctx context.Context, key string) error {
	if b.dir != nil {
		return os.WriteFile(b.dir.path(key), nil, 0o666)
	}
	return b.write(ctx, key, strings.NewReader(""), "")
}

// blobObjects describes the objects that belong to one blob.
type blobObjects struct {
	safeKey string           // the key of the copy that no removal in progress can affect
	safe    *blob.ListObject // that copy, or nil
	spare   *blob.ListObject // the newest spare copy, or nil
	damaged bool             // whether there is a damage mark
}

// objectsOf lists the objects of a blob.
func (s *looseStore) objectsOf(ctx context.Context, sum [32]byte) (blobObjects, error) {
	key := Key(sum)
	listed, err := s.backend.list(ctx, key[:stemLen])
	found := blobObjects{safeKey: key}
	var marks []string
	for _, obj := range listed {
		switch {
		case isRemovalMark(obj.Key):
			marks = append(marks, obj.Key)
			found.safeKey = key + "." + shortHash(marks...) + spareSuffix
		case obj.Key == found.safeKey:
			found.safe = obj
		case obj.Key == key+damageSuffix:
			found.damaged = true
		}
		if isTemporary(obj.Key, spareSuffix) && (found.spare == nil || obj.ModTime.After(found.spare.ModTime)) {
			found.spare = obj
		}
	}
	return found, unavailable(ctx, err)
}

// writeSafely writes a blob until it has a copy that no removal in progress can affect.
func (s *looseStore) writeSafely(ctx context.Context, sum [32]byte, from source) error {
	key := Key(sum)
	for range writeAttempts {
		if err := s.backend.writeContent(ctx, key, from); err != nil {
			return err
		}
		found, err := s.objectsOf(ctx, sum)
		if err != nil || found.safeKey == key && found.safe != nil {
			return err
		}
		if found.safeKey == key { // Either it was removed, or this server's listings lag behind its writes.
			if exists, err := s.backend.bucket.Exists(ctx, key); exists || err != nil {
				return unavailable(ctx, err)
			}
		}
		key = found.safeKey
	}
	return fmt.Errorf("%w: other processes keep removing the blob %x; try again", ErrUnavailable, sum)
}
