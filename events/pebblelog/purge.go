package pebblelog

import (
	"context"
	"crypto/sha256"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// maxUnpurged is the number of blobs that may await PurgeStaged. A purge holds 8 bytes of memory for each.
	maxUnpurged = 4 << 20
	// minSpaceForUnpurged is the free disk space, in bytes, below which no blob awaits PurgeStaged.
	minSpaceForUnpurged = 1 << 30
)

// RemoveStaged implements events.Purger. It performs step 1 of [Log.EraseStaged], and lists the blobs in the index for
// the other steps. If that list is full or the disk has little space, it purges instead.
func (l *Log) RemoveStaged(ctx context.Context, sums [][32]byte) error {
	m := l.files
	if err := m.life.beginCall(ctx); err != nil {
		return err
	}
	defer m.life.endCall()
	// A purge takes a blob off the list whether or not the index still has it, so the removal must come first.
	if err := m.seq.unstageAll(ctx, sums); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	listed, err := m.index.unpurged()
	if err != nil {
		return err
	}
	if len(listed)+len(sums) > m.opts.maxUnpurged || lacksSpace(m.opts.fs, m.segments.dir, minSpaceForUnpurged) {
		return m.purge(ctx, newPrefixSet(listed, sums))
	}
	return m.index.addUnpurged(sums)
}

// PurgeStaged implements events.Purger. It performs steps 2 to 4 of [Log.EraseStaged].
func (l *Log) PurgeStaged(ctx context.Context) error {
	m := l.files
	if err := m.life.beginCall(ctx); err != nil {
		return err
	}
	defer m.life.endCall()
	m.mu.Lock()
	defer m.mu.Unlock()
	listed, err := m.index.unpurged()
	if err != nil || len(listed) == 0 {
		return err
	}
	return m.purge(ctx, newPrefixSet(listed, nil))
}

// purge erases a set that includes all listed blobs, and then empties the list. m.mu must be held.
func (m *maintainer) purge(ctx context.Context, erased prefixSet) error {
	if err := m.eraseFromFiles(ctx, erased); err != nil {
		return err
	}
	return wrapCorruption(m.index.db.DeleteRange([]byte(unpurgedPrefix), []byte(unpurgedEnd), pebble.Sync))
}

// unpurged returns the prefixes of the blobs that await a purge.
func (x *diskIndex) unpurged() (prefixes []uint64, err error) {
	err = eachKey(x.db, unpurgedPrefix, unpurgedEnd, func(_, v []byte) error {
		if len(v)%8 != 0 {
			return malformed("a list of removed blobs", v)
		}
		for prefix := range slices.Chunk(v, 8) {
			prefixes = append(prefixes, le.Uint64(prefix))
		}
		return nil
	})
	return prefixes, err
}

// addUnpurged durably adds blobs to the list. The key depends only on them, so a repeated call takes no more space.
func (x *diskIndex) addUnpurged(sums [][32]byte) error {
	value := make([]byte, 0, 8*len(sums))
	for _, sum := range sums {
		value = le.AppendUint64(value, prefixOf(sum))
	}
	name := sha256.Sum256(value)
	return wrapCorruption(x.db.Set(append([]byte(unpurgedPrefix), name[:]...), value, pebble.Sync))
}
