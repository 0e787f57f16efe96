package blobs

import (
	"sync"
	"sync/atomic"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/singleflight"

	"github.com/shardy-network/orchestrator/events"
)

// A packStore holds the small blobs that share objects. Without a log it has no index. It then neither writes packs
// nor finds blobs in them, but still sweeps and erases them. It is safe for concurrent use.
type packStore struct {
	backend *backend
	loose   *looseStore // receives the blobs of a batch that cannot become a pack
	index   *packIndex  // nil without a log
	packer  *packer

	logFailed atomic.Bool // whether the log has failed to record a pack, and has not answered since

	cache   *lru.Cache[packID, *loadedPack]
	inPacks *lru.Cache[[32]byte, packID] // a pack for each recently used blob, which saves a search of the index
	// epoch counts the calls of forget. A read that began before an erasure may add its pack to the cache afterwards,
	// so a pack from an earlier epoch is invalid.
	epoch atomic.Uint64

	loads    singleflight.Group // reads of packs, by ID and epoch
	renewals singleflight.Group // calls of rewritePack, by ID
	// rewriting are locks, indexed by packID.stripe. One is held while a pack is read and written again.
	rewriting [256]sync.Mutex
}

func newPackStore(b *backend, loose *looseStore, log events.Log, indexDir string) *packStore {
	s := &packStore{
		backend: b,
		loose:   loose,
		cache:   newCache[packID, *loadedPack](cachedPacks),
		inPacks: newCache[[32]byte, packID](maxRecentWrites),
	}
	s.packer = newPacker(s.writeBatch)
	if log != nil {
		s.index = newPackIndex(log, indexDir)
	}
	return s
}

// forget stops serving the given blobs from memory. Any pack may have a copy of one, so it drops all cached packs.
func (s *packStore) forget(sums [][32]byte) {
	for _, sum := range sums {
		s.inPacks.Remove(sum)
	}
	s.epoch.Add(1)
	s.cache.Purge()
}

// close ends the writes in flight, and then closes the index that they use.
func (s *packStore) close() error {
	s.packer.close()
	if s.index == nil {
		return nil
	}
	return s.index.close()
}
