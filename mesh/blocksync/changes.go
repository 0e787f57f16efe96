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

// maxParallelPaths is how many snapshot offers are verified concurrently. Each may have to fetch
// validator set changes from a peer, and a slow peer should not delay the other offers.
const maxParallelPaths = 4

// validatorPaths holds the verified sequences of validator set changes (chain.Road) that lead from
// the local set to the set that signed an offered snapshot. A sequence is not modified after it is
// added.
type validatorPaths struct {
	mu  sync.Mutex
	all []*chain.Road
}

func (r *validatorPaths) add(path *chain.Road) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, path)
}

func (r *validatorPaths) list() []*chain.Road {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.all)
}

// verifyOffers calls verifyOffer for each offers[i] whose failed[i] is nil, and stores the result
// in failed[i]. It verifies the first offer before starting the others, because the validator set
// changes that it fetches can usually be reused for them.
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
	_ = all.Wait() // The errors are in failed.
}

// verifyOffer checks that an offered snapshot is certified by the current validators, or by a set
// that a verified sequence of changes leads to. It tries the known sequences first, and then
// fetches one from the offering peers. A peer whose changes contradict its own offer is banned.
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
		return fmt.Errorf("%w: its snapshot at height %d is older than the local chain", ErrNotThere, header.Height)
	}
	for _, r := range known.list() {
		if h, problem := c.checkManifest(o.manifest, r); problem == nil {
			o.path, o.height = r, h
			return nil
		}
	}
	// If err is nil here, the snapshot is of the block that the operator trusts and needs no
	// further proof. The validator set changes are then fetched only so that this node can serve
	// them to other peers.
	trusted := err == nil
	for _, id := range o.peers {
		path, problem := c.fetchValidatorPath(ctx, id, header.ValidatorsVersion)
		if problem == nil {
			h, contradiction := c.checkManifest(o.manifest, path)
			if problem = contradiction; problem == nil {
				known.add(path)
				o.path, o.height = path, h
				return nil
			}
		}
		// A resumed offer's manifest was read from disk, so a peer whose valid changes contradict
		// it is not at fault.
		if o.resumed && errors.Is(problem, ErrLiar) && path != nil {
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

// recordOfferError records an error against each peer that made the offer.
func (c *Client) recordOfferError(ctx context.Context, o *offer, err error) {
	if o.resumed { // After a restart, the source of the offer is unknown.
		return
	}
	for _, id := range o.peers {
		c.recordError(ctx, id, err)
	}
}

// fetchValidatorPath fetches and verifies a peer's proofs of the validator changes from the local
// set to the given version.
func (c *Client) fetchValidatorPath(ctx context.Context, id peer.ID, version uint64) (*chain.Road, error) {
	// One timeout covers all requests, however many changes there are.
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Patience.Total)
	defer cancel()
	path := c.chain.Road()
	for busy := 0; path.Version() < version; {
		m, err := c.fetchChanges(ctx, id, path.Version())
		if errors.Is(err, ErrBusy) && busy < maxPeerFailures {
			backOffIfBusy(ctx, err, busy)
			busy++
			continue
		}
		if err == nil {
			err = applyChanges(path, m, version)
		}
		if err != nil {
			return nil, fmt.Errorf("validator changes after version %d: %w", path.Version(), err)
		}
	}
	return path, nil
}

// applyChanges adds the changes in one response to path, until it reaches the given version.
func applyChanges(path *chain.Road, m *ledgerv1.ValidatorChanges, version uint64) error {
	if n := len(m.Changes); n > chain.MaxChanges || n == 0 && m.More {
		return fmt.Errorf("%w: response has %d changes, want at most %d, and at least 1 if more follow", ErrLiar, n, chain.MaxChanges)
	}
	for _, p := range m.Changes {
		if path.Version() >= version {
			return nil
		}
		switch err := path.Add(p); {
		case errors.Is(err, chain.ErrTrust):
			return err
		case err != nil:
			return fmt.Errorf("%w: %w", ErrLiar, err)
		}
	}
	if path.Version() < version && !m.More {
		return fmt.Errorf("%w: changes end before version %d", ErrNotThere, version)
	}
	return nil
}

// fetchChanges requests one page of the validator changes that follow a version.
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
