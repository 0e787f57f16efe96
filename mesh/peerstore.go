package mesh

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/shardy-network/orchestrator/events/durable"
)

// Limits of the peer store.
const (
	maxStoredPeers    = 1_024
	maxPeerStoreBytes = 4 * mebibyte
	maxStoredPeerAge  = 90 * 24 * time.Hour
)

// ErrBook reports that the peer store file (Config.Book) is corrupt.
var ErrBook = errors.New("mesh: corrupt peer store file")

// Met is an entry of the peer store. It describes a peer that has been connected before.
type Met struct {
	Peer      string    `json:"peer"`
	Addresses []string  `json:"addresses"`
	Seen      time.Time `json:"seen"`
	Score     float64   `json:"score"` // gossip score when the peer was last seen
}

// peerStore remembers peers across restarts. Saving replaces the file atomically, so a crash leaves
// either the old or the new version.
type peerStore struct {
	file string // empty if the store is not persisted

	mu    sync.Mutex
	peers map[peer.ID]Met
}

type peerStoreFile struct {
	Format int   `json:"format"` // always 1
	Peers  []Met `json:"peers"`
}

// openPeerStore reads the peer store from file, which need not exist. It always returns a usable
// store, even with an error, because the store is only an aid and must not prevent a start. A
// corrupt file is renamed with the suffix ".broken", and the store starts empty.
func openPeerStore(file string) (*peerStore, error) {
	b := &peerStore{file: file, peers: map[peer.ID]Met{}}
	if file == "" {
		return b, nil
	}
	info, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		return b, nil
	}
	if err != nil {
		return b, fmt.Errorf("mesh: read peer store: %w", err)
	}
	err = fmt.Errorf("%w: file is too large (%d bytes)", ErrBook, info.Size())
	if info.Size() <= maxPeerStoreBytes {
		var raw []byte
		if raw, err = os.ReadFile(file); err != nil {
			return b, fmt.Errorf("mesh: read peer store: %w", err)
		}
		var peers []Met
		if peers, err = parsePeerStore(raw); err == nil {
			for _, p := range peers {
				b.put(p)
			}
			return b, nil
		}
	}
	return b, errors.Join(err, os.Rename(file, file+".broken"))
}

// parsePeerStore decodes a peer store file. Every returned entry has a valid peer ID and valid
// addresses.
func parsePeerStore(raw []byte) ([]Met, error) {
	var f peerStoreFile
	if err := json.Unmarshal(raw, &f); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBook, err)
	}
	if f.Format != 1 || len(f.Peers) > maxStoredPeers {
		return nil, fmt.Errorf("%w: unknown format or too many peers (format %d, %d peers)", ErrBook, f.Format, len(f.Peers))
	}
	for i, p := range f.Peers {
		if _, err := peer.Decode(p.Peer); err != nil {
			return nil, fmt.Errorf("%w: peer %d: %w", ErrBook, i, err)
		}
		if len(p.Addresses) > maxAddresses {
			return nil, fmt.Errorf("%w: peer %d has too many addresses (%d)", ErrBook, i, len(p.Addresses))
		}
		if _, err := multiaddrs(p.Addresses); err != nil {
			return nil, fmt.Errorf("%w: peer %d: %w", ErrBook, i, err)
		}
	}
	return f.Peers, nil
}

func (b *peerStore) put(p Met) {
	id, err := peer.Decode(p.Peer)
	if err != nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.peers[id] = p
}

// addresses returns the stored addresses of a peer.
func (b *peerStore) addresses(id peer.ID) []multiaddr.Multiaddr {
	b.mu.Lock()
	defer b.mu.Unlock()
	list, _ := multiaddrs(b.peers[id].Addresses) // The addresses were validated when they entered the store.
	return list
}

// best returns up to n peers in the order in which to dial them. Peers with a negative score come
// last; otherwise the most recently seen come first.
func (b *peerStore) best(n int) []Met {
	b.mu.Lock()
	out := make([]Met, 0, len(b.peers))
	for _, p := range b.peers {
		out = append(out, p)
	}
	b.mu.Unlock()
	slices.SortFunc(out, func(x, y Met) int {
		return cmp.Or(cmp.Compare(scoreRank(y), scoreRank(x)), y.Seen.Compare(x.Seen), cmp.Compare(x.Peer, y.Peer))
	})
	return out[:min(n, len(out))]
}

func scoreRank(p Met) int {
	if p.Score < 0 {
		return 0
	}
	return 1
}

func (b *peerStore) size() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.peers)
}

// save keeps the best maxStoredPeers peers, drops those not seen within maxStoredPeerAge, and
// writes the file.
func (b *peerStore) save() error {
	kept := b.best(maxStoredPeers)
	kept = slices.DeleteFunc(kept, func(p Met) bool { return time.Since(p.Seen) > maxStoredPeerAge })
	b.mu.Lock()
	clear(b.peers)
	b.mu.Unlock()
	for _, p := range kept {
		b.put(p)
	}
	if b.file == "" {
		return nil
	}
	raw, err := json.MarshalIndent(peerStoreFile{Format: 1, Peers: kept}, "", " ")
	if err != nil {
		return fmt.Errorf("mesh: save peer store: %w", err)
	}
	if err := durable.Replace(b.file, raw); err != nil {
		return fmt.Errorf("mesh: save peer store: %w", err)
	}
	return nil
}

// exportedPeers is the number of peers that ExportPeers returns at most.
const exportedPeers = 32

// ExportPeers returns the best known peers in the format of the file Config.Book.
func (m *Mesh) ExportPeers() []byte {
	m.recordConnectedPeers()
	raw, _ := json.Marshal(peerStoreFile{Format: 1, Peers: m.store.best(exportedPeers)}) // Scores are finite.
	return raw
}

// dialable returns the addresses to store for a peer, within the limits on their number and length.
func dialable(all []multiaddr.Multiaddr) []string {
	var out []string
	for _, a := range all {
		if s := a.String(); len(out) < maxAddresses && len(s) <= maxAddress {
			out = append(out, s)
		}
	}
	return out
}
