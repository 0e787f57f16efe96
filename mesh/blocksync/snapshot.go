package blocksync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/mesh/chain"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxManifestPeers bounds how many peers are asked for their snapshots, because a manifest may be
// several MiB.
const maxManifestPeers = 16

// offer is a snapshot that peers have offered for download, together with those peers.
type offer struct {
	manifest *ledgerv1.SnapshotManifest
	height   uint64
	peers    []peer.ID
	resumed  bool        // whether a partial download is on disk
	path     *chain.Road // changes from the local validator set to the snapshot's; nil if none are needed
}

// joinBySnapshot installs the best available snapshot. Peers that offered a snapshot that turns out
// to be invalid are banned.
func (c *Client) joinBySnapshot(ctx context.Context) error {
	var errs []error
	offers := c.offers(ctx, &errs)
	for _, o := range offers {
		err := c.download(ctx, o)
		if err == nil || ctx.Err() != nil {
			return err
		}
		errs = append(errs, fmt.Errorf("snapshot at height %d: %w", o.height, err))
	}
	return errors.Join(append([]error{fmt.Errorf("%w: no usable snapshot", ErrNobody)}, errs...)...)
}

// offers asks peers for their newest snapshots, and returns those that are certified and ahead of
// the local chain. A partial download comes first, followed by snapshots that more than f peers
// offer. Within each group, higher snapshots come first.
func (c *Client) offers(ctx context.Context, errs *[]error) []*offer {
	ids := c.ranks.sort(c.allPeers(), time.Now())
	ids = ids[:min(len(ids), maxManifestPeers)]
	lists := make([]*offer, len(ids))
	failed := make([]error, len(ids))
	var all sync.WaitGroup
	for i, id := range ids {
		all.Go(func() {
			m, err := c.fetchManifest(ctx, id)
			c.recordError(ctx, id, err)
			if failed[i] = err; err == nil {
				lists[i] = &offer{manifest: m, peers: []peer.ID{id}}
			}
		})
	}
	all.Wait()
	if m := interruptedManifest(c.cfg.Dir); m != nil {
		// The peer that offered the interrupted download is unknown, so its ID is left empty.
		ids = append(ids, "")
		// Peers retain older snapshots than the one that they offer, so try all of them for its
		// chunks.
		lists = append(lists, &offer{manifest: m, peers: ids[:len(ids)-1], resumed: true})
		failed = append(failed, nil)
	}
	c.verifyOffers(ctx, lists, failed)
	found := map[[32]byte]*offer{}
	for i, o := range lists {
		switch {
		case failed[i] == nil:
			merge(found, o)
		case ids[i] != "":
			*errs = append(*errs, fmt.Errorf("%s: %w", ids[i], failed[i]))
		}
	}
	_, faults := c.validators()
	return ranked(found, faults)
}

// merge adds o to found, combining offers of the same snapshot.
func merge(found map[[32]byte]*offer, o *offer) {
	digest := digestOf(o.manifest)
	existing := found[digest]
	switch {
	case existing == nil:
		found[digest] = o
	case o.resumed:
		existing.resumed = true
	default:
		existing.peers = append(existing.peers, o.peers...)
	}
}

func ranked(found map[[32]byte]*offer, faults int) []*offer {
	var offers []*offer
	for _, o := range found {
		offers = append(offers, o)
	}
	rank := func(o *offer) int {
		switch {
		case o.resumed:
			return 0
		case len(o.peers) > faults:
			return 1
		}
		return 2
	}
	slices.SortFunc(offers, func(a, b *offer) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.height, a.height), cmp.Compare(len(b.peers), len(a.peers)))
	})
	return offers
}

// fetchManifest requests the manifest of a peer's newest snapshot.
func (c *Client) fetchManifest(ctx context.Context, id peer.ID) (*ledgerv1.SnapshotManifest, error) {
	q := &ledgerv1.SnapshotRequest{Kind: &ledgerv1.SnapshotRequest_List{List: &ledgerv1.SnapshotListRequest{}}}
	call, done, err := sendRequest(ctx, c.host, id, snapshotProtocol, c.cfg.Patience, maxManifest, q)
	if err != nil {
		return nil, err
	}
	defer done()
	var r ledgerv1.SnapshotResponse
	if err := call.next(&r); err != nil {
		return nil, err
	}
	m := r.GetManifest()
	if m == nil {
		return nil, responseError(r.Kind, r.GetEnd())
	}
	if err := checkChunkList(m, c.cfg.MaxSnapshot); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrLiar, err)
	}
	return m, nil
}

// checkManifest returns the height of a snapshot. It returns an error if the snapshot is not
// trusted or is not ahead of the local chain.
func (c *Client) checkManifest(m *ledgerv1.SnapshotManifest, path *chain.Road) (uint64, error) {
	err := path.Trusts(m.GetBlock())
	if errors.Is(err, chain.ErrTrust) {
		return 0, err // This is not the peer's fault.
	}
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrLiar, err)
	}
	h, err := light.ParseHeader(c.chain.ID(), m.Block.Block.Header)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrLiar, err)
	}
	if h.Height <= c.chain.Height() {
		return 0, fmt.Errorf("%w: its snapshot at height %d is older than the local chain", ErrNotThere, h.Height)
	}
	return h.Height, nil
}

// download fetches the missing chunks of a snapshot and installs it.
func (c *Client) download(ctx context.Context, o *offer) error {
	d, err := beginDownload(c.cfg.Dir, o.manifest)
	if err != nil {
		return err
	}
	if err := c.downloadChunks(ctx, o, d); err != nil {
		return err
	}
	err = c.chain.Install(o.manifest, o.path, d.chunk)
	if err == nil || errors.Is(err, ledger.ErrSnapshot) || errors.Is(err, chain.ErrRefused) || errors.Is(err, chain.ErrGap) {
		err = errors.Join(err, d.remove())
	}
	if errors.Is(err, ledger.ErrSnapshot) {
		for _, id := range o.peers {
			if !o.resumed { // After a restart, the source of the offer is unknown.
				c.ban(id, fmt.Errorf("%w: %w", ErrLiar, err))
			}
		}
	}
	return err
}

// downloadChunks fetches chunks concurrently from the offering peers, until all are downloaded or
// no peer is left.
func (c *Client) downloadChunks(ctx context.Context, o *offer, d *download) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	h := &holders{triesLeft: map[peer.ID]int{}}
	for _, id := range o.peers {
		h.triesLeft[id] = maxPeerFailures
	}
	var workers sync.WaitGroup
	for range c.cfg.Parallel {
		workers.Go(func() {
			for n, ok := d.nextWanted(); ok; n, ok = d.nextWanted() {
				if err := c.downloadChunk(ctx, o.height, n, d, h); err != nil {
					d.requeue(n)
					cancel(err)
					return
				}
			}
		})
	}
	workers.Wait()
	if d.missing() == 0 {
		return nil
	}
	return context.Cause(ctx)
}

// downloadChunk asks the peers in h in turn until one returns chunk n, and stores the chunk.
func (c *Client) downloadChunk(ctx context.Context, height uint64, n uint32, d *download, h *holders) error {
	var last error
	for tries := 0; ctx.Err() == nil; tries++ {
		id, ok := h.next(c)
		if !ok {
			return errors.Join(fmt.Errorf("%w: chunk %d of snapshot %d", ErrNobody, n, height), last)
		}
		b, err := c.fetchChunk(ctx, id, height, n, d.manifest.Chunks[n])
		c.recordError(ctx, id, err)
		if err == nil {
			return d.put(n, b)
		}
		last = fmt.Errorf("%s: %w", id, err)
		h.failed(id, err)
		backOffIfBusy(ctx, err, tries)
	}
	return context.Cause(ctx)
}

// fetchChunk requests a chunk from a peer and verifies its hash.
func (c *Client) fetchChunk(ctx context.Context, id peer.ID, height uint64, n uint32, hash []byte) ([]byte, error) {
	q := &ledgerv1.SnapshotRequest{Kind: &ledgerv1.SnapshotRequest_Chunk{
		Chunk: &ledgerv1.SnapshotChunkRequest{Height: height, Chunk: n},
	}}
	began := time.Now()
	call, done, err := sendRequest(ctx, c.host, id, snapshotProtocol, c.cfg.Patience, maxChunk, q)
	if err != nil {
		return nil, err
	}
	defer done()
	var r ledgerv1.SnapshotResponse
	if err := call.next(&r); err != nil {
		return nil, err
	}
	got := r.GetChunk()
	if got == nil {
		return nil, responseError(r.Kind, r.GetEnd())
	}
	// The chunk arrived embedded in a response. Its hash covers its canonical encoding, so encode
	// it again.
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(got)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrLiar, err)
	}
	if _, err := chain.ParseChunk(b, hash); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrLiar, err)
	}
	c.ranks.answered(id, len(b), time.Since(began), time.Now())
	return b, nil
}

// holders tracks the peers that have a snapshot, and how many more failures each is allowed.
type holders struct {
	mu        sync.Mutex
	triesLeft map[peer.ID]int
	turn      int
}

// next returns the next peer to ask for a chunk, rotating to spread the load. It returns false if
// every peer is banned or has failed too often.
func (h *holders) next(c *Client) (peer.ID, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var ids []peer.ID
	for id, left := range h.triesLeft {
		if left > 0 {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	ids = c.ranks.sort(ids, time.Now())
	if len(ids) == 0 {
		return "", false
	}
	h.turn++
	return ids[h.turn%len(ids)], true
}

// failed counts a failure. A peer that lacks the data or sends invalid data is not used again.
func (h *holders) failed(id peer.ID, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.triesLeft[id]--
	if errors.Is(err, ErrNotThere) || errors.Is(err, ErrLiar) {
		h.triesLeft[id] = 0
	}
}
