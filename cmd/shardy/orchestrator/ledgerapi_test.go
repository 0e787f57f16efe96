package orchestrator

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/mesh/node"
	"github.com/shardy-network/orchestrator/projections/dashboard"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// soloValidator is an API server backed by a node that is the only validator of its chain.
type soloValidator struct {
	op.LedgerServiceClient
	mesh  op.MeshServiceClient
	api   *operator.API
	node  *node.Node
	maker *chaintest.Maker // used for its keys; its state stays at genesis
}

func startSoloValidator(t *testing.T) *soloValidator {
	t.Helper()
	m, dir := chaintest.New(t, 1, 4), t.TempDir()
	n, err := node.Open(t.Context(), node.Config{
		Key: chaintest.Key(0), Genesis: m.Genesis, Dir: dir, FreshLog: true, Meet: time.Millisecond,
		Mesh: mesh.Config{Node: "alone", NoDHT: true}, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	first, err := n.Chain().At(0)
	if err != nil {
		t.Fatal(err)
	}
	l := ledgerAPI{chain: n.Chain(), first: first.Hash, node: n, key: n.Key(), genesis: filepath.Join(dir, "chain", "genesis")}
	w := operatortest.StartWith(t, operator.Config{}, func(d *operator.Deps) { d.Ledger, d.Mesh = l, meshAPI(n.Mesh()) })
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	c := operatortest.Client("")
	return &soloValidator{op.NewLedgerServiceClient(c, w.URL), op.NewMeshServiceClient(c, w.URL), w.API, n, m}
}

// TestLedgerAPIOverRealChain checks that a transaction submitted through the API is ordered by the
// real consensus engine, stored on disk, and provable.
func TestLedgerAPIOverRealChain(t *testing.T) {
	s := startSoloValidator(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	tx := s.maker.Transfer(chaintest.Key(1000), chaintest.Key(2000), 41)
	sent, err := s.SubmitTransaction(ctx, &operatorv1.SubmitTransactionRequest{Transaction: tx, WaitMs: 60_000})
	if err != nil || sent.Receipt.GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
		t.Fatal(sent, err)
	}
	again, err := s.SubmitTransaction(ctx, &operatorv1.SubmitTransactionRequest{Transaction: tx})
	if err != nil || !proto.Equal(sent, again) {
		t.Error("sent twice:", again, err)
	}
	if err := (ledgerAPI{chain: s.node.Chain(), node: s.node}).Submit(ctx, tx); err != nil {
		t.Error("resubmitting a committed transaction:", err)
	}
	genesis, err := s.GetGenesis(ctx, &operatorv1.GetGenesisRequest{})
	if err != nil || !bytes.Equal(genesis.Genesis, s.maker.Genesis) {
		t.Fatal(err)
	}
	client := &light.Client{Chain: chaintest.ChainID, Validators: s.maker.State.Validators()}
	key := chaintest.Public(chaintest.Key(2000))
	proof, err := s.GetProof(ctx, &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Account{Account: key}})
	if err != nil {
		t.Fatal(err)
	}
	value, h, err := client.Held(proof.Header, proof.Certificate, proof.Proof, seal.AccountKey(key))
	a := new(ledgerv1.Account)
	if err != nil || proto.Unmarshal(value, a) != nil || a.Balance != 41 || h.Height < sent.Height {
		t.Fatal(a, h, err)
	}
	now, err := s.GetLedger(ctx, &operatorv1.GetLedgerRequest{})
	if err != nil || now.Consensus.Role != "validator" || !bytes.Equal(now.Consensus.Key, s.node.Key()) || now.Accounts != 10 || now.Height < sent.Height {
		t.Error(now, err)
	}
	zero, err := s.GetBlock(ctx, &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Hash{Hash: now.Genesis}})
	if err != nil || zero.Block.Certificate != nil || seal.HeaderHash(zero.Block.Block.Header) != ledger.Hash(now.Genesis) {
		t.Error("genesis block:", zero, err)
	}
	list, err := s.ListTransactions(ctx, &operatorv1.ListTransactionsRequest{Account: key})
	if err != nil || len(list.Transactions) != 1 || list.Transactions[0].Height != sent.Height || list.NextPageToken != "" {
		t.Error(list, err)
	}
	changes, err := s.ListValidatorChanges(ctx, &operatorv1.ListValidatorChangesRequest{AfterVersion: 1})
	if err != nil || len(changes.Changes) != 0 || changes.More {
		t.Error(changes, err)
	}
	seen, err := s.mesh.GetMesh(ctx, &operatorv1.GetMeshRequest{})
	if err != nil || seen.Node != "alone" || seen.ChainId != chaintest.ChainID || !seen.Validator || seen.Peer != s.node.Mesh().PeerID() {
		t.Error(seen, err)
	}
	if err := s.node.Close(); err != nil {
		t.Fatal(err)
	}
	_, err = s.SubmitTransaction(ctx, &operatorv1.SubmitTransactionRequest{Transaction: s.maker.Transfer(chaintest.Key(1000), chaintest.Key(1), 1), WaitMs: 1})
	if connect.CodeOf(err) != connect.CodeUnavailable {
		t.Error("after the node was closed:", err)
	}
}

// TestDashboardLedger checks that the adapter returns the dashboard's error types and waits for
// blocks.
func TestDashboardLedger(t *testing.T) {
	s := startSoloValidator(t)
	view := dashboardLedger{s.api, s.node.Chain()}
	_, err := view.GetBlock(t.Context(), &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: 1 << 40}})
	if !errors.Is(err, dashboard.ErrNotFound) {
		t.Error(err)
	}
	_, err = view.GetTransaction(t.Context(), &operatorv1.GetTransactionRequest{Id: []byte{1}})
	if r, ok := errors.AsType[*dashboard.Refusal](err); !ok || r.Code != "INVALID" {
		t.Error(err)
	}
	before := view.Height() // the chain may grow at any time
	if res, err := view.GetLedger(t.Context(), &operatorv1.GetLedgerRequest{}); err != nil || res.Height < before || res.Height > view.Height() {
		t.Error(res, err)
	}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := view.Await(cancelled, 0); err != nil {
		t.Error("waiting for an existing block:", err)
	}
	if err := view.Await(cancelled, 1<<40); !errors.Is(err, context.Canceled) {
		t.Error("waiting for a future block:", err)
	}
	if _, err := s.node.Submit(t.Context(), s.maker.Transfer(chaintest.Key(1000), chaintest.Key(2000), 1)); err != nil {
		t.Fatal(err)
	}
	if err := view.Await(t.Context(), 1); err != nil || view.Height() < 1 {
		t.Error(err)
	}
}

// TestLedgerErrorMapping checks that every error of the chain and the node maps to an error of the
// API.
func TestLedgerErrorMapping(t *testing.T) {
	for theirs, ours := range map[error]error{
		chain.ErrNotFound: operator.ErrNotOnLedger, chain.ErrPruned: operator.ErrLedgerPruned, chain.ErrClosed: operator.ErrLedgerDown,
		chain.ErrFailed: operator.ErrLedgerDown, node.ErrClosed: operator.ErrLedgerDown, node.ErrFailed: operator.ErrLedgerDown,
		node.ErrFull: operator.ErrLedgerFull, ledger.ErrEvidence: ledger.ErrEvidence,
	} {
		if err := ledgerAPIError(fmt.Errorf("somewhere: %w", theirs)); !errors.Is(err, ours) || !errors.Is(err, theirs) {
			t.Errorf("%v became %v", theirs, err)
		}
	}
	if ledgerAPIError(nil) != nil {
		t.Error("success became a failure")
	}
	refusing := ledgerAPI{node: failingNode{&node.Refusal{Code: ledgerv1.ReceiptCode_RECEIPT_CODE_EXPIRED, Detail: "late"}}}
	if r, ok := errors.AsType[*operator.LedgerRefusal](refusing.Submit(t.Context(), nil)); !ok || r.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_EXPIRED || r.Detail != "late" {
		t.Error(r)
	}
	failed := ledgerAPI{node: failingNode{errors.New("on fire")}, settled: func() *operatorv1.SettlementStatus { return &operatorv1.SettlementStatus{Paid: 3} }}
	if s := failed.Standing(); s.Consensus.Failure != "on fire" || s.Settlement.Paid != 3 {
		t.Error(s)
	}
}

type failingNode struct{ err error }

func (r failingNode) Submit(context.Context, []byte) (ledger.Hash, error) {
	return ledger.Hash{}, r.err
}

func (r failingNode) Status() node.Status { return node.Status{Failure: r.err} }

// TestGenesisOfAnotherChainIsNotServed checks that Genesis verifies the file against the chain.
func TestGenesisOfAnotherChainIsNotServed(t *testing.T) {
	m, other := chaintest.New(t, 1, 1), chaintest.New(t, 1, 2)
	dir := t.TempDir()
	c, err := chain.Open(chain.Config{Dir: dir, Genesis: m.Genesis})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	file := filepath.Join(t.TempDir(), "genesis")
	l := ledgerAPI{chain: c, genesis: file}
	if _, err := l.Genesis(); err == nil {
		t.Error("Genesis succeeded without a genesis file")
	}
	for _, g := range [][]byte{other.Genesis, m.Genesis} {
		if err := os.WriteFile(file, g, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := l.Genesis(); (err == nil) != bytes.Equal(g, m.Genesis) || err == nil && !bytes.Equal(got, g) {
			t.Error(err)
		}
	}
}

// TestMeshStatusSetsEveryField checks that a fully populated status leaves no field of the response
// empty.
func TestMeshStatusSetsEveryField(t *testing.T) {
	at := time.UnixMicro(1_700_000_000_000_000)
	topic := mesh.TopicStatus{Name: "t", Peers: 1, Counts: mesh.Counts{
		In: 2, Out: 3, Bytes: 4, Duplicates: 5, Rejected: 6, Ignored: 7, Throttled: 8, Overflowed: 9, NotSent: 10,
	}}
	out := meshStatus(mesh.Status{
		Peer: "p", Chain: "c", Node: "n", Version: "v", Since: at, Validator: true, Height: 1, Listen: []string{"l"},
		Peers: []mesh.PeerStatus{{
			Peer: "p", Node: "n", Validator: true, Addresses: []string{"a"}, Direction: "inbound", Since: at, Latency: time.Millisecond,
			Score: -1.5, Height: 2, Agent: "g", Protocols: []string{"x"}, In: 3, Out: 4,
		}},
		Topics: []mesh.TopicStatus{topic}, Bandwidth: mesh.Bandwidth{In: 5, Out: 6}, Orchestrators: 1, Validators: 4, Reached: 3,
		Routes: 7, Book: 8, Refused: 9, Cut: 10, Queued: 11, Reachability: mesh.Unreachable, ReachabilityDetail: "d",
	}, []mesh.Orchestrator{{
		Peer: "q", Key: []byte{1}, Validator: true, Node: "m", Version: "w", Height: 9,
		Capacity: mesh.Capacity{Idle: [3]uint32{1, 2, 3}, FreeCredits: 4}, Seen: at,
	}})
	for _, m := range []proto.Message{out, out.Peers[0], out.Topics[0], out.Orchestrators[0]} {
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			if !m.ProtoReflect().Has(fields.Get(i)) {
				t.Errorf("%s is empty", fields.Get(i).FullName())
			}
		}
	}
	if out.SinceUs != at.UnixMicro() || out.Peers[0].LatencyUs != 1000 || out.ValidatorsReached != 3 || out.Topics[0].NotSent != 10 || out.Orchestrators[0].Idle[2] != 3 {
		t.Error(out)
	}
	if none := meshStatus(mesh.Status{Refused: -1, Routes: -1}, nil); none.SinceUs != 0 || none.Refused != 0 || none.Routes != 0 {
		t.Error(none)
	}
}
