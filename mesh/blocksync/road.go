package blocksync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/mesh/chain"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// roadsAtOnce is how many peers are asked at once for changes of validators: one that drips keeps few others waiting.
const maxParallelPaths = 4

// roads are those that led to the validators of an offer. They are only read.
type validatorPaths struct {
	mu  sync.Mutex
	all []*chain.Road
}

func (r *validatorPaths) add(road *chain.Road) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, road)
}

func (r *validatorPaths) list() []*chain.Road {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.all)
}

// accreditAll is accredit of every offer that was made, the first one first: it mostly leads to all others.
func (c *Client) verifyOffers(ctx context.Context, offers []*offer, failed []error) {
	var known validatorPaths
	var all errgroup.Group
	all.SetLimit(maxParallelPaths)
	first := true
	for i, o := range offers {
		switch {
		case failed[i] != nil:
		case first:
			first, failed[i] = false, c.verifyOffer(ctx, o, &known)
		default:
			all.Go(func() error {
				failed[i] = c.verifyOffer(ctx, o, &known)
				return nil
			})
		}
	}
	_ = all.Wait() // each has its own error
}

// accredit finds out whether an offer is of validators that are known, or that a road leads to: one that was found before,
// or one of those who make the offer. A peer whose own road contradicts its own offer lies.
func (c *Client) verifyOffer(ctx context.Context, o *offer, known *validatorPaths) (err error) {
	o.height, err = c.checkManifest(o.manifest, c.chain.Road())
	header, problem := light.ParseHeader(c.chain.ID(), o.manifest.GetBlock().GetBlock().GetHeader())
	localVersion := c.chain.Validators().GetVersion()
	switch {
	case problem != nil || err != nil && !errors.Is(err, chain.ErrTrust):
		c.recordOfferError(ctx, o, err)
		return err
	case err == nil && header.ValidatorsVersion == localVersion:
		return nil
	case header.ValidatorsVersion < localVersion || header.Height <= c.chain.Height():
		return fmt.Errorf("%w: its snapshot of %d is older than the chain", ErrNotThere, header.Height)
	}
	for _, r := range known.list() {
		if h, problem := c.checkManifest(o.manifest, r); problem == nil {
			o.path, o.height = r, h
			return nil
		}
	}
	trusted := err == nil // by the operator: a road is only kept for others
	for _, id := range o.peers {
		road, problem := c.fetchValidatorPath(ctx, id, header.ValidatorsVersion)
		if problem == nil {
			h, contradiction := c.checkManifest(o.manifest, road)
			if problem = contradiction; problem == nil {
				known.add(road)
				o.path, o.height = road, h
				return nil
			}
		}
		if o.resumed && errors.Is(problem, ErrLiar) && road != nil { // what is on disk is nobody's word
			problem = nil
		}
		c.recordError(ctx, id, problem)
		err = errors.Join(err, problem)
	}
	if trusted {
		return nil
	}
	return err
}

// judgeOffer notes what an error says about those who make an offer.
func (c *Client) recordOfferError(ctx context.Context, o *offer, err error) {
	if o.resumed { // after a restart nobody knows who
		return
	}
	for _, id := range o.peers {
		c.recordError(ctx, id, err)
	}
}

// road follows what a peer proves of how the validators changed, from those of the chain to those of a version.
func (c *Client) fetchValidatorPath(ctx context.Context, id peer.ID, version uint64) (*chain.Road, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Patience.Total) // however many changes there are, and however slowly they come
	defer cancel()
	road := c.chain.Road()
	for busy := 0; road.Version() < version; {
		m, err := c.fetchChanges(ctx, id, road.Version())
		if errors.Is(err, ErrBusy) && busy < maxPeerFailures {
			backOffIfBusy(ctx, err, busy)
			busy++
			continue
		}
		if err == nil {
			err = applyChanges(road, m, version)
		}
		if err != nil {
			return nil, fmt.Errorf("changes of validators after version %d: %w", road.Version(), err)
		}
	}
	return road, nil
}

// follow goes on by the changes of one answer, as far as is needed.
func applyChanges(road *chain.Road, m *ledgerv1.ValidatorChanges, version uint64) error {
	if n := len(m.Changes); n > chain.MaxChanges || n == 0 && m.More {
		return fmt.Errorf("%w: %d changes in an answer that is not the last", ErrLiar, n)
	}
	for _, p := range m.Changes {
		if road.Version() >= version {
			return nil
		}
		switch err := road.Add(p); {
		case errors.Is(err, chain.ErrTrust):
			return err
		case err != nil:
			return fmt.Errorf("%w: %w", ErrLiar, err)
		}
	}
	if road.Version() < version && !m.More {
		return fmt.Errorf("%w: they end before version %d", ErrNotThere, version)
	}
	return nil
}

// changes asks a peer for some changes of the validators after a version.
func (c *Client) fetchChanges(ctx context.Context, id peer.ID, after uint64) (*ledgerv1.ValidatorChanges, error) {
	q := &ledgerv1.BlockRequest{Kind: &ledgerv1.BlockRequest_Changes{Changes: &ledgerv1.ChangesRequest{AfterVersion: after}}}
	call, done, err := sendRequest(ctx, c.host, id, blocksProtocol, c.cfg.Patience, maxChanges, q)
	if err != nil {
		return nil, err
	}
	defer done()
	var r ledgerv1.BlockResponse
	if err := call.next(&r); err != nil {
		return nil, err
	}
	if m := r.GetChanges(); m != nil {
		return m, nil
	}
	return nil, responseError(r.Kind, r.GetEnd())
}
