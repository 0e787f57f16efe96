package blocksync

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// ranking orders peers by their past responses and tracks temporary bans.
type ranking struct {
	mu    sync.Mutex
	peers map[peer.ID]*peerRecord
}

type peerRecord struct {
	failures    int     // halved by every successful response
	speed       float64 // bytes per second, moving average
	lastRequest time.Time
	bannedUntil time.Time // zero if never banned
	// foreignUntil is like bannedUntil for a peer with another genesis, but ends when the peer reports this one.
	foreignUntil time.Time
}

func newRanking() *ranking { return &ranking{peers: map[peer.ID]*peerRecord{}} }

// recordFor returns the peer's record, creating it if necessary. The caller must hold mu.
func (r *ranking) recordFor(id peer.ID) *peerRecord {
	p := r.peers[id]
	if p != nil {
		return p
	}
	if len(r.peers) >= maxPeers {
		r.evict()
	}
	p = &peerRecord{}
	r.peers[id] = p
	return p
}

// evict removes one record: that of the least recently used peer that was never banned or, if there
// is none, the one whose ban ends first.
func (r *ranking) evict() {
	var oldest peer.ID
	var least *peerRecord
	for id, p := range r.peers {
		if least == nil || p.bannedUntil.Compare(least.bannedUntil) < 0 || p.bannedUntil.Equal(least.bannedUntil) && p.lastRequest.Before(least.lastRequest) {
			oldest, least = id, p
		}
	}
	delete(r.peers, oldest)
}

// answered records a successful response of the given size and duration.
func (r *ranking) answered(id peer.ID, bytes int, d time.Duration, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.recordFor(id)
	p.failures /= 2
	p.lastRequest = now
	if bytes > 0 {
		speed := float64(bytes) / max(d, time.Microsecond).Seconds()
		if p.speed > 0 {
			speed = (3*p.speed + speed) / 4
		}
		p.speed = speed
	}
}

// failed records a failed request.
func (r *ranking) failed(id peer.ID, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.recordFor(id)
	p.failures = min(p.failures+1, 1<<10)
	p.lastRequest = now
}

// ban excludes a peer from sort's results until the given time.
func (r *ranking) ban(id peer.ID, until time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recordFor(id).bannedUntil = until
}

// setForeign records until when a peer is taken to have another genesis. The zero time ends that.
func (r *ranking) setForeign(id peer.ID, until time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.peers[id] != nil || !until.IsZero() {
		r.recordFor(id).foreignUntil = until
	}
}

func (r *ranking) isForeign(id peer.ID, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peers[id]
	return p != nil && now.Before(p.foreignUntil)
}

// sort returns the peers that are neither banned nor foreign, ordered by fewest failures and then by speed. A peer
// whose speed is unknown counts as the fastest, so that every peer gets tried.
func (r *ranking) sort(ids []peer.ID, now time.Time) []peer.ID {
	r.mu.Lock()
	defer r.mu.Unlock()
	var good []peer.ID
	for _, id := range ids {
		if p := r.peers[id]; p == nil || !now.Before(p.bannedUntil) && !now.Before(p.foreignUntil) {
			good = append(good, id)
		}
	}
	slices.SortStableFunc(good, func(a, b peer.ID) int {
		p, q := r.peers[a], r.peers[b]
		if p == nil {
			p = &peerRecord{}
		}
		if q == nil {
			q = &peerRecord{}
		}
		if p.failures != q.failures {
			return cmp.Compare(p.failures, q.failures)
		}
		if (p.speed == 0) != (q.speed == 0) {
			if p.speed == 0 {
				return -1
			}
			return 1
		}
		return cmp.Compare(q.speed, p.speed)
	})
	return good
}
