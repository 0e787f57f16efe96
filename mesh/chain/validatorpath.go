package chain

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Trusted identifies a block that the operator has obtained from a trusted source. A different
// block at that height is never accepted.
//
// While the chain is below that height, it accepts only a snapshot of this block or one signed by
// its current validators. Once it has reached that height, or if no block is trusted, it also
// accepts a snapshot signed by a later validator set, given a proof of the changes that lead to
// that set (see [Road]).
type Trusted struct {
	Height uint64
	Hash   []byte // hash of the block's header
}

// These constants limit the number and total size of the validator set changes in a Road. A node
// that is further behind needs a trusted block.
const (
	maxPathChanges = 1 << 16
	maxPathBytes   = 32 << 20
)

// Road is a verified path of validator set changes from the chain's current set to a later one. It
// is built from the proofs that a peer's [Chain.Changes] returns. Each change is certified by a
// quorum of the preceding set, so an attacker who obtains the keys of a former quorum can forge a
// path (a long-range attack); only a Trusted block protects against that. A Road is not safe for
// concurrent use, and becomes stale when the chain advances past its first change.
type Road struct {
	chain   *Chain
	client  light.Client
	changes []provenChange
	size    int
}

// Road returns an empty path that starts at the chain's current validator set.
func (c *Chain) Road() *Road {
	s := c.State()
	return &Road{chain: c, client: light.Client{Chain: c.id, Validators: s.Validators(), Height: s.Height(), GenesisFile: c.genesis}}
}

// Version returns the version of the validator set at the end of the path.
func (r *Road) Version() uint64 { return r.client.Validators.GetVersion() }

// Add extends the path by one change. The error wraps ErrRefused if the change is not the next one
// or is not certified, and ErrTrust if the path would be too long.
func (r *Road) Add(p *ledgerv1.ValidatorsProof) error {
	if r.size += proto.Size(p); r.size > maxPathBytes || len(r.changes) == maxPathChanges {
		return fmt.Errorf("%w: too many validator set changes to follow", ErrTrust)
	}
	next := r.client
	if err := next.Follow(p); err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	h, err := light.ParseHeader(r.chain.id, p.Header)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if h.Height <= r.client.Height {
		return fmt.Errorf("%w: validators changed at height %d, and then at %d", ErrRefused, r.client.Height, h.Height)
	}
	r.changes = append(r.changes, provenChange{change{height: h.Height, from: r.Version(), to: next.Validators.Version}, p})
	r.client = next
	return nil
}

// Trusts is like [Chain.Trusts] but uses the validator set at the end of the path.
func (r *Road) Trusts(b *ledgerv1.CertifiedBlock) error { return r.chain.trusts(b, r) }

// stale reports whether the chain has advanced so that the path's first change no longer follows
// it.
func (r *Road) stale() bool {
	if len(r.changes) == 0 {
		return false
	}
	s, first := r.chain.State(), r.changes[0]
	return first.from != s.Validators().GetVersion() || first.height <= s.Height()
}

// checkCertified returns an error unless b comes after the last change and is certified by the set
// at the end of the path.
func (r *Road) checkCertified(h *ledgerv1.Header, b *ledgerv1.CertifiedBlock) error {
	if n := len(r.changes); n > 0 && h.Height <= r.changes[n-1].height {
		return fmt.Errorf("%w: block %d is not after the last validator set change, at height %d", ErrRefused, h.Height, r.changes[n-1].height)
	}
	if err := light.VerifyCertificate(b.Block.Header, r.client.Validators, b.Certificate); err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return nil
}

// Trusts returns nil if the chain may skip ahead to block b, because b is the trusted block or is
// certified by the current validators. An error that wraps ErrTrust does not imply that the sender
// is faulty.
func (c *Chain) Trusts(b *ledgerv1.CertifiedBlock) error { return c.trusts(b, c.Road()) }

func (c *Chain) trusts(b *ledgerv1.CertifiedBlock, path *Road) error {
	if len(path.changes) == 0 {
		path = c.Road() // The chain may have advanced since the path was created.
	}
	header := b.GetBlock().GetHeader()
	h, err := light.ParseHeader(c.id, header)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if err := c.checkTransactionRoot(b.Block); err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	hash := seal.HeaderHash(header)
	if trusted, err := c.cfg.Trusted.matches(h.Height, hash); trusted || err != nil {
		return err
	}
	switch {
	case path.stale():
		return fmt.Errorf("%w: the chain has advanced since the validator set changes were fetched", ErrTrust)
	case h.ValidatorsVersion != path.Version():
		return fmt.Errorf("%w: block %d is signed by validator set version %d", ErrTrust, h.Height, h.ValidatorsVersion)
	case len(path.changes) > 0 && c.cfg.Trusted.Height > c.Height():
		return fmt.Errorf("%w: block %d is not the trusted block at height %d", ErrTrust, h.Height, c.cfg.Trusted.Height)
	}
	return path.checkCertified(h, b)
}

// matches reports whether a block is the trusted one. It returns an error for a different block at
// the trusted height.
func (t Trusted) matches(height uint64, hash ledger.Hash) (bool, error) {
	if t.Height == 0 || t.Height != height {
		return false, nil
	}
	if !bytes.Equal(t.Hash, hash[:]) {
		return false, fmt.Errorf("%w: block %d has hash %x, but the trusted hash is %x", ErrRefused, height, hash, t.Hash)
	}
	return true, nil
}

// matchesSnapshot reports whether the path ends at the snapshot's validator set. That set must have
// signed the snapshot's block and, unless the block changed it, must equal the set in the
// snapshot's state.
func (r *Road) matchesSnapshot(h *ledgerv1.Header, b *ledgerv1.CertifiedBlock, state ledger.State) bool {
	if r.stale() || r.Version() != h.ValidatorsVersion || r.checkCertified(h, b) != nil {
		return false
	}
	stored := state.Validators()
	return stored.GetVersion() != r.Version() || proto.Equal(stored, r.client.Validators)
}

// storePath writes the validator set changes that lead to a snapshot. Only a snapshot of the
// trusted block may be installed without them. The stored changes then have a gap, which Changes
// reports as ErrPruned.
func (c *Chain) storePath(path *Road, h *ledgerv1.Header, b *ledgerv1.CertifiedBlock, state ledger.State) error {
	if len(path.changes) == 0 {
		path = c.Road()
	}
	if !path.matchesSnapshot(h, b, state) {
		if c.cfg.Trusted.Height != h.Height {
			return fmt.Errorf("%w: the validator set in the snapshot at height %d differs from the one that signed it", ErrRefused, h.Height)
		}
		c.cfg.Log.Warn("validator set changes before the snapshot are unknown", "height", h.Height)
		return nil
	}
	all := slices.Clone(path.changes)
	last, changed, err := validatorChangeOf(path.client.Validators, view{state: state, block: b})
	if err != nil {
		return err
	}
	if changed {
		all = append(all, last)
	}
	if err := c.changes.append(all); err != nil {
		c.failed = fmt.Errorf("%w: %w", ErrFailed, err)
		return c.failed
	}
	return nil
}
