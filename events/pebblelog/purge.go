package pebblelog

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// maxUnpurged is the number of blobs that may await PurgeStaged, in all series. A purge holds 8 bytes of memory for each.
	maxUnpurged = 4 << 20
	// minSpaceForUnpurged is the free disk space, in bytes, below which no blob awaits PurgeStaged.
	minSpaceForUnpurged = 1 << 30
)

// RemoveStaged implements events.Purger. It performs step 1 of [Log.EraseStaged], and lists the blobs in the index for
// the other steps. If that list is full or the disk has little space, it purges instead.
func (l *Log) RemoveStaged(ctx context.Context, series uint64, sums [][32]byte) error {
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
	listed, err := m.index.countUnpurged()
	if err != nil {
		return err
	}
	if listed+len(sums) > m.opts.maxUnpurged || lacksSpace(m.opts.fs, m.segments.dir, minSpaceForUnpurged) {
		return m.purge(ctx, series, sums)
	}
	return m.index.addUnpurged(series, sums)
}

// PurgeStaged implements events.Purger. It performs steps 2 to 4 of [Log.EraseStaged].
func (l *Log) PurgeStaged(ctx context.Context, series uint64) error {
	m := l.files
	if err := m.life.beginCall(ctx); err != nil {
		return err
	}
	defer m.life.endCall()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.purge(ctx, series, nil)
}

// purge erases the listed blobs of a series and some other removed ones, and then takes the series off the list. m.mu
// must be held.
func (m *maintainer) purge(ctx context.Context, series uint64, others [][32]byte) error {
	listed, err := m.index.unpurged(series)
	if err != nil {
		return err
	}
	erased := newSelection(listed, others)
	erased.allUpTo, err = m.index.rebuiltUpTo()
	if err != nil || len(erased.prefixes) == 0 && erased.allUpTo == 0 {
		return err
	}
	if err := m.eraseFromFiles(ctx, erased); err != nil {
		return err
	}
	first, end := seriesKeys(series)
	err = m.index.db.DeleteRange([]byte(first), []byte(end), pebble.NoSync)
	return m.index.written(cmp.Or(err, m.index.db.Delete(keyRebuilt, pebble.Sync)))
}

// seriesKeys returns the range of the keys that list the blobs of a series.
func seriesKeys(series uint64) (first, end string) {
	prefix := string(binary.BigEndian.AppendUint64([]byte(unpurgedPrefix), series))
	return prefix + "\x00", prefix + "\x01"
}

// countUnpurged returns the number of listed blobs in all series.
func (x *diskIndex) countUnpurged() (n int, err error) {
	err = eachKey(x.db, unpurgedPrefix, unpurgedEnd, func(_, v []byte) error {
		n += len(v) / 8
		return nil
	})
	return n, err
}

// unpurged returns the prefixes of the listed blobs of a series.
func (x *diskIndex) unpurged(series uint64) (prefixes []uint64, err error) {
	first, end := seriesKeys(series)
	err = eachKey(x.db, first, end, func(_, v []byte) error {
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

// addUnpurged durably adds blobs to the list. The key depends only on its arguments, so a repeated call takes no more space.
func (x *diskIndex) addUnpurged(series uint64, sums [][32]byte) error {
	value := make([]byte, 0, 8*len(sums))
	for _, sum := range sums {
		value = le.AppendUint64(value, prefixOf(sum))
	}
	first, _ := seriesKeys(series)
	name := sha256.Sum256(value)
	return x.written(x.db.Set(append([]byte(first), name[:]...), value, pebble.Sync))
}

// noteRebuild records that a lost index is being built again from the segments up to last. The list was lost too, so
// the next purge must look at every blob in them.
func (x *diskIndex) noteRebuild(last uint32) error {
	return x.written(x.db.Set(keyRebuilt, le.AppendUint32(nil, last), pebble.Sync))
}

// rebuiltUpTo returns the segment that noteRebuild has recorded since the last purge, or 0.
func (x *diskIndex) rebuiltUpTo() (uint32, error) {
	v, err := get(x.db, keyRebuilt)
	if v == nil {
		return 0, err
	}
	if len(v) != 4 {
		return 0, malformed("the mark of a rebuild", v)
	}
	return le.Uint32(v), nil
}

// written returns the outcome of a synced write for which Pebble has returned err. guardedFS hides write errors from
// Pebble, so nil alone does not show that the write has succeeded.
func (x *diskIndex) written(err error) error {
	return cmp.Or(wrapCorruption(err), x.life.writeError())
}
