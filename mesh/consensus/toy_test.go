package consensus

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const toyChain = "toy"

// A toy transaction has one of three forms: "t" followed by any bytes; "s" followed by a key, a
// signature and the signed body; or "v" followed by an encoded validator set, which replaces the
// current one. The state is a hash of all executed transactions.

func toyTx(i int) []byte { return fmt.Appendf(nil, "t%08d-of-the-toy-ledger", i) }

func signedTx(i int, key ed25519.PrivateKey) []byte {
	body := fmt.Appendf(nil, "%08d", i)
	b := append([]byte("s"), key.Public().(ed25519.PublicKey)...)
	return append(append(b, ed25519.Sign(key, body)...), body...)
}

func validatorsTx(set *ledgerv1.ValidatorSet) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(set)
	if err != nil {
		panic(err)
	}
	return append([]byte("v"), b...)
}

// toy is a minimal Application that stores its blocks in a file.
type toy struct {
	self Key

	mu      sync.Mutex
	file    *os.File
	blocks  []*ledgerv1.CertifiedBlock // blocks[0] has height 1
	headers []*ledgerv1.Header
	states  []toyState        // state after block i; states[0] is genesis
	count   map[string]int    // times each transaction was committed
	checked map[txID]struct{} // signed transactions that passed Check
	changed chan struct{}     // closed and replaced at each commit

	corruptHeader func(h *ledgerv1.Header) // if set, modifies proposed headers
	commitErr     error                    // if set, returned by Commit
}

type toyState struct {
	root [32]byte
	set  *ledgerv1.ValidatorSet
}

func openToy(dir string, self Key, genesis *ledgerv1.ValidatorSet) (*toy, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, "blocks"), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	t := &toy{
		self: self, file: f, count: map[string]int{}, checked: map[txID]struct{}{}, changed: make(chan struct{}),
		states: []toyState{{sha256.Sum256([]byte("genesis")), genesis}},
	}
	all, err := io.ReadAll(f)
	if err != nil {
		return nil, err
	}
	for len(all) >= 4 && uint32(len(all)-4) >= binary.BigEndian.Uint32(all) {
		n := binary.BigEndian.Uint32(all)
		b := new(ledgerv1.CertifiedBlock)
		if err := proto.Unmarshal(all[4:4+n], b); err != nil {
			return nil, err
		}
		if err := t.apply(b); err != nil {
			return nil, err
		}
		all = all[4+n:]
	}
	return t, nil
}

func (t *toy) Check(tx []byte) error {
	switch {
	case len(tx) > 1 && tx[0] == 't', len(tx) > 1 && tx[0] == 'v':
		return nil
	case len(tx) > 97 && tx[0] == 's':
		id := sha256.Sum256(tx)
		t.mu.Lock()
		_, ok := t.checked[id]
		t.mu.Unlock()
		if ok {
			return nil
		}
		if !ed25519.Verify(tx[1:33], tx[97:], tx[33:97]) {
			return errors.New("toy: bad signature")
		}
		t.mu.Lock()
		t.checked[id] = struct{}{}
		t.mu.Unlock()
		return nil
	}
	return errors.New("toy: invalid transaction")
}

func (s toyState) execute(txs [][]byte) toyState {
	h := sha256.New()
	h.Write(s.root[:])
	for _, tx := range txs {
		h.Write(tx)
		if tx[0] != 'v' {
			continue
		}
		set := new(ledgerv1.ValidatorSet)
		if proto.Unmarshal(tx[1:], set) == nil && set.Version == s.set.Version+1 {
			s.set = set
		}
	}
	h.Sum(s.root[:0])
	return s
}

func (t *toy) tipHash() []byte {
	if len(t.blocks) == 0 {
		h := sha256.Sum256([]byte("genesis"))
		return h[:]
	}
	h := seal.HeaderHash(t.blocks[len(t.blocks)-1].Block.Header)
	return h[:]
}

func (t *toy) header(at Place, txs [][]byte, us int64) *ledgerv1.Header {
	s := t.states[len(t.states)-1]
	root, results, state := seal.Root(txs), sha256.Sum256(nil), s.execute(txs).root
	return &ledgerv1.Header{
		ChainId: toyChain, Height: at.Height, Parent: t.tipHash(), Transactions: root[:], Results: results[:], State: state[:],
		TimeUs: us, Proposer: at.Proposer[:], ValidatorsVersion: at.ValidatorsVersion,
	}
}

func encodeHeader(h *ledgerv1.Header) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(h)
	if err != nil {
		panic(err)
	}
	return b
}

func (t *toy) Propose(at Place, txs [][]byte, now time.Time) ([]byte, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at.Height != uint64(len(t.blocks))+1 {
		return nil, fmt.Errorf("toy: propose %d after %d", at.Height, len(t.blocks))
	}
	h := t.header(at, txs, now.UnixMicro())
	if t.corruptHeader != nil {
		t.corruptHeader(h)
	}
	return encodeHeader(h), nil
}

func (t *toy) Verify(at Place, b *ledgerv1.Block) error {
	for _, tx := range b.Transactions {
		if err := t.Check(tx); err != nil {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	h := new(ledgerv1.Header)
	if err := proto.Unmarshal(b.Header, h); err != nil {
		return err
	}
	if at.Height != uint64(len(t.blocks))+1 || !bytes.Equal(encodeHeader(t.header(at, b.Transactions, h.TimeUs)), b.Header) {
		return fmt.Errorf("toy: header at height %d does not match the executed block", at.Height)
	}
	return nil
}

func (t *toy) apply(b *ledgerv1.CertifiedBlock) error {
	h := new(ledgerv1.Header)
	if err := proto.Unmarshal(b.Block.Header, h); err != nil {
		return err
	}
	s := t.states[len(t.states)-1].execute(b.Block.Transactions)
	if h.Height != uint64(len(t.blocks))+1 || !bytes.Equal(h.Parent, t.tipHash()) || !bytes.Equal(h.State, s.root[:]) {
		return fmt.Errorf("toy: block %d does not follow block %d", h.Height, len(t.blocks))
	}
	t.blocks, t.headers, t.states = append(t.blocks, b), append(t.headers, h), append(t.states, s)
	for _, tx := range b.Block.Transactions {
		t.count[string(tx)]++
	}
	return nil
}

func (t *toy) Commit(block *ledgerv1.Block, c *ledgerv1.Certificate) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.commitErr != nil {
		return t.commitErr
	}
	if c.Height <= uint64(len(t.blocks)) {
		return nil
	}
	b := &ledgerv1.CertifiedBlock{Block: block, Certificate: c}
	if err := t.apply(b); err != nil {
		return err
	}
	raw, err := proto.Marshal(b)
	if err != nil {
		return err
	}
	if _, err := t.file.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(raw))), raw...)); err != nil {
		return err
	}
	close(t.changed)
	t.changed = make(chan struct{})
	return nil
}

func (t *toy) Height() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return uint64(len(t.blocks))
}

func (t *toy) Block(h uint64) (*ledgerv1.CertifiedBlock, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h == 0 || h > uint64(len(t.blocks)) {
		return nil, fmt.Errorf("toy: no block %d", h)
	}
	return t.blocks[h-1], nil
}

func (t *toy) Validators() (*ledgerv1.ValidatorSet, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.states[len(t.states)-1].set, nil
}

func (t *toy) setBefore(h uint64) *ledgerv1.ValidatorSet {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.states[h-1].set
}

func (t *toy) has(tx []byte) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count[string(tx)] > 0
}

// await waits until ok returns true. It calls ok with mu held, initially and after every commit.
func (t *toy) await(ctx context.Context, ok func() bool) error {
	for {
		t.mu.Lock()
		done, changed := ok(), t.changed
		t.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("height %d: %w", t.Height(), ctx.Err())
		}
	}
}

// toyPuller reads blocks directly from the ledgers of the other nodes.
type toyPuller struct {
	net  *testNet
	self Key
}

func (p *toyPuller) Target(context.Context) (uint64, error) {
	var heights []uint64
	for _, n := range p.net.reachable(p.self) {
		heights = append(heights, n.ledger.Height())
	}
	return nthHighest(heights, p.net.faults()), nil
}

func (p *toyPuller) Pull(ctx context.Context, from, to uint64, accept func(*ledgerv1.CertifiedBlock) error) error {
	for _, n := range p.net.reachable(p.self) {
		for ; from <= to && ctx.Err() == nil; from++ {
			b, err := n.ledger.Block(from)
			if err != nil {
				break
			}
			if lie := n.corruptBlock.Load(); lie != nil {
				b = (*lie)(b)
			}
			if err := accept(b); err != nil {
				break
			}
		}
	}
	if from <= to {
		return fmt.Errorf("toy: pulled to %d of %d", from-1, to)
	}
	return nil
}
