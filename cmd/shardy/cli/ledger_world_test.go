package cli

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/mesh/verify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ledgerWorld serves a real in-memory ledger through the real API. Every transaction becomes a
// block that all current validators sign. Tests can make it corrupt its responses.
type ledgerWorld struct {
	url  string
	keys []ed25519.PrivateKey // keys of all current and future validators
	root *verify.Genesis

	mu               sync.Mutex
	m                *chaintest.Maker
	changes          []*ledgerv1.ValidatorsProof
	low              uint64                                       // lowest block that is not pruned
	dropTransactions bool                                         // accept transactions but never include them
	corruptBlock     func(height uint64, b *operator.LedgerBlock) // if set, modifies each block that is served
	corruptProof     func(p *ledgerv1.TrieProof)                  // if set, modifies each proof that is served
}

// serveLedger serves a ledger that starts from genesis. The chain ID must be the one that chaintest
// uses.
func serveLedger(t *testing.T, genesis []byte, keys ...ed25519.PrivateKey) *ledgerWorld {
	t.Helper()
	root, err := verify.ParseGenesis(genesis)
	if err != nil {
		t.Fatal(err)
	}
	w := &ledgerWorld{m: &chaintest.Maker{T: t, Genesis: genesis, State: root.State}, root: root, keys: keys, low: 1}
	w.updateValidators()
	w.url = operatortest.StartWith(t, scriptConfig(), func(d *operator.Deps) { d.Ledger, d.Mesh = w, w.mesh }).URL
	return w
}

// updateValidators selects the keys of the current validators for signing.
func (w *ledgerWorld) updateValidators() {
	w.m.Validators = nil
	for _, k := range w.keys {
		if light.Member(w.m.State.Validators(), core.PublicKey(k)) {
			w.m.Validators = append(w.m.Validators, k)
		}
	}
}

// grow appends a block with the given transactions. The caller must hold w.mu.
func (w *ledgerWorld) grow(txs ...[]byte) {
	before := w.m.State.Validators().Version
	b := w.m.Next(txs...)
	if w.m.State.Validators().Version == before {
		return
	}
	certificate, err := proto.Marshal(b.Certificate)
	if err != nil {
		w.m.T.Error(err)
	}
	w.changes = append(w.changes, &ledgerv1.ValidatorsProof{
		Header: b.Block.Header, Certificate: certificate, Proof: w.m.State.Prove(seal.ValidatorsKey()),
	})
	w.updateValidators()
}

// setCorruptBlock sets w.corruptBlock. Like the other setters it takes the lock, because the
// read-ahead requests of a finished command may still be running.
func (w *ledgerWorld) setCorruptBlock(f func(height uint64, b *operator.LedgerBlock)) {
	w.withLock(func() { w.corruptBlock = f })
}

func (w *ledgerWorld) setCorruptProof(f func(p *ledgerv1.TrieProof)) {
	w.withLock(func() { w.corruptProof = f })
}

func (w *ledgerWorld) withLock(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// State implements operator.Ledger, as do the methods below.
func (w *ledgerWorld) State() ledger.State { w.mu.Lock(); defer w.mu.Unlock(); return w.m.State }

func (w *ledgerWorld) Block(height uint64) (b operator.LedgerBlock, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case height == 0:
		return operator.LedgerBlock{Hash: w.root.Hash, Block: &ledgerv1.CertifiedBlock{Block: &ledgerv1.Block{Header: w.root.Header}}}, nil
	case height > uint64(len(w.m.Blocks)):
		return b, operator.ErrNotOnLedger
	case height < w.low:
		return b, fmt.Errorf("%w: block %d", operator.ErrLedgerPruned, height)
	}
	b.Block = proto.CloneOf(w.m.Blocks[height-1])
	for _, r := range w.m.Receipts[height-1] {
		b.Receipts = append(b.Receipts, proto.CloneOf(r))
	}
	if w.corruptBlock != nil {
		w.corruptBlock(height, &b)
	}
	b.Hash = seal.HeaderHash(b.Block.Block.Header)
	return b, nil
}

func (w *ledgerWorld) Prove(key ledger.Hash) (header, certificate []byte, p *ledgerv1.TrieProof, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	header, p = w.root.Header, w.m.State.Prove(key)
	if n := len(w.m.Blocks); n > 0 {
		header = w.m.Blocks[n-1].Block.Header
		certificate, err = proto.Marshal(w.m.Blocks[n-1].Certificate)
	}
	if w.corruptProof != nil {
		p = proto.CloneOf(p)
		w.corruptProof(p)
	}
	return header, certificate, p, err
}

func (w *ledgerWorld) Changes(after uint64, limit int) ([]*ledgerv1.ValidatorsProof, bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	// Each change in these tests advances the version by exactly one.
	rest := w.changes[min(max(int(after), 1)-1, len(w.changes)):]
	return rest[:min(limit, len(rest))], len(rest) > limit, nil
}

func (w *ledgerWorld) Check(encoded []byte) (ledger.Checked, error) {
	return ledger.Check(w.root.State.Chain(), encoded)
}

func (w *ledgerWorld) Submit(_ context.Context, encoded []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.dropTransactions {
		w.grow(encoded)
	}
	return nil
}

func (w *ledgerWorld) Find(id ledger.Hash) (at operator.LedgerOutcome, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, receipts := range w.m.Receipts {
		for n, r := range receipts {
			if string(r.Transaction) == string(id[:]) {
				return operator.LedgerOutcome{Height: uint64(i) + 1, Index: n, Transaction: w.m.Blocks[i].Block.Transactions[n], Receipt: r}, nil
			}
		}
	}
	return at, operator.ErrNotOnLedger
}

func (w *ledgerWorld) Await(ctx context.Context, id ledger.Hash) (operator.LedgerOutcome, error) {
	at, err := w.Find(id)
	if err != nil {
		<-ctx.Done()
		err = context.Cause(ctx)
	}
	return at, err
}

func (w *ledgerWorld) Genesis() ([]byte, error) { return w.root.Encoded, nil }

func (w *ledgerWorld) Standing() operator.LedgerStatus {
	w.mu.Lock()
	defer w.mu.Unlock()
	return operator.LedgerStatus{
		Genesis: w.root.Hash, Low: w.low, Consensus: &operatorv1.ConsensusStatus{Role: "validator", Key: core.PublicKey(w.keys[0])},
	}
}

func (w *ledgerWorld) mesh(context.Context) (*operatorv1.GetMeshResponse, error) {
	return &operatorv1.GetMeshResponse{
		Peer: "12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp", ChainId: w.root.State.Chain(), Node: "anna", Version: "v1", SinceUs: 1_700_000_000_000_000,
		Validator: true, Height: 7, Listen: []string{"/ip4/127.0.0.1/tcp/7430/p2p/12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp"},
		Peers: []*operatorv1.MeshPeer{{
			Peer: "12D3KooWHHzSeKaY8xuZVzkLbKFfvNgPPeKhFBGrMbNzbm5akpqu", Node: "bert\x1b[2J", Validator: true, Direction: "outbound", LatencyUs: 12_340,
			Score: 1.5, Height: 6, BytesIn: 2048, BytesOut: 1,
		}},
		Topics: []*operatorv1.MeshTopic{{Name: "shardy.presence.v1", Peers: 1, Accepted: 5, Published: 6, Bytes: 700, Throttled: 1, NotSent: 1}},
		Orchestrators: []*operatorv1.MeshOrchestrator{{
			Peer: "12D3KooWHHzSeKaY8xuZVzkLbKFfvNgPPeKhFBGrMbNzbm5akpqu", Key: core.PublicKey(w.keys[0]), Validator: true, Node: "bert", Idle: []uint32{1, 2, 3},
			FreeCredits: 9, SeenUs: 1_700_000_000_000_000,
		}},
		Validators: 4, ValidatorsReached: 1, Routes: 1, Known: 2,
	}, nil
}
