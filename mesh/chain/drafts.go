package chain

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// drafts caches candidates for the next block that have already been checked and executed.
type drafts struct {
	mu   sync.Mutex
	next map[ledgerHash]draft // keyed by header hash
}

// draft is the result of executing a candidate block, with its checked transactions.
type draft struct {
	ledger.Next
	checked []ledger.Checked
}

// hasTransactions reports whether txs are byte for byte the draft's transactions.
func (d draft) hasTransactions(txs [][]byte) bool {
	return slices.EqualFunc(txs, d.checked, func(tx []byte, c ledger.Checked) bool { return bytes.Equal(tx, c.Encoded()) })
}

const maxDrafts = 8 // the leader proposes one block, and each view change adds another

func (d *drafts) put(n ledger.Next, checked []ledger.Checked) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.next == nil || len(d.next) >= maxDrafts {
		d.next = map[ledgerHash]draft{}
	}
	d.next[seal.HeaderHash(n.Header)] = draft{n, checked}
}

func (d *drafts) get(header []byte) (draft, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, ok := d.next[seal.HeaderHash(header)]
	return n, ok
}

func (d *drafts) clear() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next = nil
}

// Place is the position of a proposed block in the chain: its height, its proposer and its
// validator set. The proposer and the verifiers know these values independently of the block's
// bytes.
type Place struct {
	Height            uint64
	Proposer          []byte // public key of the leader
	ValidatorsVersion uint64
}

// Check is ledger.Check for this chain, with a cache. Its result depends only on the bytes.
func (c *Chain) Check(encoded []byte) (ledger.Checked, error) { return c.verified.check(c.id, encoded) }

// Propose executes txs on the current state and returns the header of the resulting block.
func (c *Chain) Propose(at Place, txs [][]byte, now time.Time) ([]byte, error) {
	v := c.view.Load()
	if err := v.checkNext(at); err != nil {
		return nil, err
	}
	checked := make([]ledger.Checked, len(txs))
	n, err := c.firstFailure(len(txs), func(i int) (err error) {
		checked[i], err = c.Check(txs[i])
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%w: transaction %d: %w", ErrRefused, n, err)
	}
	next, err := v.state.Propose(now.UnixMicro(), at.Proposer, checked)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	c.drafts.put(next, checked)
	return next.Header, nil
}

// checkNext returns an error unless at has the height and validator set version of the block after
// v.
func (v *view) checkNext(at Place) error {
	if at.Height != v.state.Height()+1 {
		return fmt.Errorf("%w: height %d after %d", ErrGap, at.Height, v.state.Height())
	}
	if version := v.state.Validators().GetVersion(); at.ValidatorsVersion != version {
		return fmt.Errorf("%w: validator set version is %d, want %d", ErrRefused, at.ValidatorsVersion, version)
	}
	return nil
}

// Verify returns an error unless an honest leader could have proposed b as the next block, with the
// height, proposer and validator set in at. It does not change the chain.
func (c *Chain) Verify(at Place, b *ledgerv1.Block) error {
	v := c.view.Load()
	if err := v.checkNext(at); err != nil {
		return err
	}
	h, err := light.ParseHeader(c.id, b.GetHeader())
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if !bytes.Equal(h.Proposer, at.Proposer) || h.Height != at.Height || h.ValidatorsVersion != at.ValidatorsVersion {
		return fmt.Errorf("%w: the header's height %d, proposer %x or validator set version %d is not the expected one", ErrRefused, h.Height, h.Proposer, h.ValidatorsVersion)
	}
	if again, err := deterministic.Marshal(h); err != nil || !bytes.Equal(again, b.Header) {
		return fmt.Errorf("%w: the header is not canonically encoded", ErrRefused)
	}
	if latest := c.cfg.Now().Add(c.cfg.ClockAhead).UnixMicro(); h.TimeUs > max(latest, v.state.TimeUs()) {
		return fmt.Errorf("%w: its timestamp is %s ahead of the local clock", ErrRefused, time.Duration(h.TimeUs-c.cfg.Now().UnixMicro())*time.Microsecond)
	}
	if d, ok := c.drafts.get(b.Header); ok && d.hasTransactions(b.Transactions) {
		return nil
	}
	checked, err := c.checkAll([]*ledgerv1.CertifiedBlock{{Block: b}})
	if err != nil {
		return err
	}
	next, err := v.state.Verify(b.Header, checked[0])
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	c.drafts.put(next, checked[0])
	return nil
}

// Commit verifies and appends the next block, which is durable when Commit returns. Committing a
// block again has no effect.
func (c *Chain) Commit(b *ledgerv1.Block, certificate *ledgerv1.Certificate) error {
	c.commit.Lock()
	defer c.commit.Unlock()
	if c.failed != nil {
		return c.failed
	}
	blocks := []*ledgerv1.CertifiedBlock{{Block: b, Certificate: certificate}}
	if done, err := c.skipKnown(blocks); done > 0 || err != nil {
		return err
	}
	_, err := c.accept(blocks)
	return err
}
