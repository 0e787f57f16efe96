package esdbserver

import (
	"hash/maphash"
	"math/bits"
	"sync"
)

// streamLocks keeps a stream from being deleted while an append to it is in progress. Appends share
// the lock; deletions and writes of metadata hold it exclusively. Several streams use each lock.
// Appends that the log link passes directly to the log take none.
type streamLocks [64]sync.RWMutex

// A lockSet selects some of the streamLocks, with one bit for each.
type lockSet struct{ all, exclusive uint64 }

// with adds the lock for a write to a stream. A metadata stream uses the lock of the stream that it
// describes.
func (set lockSet) with(stream string, exclusive bool) lockSet {
	for of, ok := metadataOf(stream); ok; of, ok = metadataOf(stream) {
		stream, exclusive = of, true
	}
	bit := uint64(1) << (maphash.String(streamSetSeed, stream) % 64)
	if set.all |= bit; exclusive {
		set.exclusive |= bit
	}
	return set
}

// lock acquires the locks in ascending order, which prevents deadlocks.
func (l *streamLocks) lock(set lockSet) { l.each(set, (*sync.RWMutex).Lock, (*sync.RWMutex).RLock) }

func (l *streamLocks) unlock(set lockSet) {
	l.each(set, (*sync.RWMutex).Unlock, (*sync.RWMutex).RUnlock)
}

func (l *streamLocks) each(set lockSet, exclusive, shared func(*sync.RWMutex)) {
	for rest := set.all; rest != 0; rest &= rest - 1 {
		if i := bits.TrailingZeros64(rest); set.exclusive>>i&1 == 1 {
			exclusive(&l[i])
		} else {
			shared(&l[i])
		}
	}
}
