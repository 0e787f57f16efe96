package verify

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"sort"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A Peer is one of the orchestrators in a [Comparison].
type Peer struct {
	Address string
	Source  Source
	Status  *operatorv1.GetLedgerResponse
	Genesis *Genesis
}

// A Comparison reports whether several orchestrators serve the same chain. "shardy ledger verify
// --at --json" prints it.
type Comparison struct {
	ChainID string     `json:"chain_id"`
	Genesis string     `json:"genesis"`
	Trusted bool       `json:"genesis_trusted"`
	Height  uint64     `json:"height"` // the greatest height that all peers have reached
	Agree   bool       `json:"agree"`
	Peers   []PeerView `json:"orchestrators"`
	Fork    *fork      `json:"fork,omitempty"`
}

// A PeerView describes one peer's block at the common height.
type PeerView struct {
	At         string   `json:"at"`
	Last       uint64   `json:"last"` // the peer's own latest height
	Hash       string   `json:"hash"`
	State      string   `json:"state"`
	Signers    []string `json:"signers"` // validators with a valid signature in the certificate
	Validators int      `json:"validators"`
	Problem    string   `json:"problem,omitempty"` // why the block failed verification
}

// A fork is a pair of different blocks at the same height.
type fork struct {
	Height     uint64     `json:"height"` // the first height at which the chains differ
	Sides      []forkSide `json:"sides"`
	SignedBoth []string   `json:"signed_both"` // validators that signed both blocks
	// SameView reports whether both certificates are for the same view. Signing both is then an
	// equivocation, which the ledger punishes.
	SameView bool `json:"same_view"`
}

// forkSide is the evidence for one block of a fork.
type forkSide struct {
	At          string   `json:"at"`
	Hash        string   `json:"hash"`
	Header      string   `json:"header"`      // an encoded shardy.ledger.v1.Header
	Certificate string   `json:"certificate"` // an encoded shardy.ledger.v1.Certificate
	Proposer    string   `json:"proposer"`
	TimeUs      int64    `json:"time_us"`
	Signers     []string `json:"signers"`
	Problem     string   `json:"problem,omitempty"`

	view uint64
}

// Compare fetches each peer's block at c.Height and records it in c.Peers. It clears c.Agree if a
// block is invalid or the blocks differ, and in the latter case locates the fork.
func (c *Comparison) Compare(ctx context.Context, peers []Peer) error {
	other := -1
	for i, p := range peers {
		side, h, err := p.fetchSide(ctx, c.Height)
		if err != nil {
			return fmt.Errorf("%s: %w", p.Address, err)
		}
		c.Peers = append(c.Peers, PeerView{
			At: p.Address, Last: p.Status.Height, Hash: side.Hash, State: hex.EncodeToString(h.State), Signers: side.Signers, Validators: len(p.validators(ctx, h)), Problem: side.Problem,
		})
		if side.Problem != "" {
			c.Agree = false
		}
		if side.Hash != c.Peers[0].Hash && other < 0 {
			other = i
		}
	}
	if other < 0 {
		return nil
	}
	c.Agree = false
	var err error
	c.Fork, err = findFork(ctx, peers[0], peers[other], c.Height)
	return err
}

// validators returns the validator set that must certify the block with header h, or nil if that
// set cannot be verified.
func (p Peer) validators(ctx context.Context, h *ledgerv1.Header) []*ledgerv1.Validator {
	client := p.Genesis.LightClient()
	if _, err := followValidators(ctx, p.Source, client, h.ValidatorsVersion); err != nil {
		return nil
	}
	return client.Validators.GetValidators()
}

// fetchSide fetches and verifies the peer's block at the given height. A failed verification is
// recorded in s.Problem.
func (p Peer) fetchSide(ctx context.Context, height uint64) (s forkSide, h *ledgerv1.Header, err error) {
	res, err := p.Source.GetBlock(ctx, BlockRequest(height))
	if err != nil {
		return s, nil, err
	}
	b := res.GetBlock()
	header := b.GetBlock().GetHeader()
	if h, err = light.ParseHeader(p.Genesis.State.Chain(), header); err != nil {
		return s, nil, ClassifyError(err)
	}
	certificate, err := proto.Marshal(b.GetCertificate())
	if err != nil {
		return s, nil, err
	}
	hash := seal.HeaderHash(header)
	s = forkSide{
		At: p.Address, Hash: hex.EncodeToString(hash[:]), Header: hex.EncodeToString(header), Certificate: hex.EncodeToString(certificate),
		Proposer: hex.EncodeToString(h.Proposer), TimeUs: h.TimeUs, Signers: []string{}, view: b.GetCertificate().GetView(),
	}
	if h.Height != height {
		s.Problem = fmt.Sprintf("its header has height %d", h.Height)
		return s, h, nil
	}
	if height == 0 {
		return s, h, nil // Block 0 is the genesis, which has no certificate and which the caller has already compared.
	}
	client := p.Genesis.LightClient()
	if _, err := followValidators(ctx, p.Source, client, h.ValidatorsVersion); err != nil {
		s.Problem = err.Error()
		return s, h, nil
	}
	if _, err := client.Block(header, b.GetCertificate()); err != nil {
		s.Problem = err.Error()
	}
	for _, key := range validSigners(p.Genesis.State.Chain(), client.Validators, b.GetCertificate()) {
		s.Signers = append(s.Signers, hex.EncodeToString(key))
	}
	return s, h, nil
}

// findFork finds the first height at which the blocks of a and b differ, by binary search. They
// must differ at height.
func findFork(ctx context.Context, a, b Peer, height uint64) (*fork, error) {
	low := max(a.Status.LowHeight, b.Status.LowHeight, 1)
	var failure error
	n := sort.Search(int(height-min(low, height)), func(i int) bool {
		if failure != nil {
			return true
		}
		at := low + uint64(i)
		x, _, err := a.fetchSide(ctx, at)
		y, _, err2 := b.fetchSide(ctx, at)
		if err != nil || err2 != nil {
			failure = cmp.Or(err, err2)
		}
		return x.Hash != y.Hash
	})
	if failure != nil {
		return nil, failure
	}
	f := &fork{Height: min(low, height) + uint64(n), SignedBoth: []string{}}
	for _, p := range []Peer{a, b} {
		s, _, err := p.fetchSide(ctx, f.Height)
		if err != nil {
			return nil, err
		}
		f.Sides = append(f.Sides, s)
	}
	f.SameView = f.Sides[0].view == f.Sides[1].view
	for _, key := range f.Sides[0].Signers {
		for _, other := range f.Sides[1].Signers {
			if key == other {
				f.SignedBoth = append(f.SignedBoth, key)
			}
		}
	}
	return f, nil
}
