package blocksync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxPeerFailures is the number of failures after which a pull or download stops using a peer.
const maxPeerFailures = 3

// latePeers is the number of peers that a pull allows for beyond those that are connected when it begins.
const latePeers = 4

// errAccept wraps an error from the consumer of the blocks, for which the peer is not to blame.
var errAccept = errors.New("block not accepted")

// Pull fetches the blocks from..to, inclusive, and passes each to accept once, in order, until
// accept returns an error.
//
// A block is not passed on if it does not follow the previous one or if its certificate is invalid;
// Pull then switches to another peer. The certificate is verified only if the local chain is at the
// preceding block or has the same validator set version. Pull returns ErrNobody if no peer has the
// next block.
func (c *Client) Pull(ctx context.Context, from, to uint64, accept func(*ledgerv1.CertifiedBlock) error) error {
	if from == 0 || to < from {
		return nil
	}
	return c.tryPeers(ctx, &blockCursor{c: c, next: from}, to, func(ctx context.Context, id peer.ID, l *blockCursor, to uint64) error {
		return c.fetch(ctx, id, l.next, min(MaxRange, to-l.next+1), func(b *ledgerv1.CertifiedBlock) error {
			if err := l.check(b); err != nil {
				return fmt.Errorf("%w: %w", ErrLiar, err)
			}
			if err := accept(b); err != nil {
				return fmt.Errorf("%w: %w", errAccept, err)
			}
			l.advance(b)
			return nil
		})
	})
}

// tryPeers calls step with the best available peer, repeatedly, until the cursor has passed height
// to. A stranger can keep connecting under new IDs, so the number of attempts without progress is limited.
func (c *Client) tryPeers(ctx context.Context, l *blockCursor, to uint64, step func(context.Context, peer.ID, *blockCursor, uint64) error) error {
	failures := map[peer.ID]int{}
	fruitless, limit := 0, maxPeerFailures*(len(c.allPeers())+latePeers)
	var last error
	for l.next <= to {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		id, ok := c.bestPeer(failures)
		if !ok || fruitless >= limit {
			return errors.Join(fmt.Errorf("%w: block %d", ErrNobody, l.next), last)
		}
		before := l.next
		err := step(ctx, id, l, to)
		if errors.Is(err, errAccept) {
			return err
		}
		c.recordError(ctx, id, err)
		if err != nil {
			last = fmt.Errorf("%s: %w", id, err)
		}
		if l.next > before {
			failures[id] = 0
			fruitless = 0
			continue
		}
		failures[id]++
		fruitless++
		if errors.Is(err, ErrNotThere) {
			failures[id] = maxPeerFailures
		}
		backOffIfBusy(ctx, err, failures[id])
	}
	return nil
}

// bestPeer returns the peer with the fewest failures in this pull, using the ranking to break ties.
// It returns false if no peer is left.
func (c *Client) bestPeer(failures map[peer.ID]int) (peer.ID, bool) {
	var best peer.ID
	least := maxPeerFailures
	for _, id := range c.ranks.sort(c.allPeers(), time.Now()) {
		if failures[id] < least {
			best, least = id, failures[id]
		}
	}
	return best, least < maxPeerFailures
}

// fetch requests a range from a peer and passes each block to handle as it arrives, until handle
// fails. Blocks that were handled before an error remain valid.
func (c *Client) fetch(ctx context.Context, id peer.ID, from, count uint64, handle func(*ledgerv1.CertifiedBlock) error) error {
	q := &ledgerv1.BlockRequest{Kind: &ledgerv1.BlockRequest_Range{
		Range: &ledgerv1.RangeRequest{From: from, Count: uint32(count), MaxBytes: MaxRangeBytes},
	}}
	began := time.Now()
	call, done, err := sendRequest(ctx, c.host, id, blocksProtocol, c.cfg.Patience, maxResponse, q)
	if err != nil {
		return err
	}
	defer done()
	size := 0
	for got := uint64(0); ; got++ {
		var r ledgerv1.BlockResponse
		if err := call.next(&r); err != nil {
			if got > 0 && errors.Is(err, io.EOF) {
				return fmt.Errorf("response has no end message: %w", err)
			}
			return err
		}
		if b := r.GetBlock(); b != nil {
			if size += proto.Size(b); got == count || got > 0 && size > MaxRangeBytes {
				return fmt.Errorf("%w: response exceeds the requested range or size", ErrLiar)
			}
			if err := handle(b); err != nil {
				return err
			}
			continue
		}
		if r.GetEnd() == ledgerv1.SyncCode_SYNC_CODE_OK && got > 0 {
			c.ranks.answered(id, size, time.Since(began), time.Now())
			return nil
		}
		if r.GetEnd() == ledgerv1.SyncCode_SYNC_CODE_OK {
			return fmt.Errorf("%w: empty range", ErrNotThere)
		}
		return responseError(r.Kind, r.GetEnd())
	}
}

// blockCursor tracks the next expected block, and checks its height, parent and certificate before
// it is executed.
type blockCursor struct {
	c      *Client
	next   uint64
	parent []byte // hash of the previous header; nil if unknown
}

// check returns an error if b cannot be the next block.
func (l *blockCursor) check(b *ledgerv1.CertifiedBlock) error {
	header := b.GetBlock().GetHeader()
	h, err := light.ParseHeader(l.c.chain.ID(), header)
	if err != nil {
		return err
	}
	s := l.c.chain.State()
	parent := l.parent
	if s.Height()+1 == l.next {
		head := s.Head()
		parent = head[:]
	}
	if h.Height != l.next || parent != nil && !bytes.Equal(h.Parent, parent) {
		return fmt.Errorf("got block %d with parent %x, want block %d with parent %x", h.Height, h.Parent, l.next, parent)
	}
	if root := seal.Root(b.Block.Transactions); !bytes.Equal(root[:], h.Transactions) {
		return fmt.Errorf("transactions of block %d do not match its header", h.Height)
	}
	if s.Height()+1 == l.next || s.Validators().GetVersion() == h.ValidatorsVersion {
		return light.VerifyCertificate(header, s.Validators(), b.Certificate)
	}
	return nil
}

func (l *blockCursor) advance(b *ledgerv1.CertifiedBlock) {
	hash := seal.HeaderHash(b.Block.Header)
	l.next++
	l.parent = hash[:]
}
