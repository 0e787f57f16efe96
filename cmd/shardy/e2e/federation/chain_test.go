package federation

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ledgerStatus returns the operator's ledger status, or nil if the request fails or times out.
func (o *operator) ledgerStatus() *operatorv1.GetLedgerResponse {
	ctx, cancel := context.WithTimeout(o.Context(), site.Scale(2*time.Second))
	defer cancel()
	res, err := o.ledger.GetLedger(ctx, &operatorv1.GetLedgerRequest{})
	if err != nil {
		return nil
	}
	return res
}

func (o *operator) height() uint64 { return o.ledgerStatus().GetHeight() }

// awaitHeight waits until the operator's chain has reached height.
func (o *operator) awaitHeight(height uint64) {
	o.Helper()
	o.Poll(fmt.Sprintf("%s has block %d", o.name, height), func() bool { return o.height() >= height })
}

// leader waits until one of sources reports a leader and returns that leader.
func (f *federation) leader(sources ...*operator) *operator {
	f.Helper()
	var found *operator
	sources[0].Poll("there is a leader", func() bool {
		for _, o := range sources {
			leader := o.ledgerStatus().GetConsensus().GetLeader()
			for _, l := range f.operators {
				if bytes.Equal(l.public(), leader) {
					found = l
					return true
				}
			}
		}
		return false
	})
	return found
}

// headers returns the operator's block summaries by height, from its oldest retained block up to
// top. It checks that each block links to its parent.
func (o *operator) headers(top uint64) map[uint64]*operatorv1.BlockSummary {
	o.Helper()
	all := map[uint64]*operatorv1.BlockSummary{}
	for before := top + 1; before > 0; {
		res, err := o.ledger.ListBlocks(o.Context(), &operatorv1.ListBlocksRequest{Before: before, PageSize: 128})
		o.Must(err)
		for _, b := range res.Blocks {
			h := b.Header
			if above := all[h.Height+1]; above != nil && !bytes.Equal(above.Header.Parent, b.Hash) {
				o.Fatalf("%s: block %d does not follow block %d", o.name, h.Height+1, h.Height)
			}
			all[h.Height] = b
		}
		before = res.NextBefore
	}
	if len(all) == 0 {
		o.Fatalf("%s lists no blocks up to %d", o.name, top)
	}
	return all
}

// checkAgreement waits until all the given operators have reached the greatest height among them,
// and returns that height. It checks that their chains do not fork at any height, and calls
// checkProofs for each operator.
func (f *federation) checkAgreement(all ...*operator) uint64 {
	f.Helper()
	var top uint64
	for _, o := range all {
		o.Poll(o.name+" answers", func() bool { return o.ledgerStatus() != nil })
		top = max(top, o.height())
	}
	known := map[uint64][]byte{}
	compared := 0
	for _, o := range all {
		o.awaitHeight(top)
		for h, b := range o.headers(top) {
			if known[h] == nil {
				known[h] = b.Hash
				continue
			}
			compared++
			if !bytes.Equal(known[h], b.Hash) {
				f.Fatalf("fork at height %d: %s has block %x, another operator has %x", h, o.name, b.Hash, known[h])
			}
		}
	}
	for _, o := range all {
		o.checkProofs()
	}
	f.Logf("all %d agree on %d blocks (%d comparisons)", len(all), top, compared)
	return top
}

// lightClient returns a light client that starts from the genesis and has followed the validator
// changes using the operator's proofs.
func (o *operator) lightClient() *light.Client {
	o.Helper()
	begin, header, err := ledger.Genesis(o.fed.genesis)
	o.Must(err)
	c := &light.Client{Chain: o.fed.chain, Validators: begin.Validators(), Genesis: seal.HeaderHash(header)}
	for more := true; more; {
		res, err := o.ledger.ListValidatorChanges(o.Context(), &operatorv1.ListValidatorChangesRequest{AfterVersion: c.Validators.Version})
		o.Must(err)
		for _, p := range res.Changes {
			o.Must(c.Follow(p))
		}
		more = res.More
	}
	return c
}

// checkProofs uses a light client to verify the operator's proofs of the money supply, which must
// equal the genesis total, and of the first client's account.
func (o *operator) checkProofs() {
	o.Helper()
	s := new(ledgerv1.Supply)
	o.Must(proto.Unmarshal(o.provenValue(&operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Supply{Supply: true}}, seal.SupplyKey()), s))
	var total uint64
	g, err := ledger.ParseGenesis(o.fed.genesis)
	o.Must(err)
	for _, e := range g.Endowments {
		total += e.Balance + e.Stake
	}
	if sum := s.Balances + s.Stakes + s.Escrows + s.Penalties + s.Treasury + s.Burned; sum != total || s.Total != total {
		o.Errorf("%s: the parts of the supply sum to %d of %d: %v", o.name, sum, total, s)
	}
	if len(o.fed.clients) > 0 {
		key := public(o.fed.clients[0])
		a := new(ledgerv1.Account)
		o.Must(proto.Unmarshal(o.provenValue(accountProofRequest(key), seal.AccountKey(key)), a))
		if !bytes.Equal(a.Key, key) || a.Balance == 0 {
			o.Errorf("%s proves an unexpected client account: %v", o.name, a)
		}
	}
}

func accountProofRequest(key []byte) *operatorv1.GetProofRequest {
	return &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Account{Account: key}}
}

// provenValue requests a proof from the operator, verifies it, and returns the value stored under
// key in the latest state.
func (o *operator) provenValue(req *operatorv1.GetProofRequest, key ledger.Hash) []byte {
	o.Helper()
	p, err := o.ledger.GetProof(o.Context(), req)
	o.Must(err)
	value, _, err := o.lightClient().Held(p.Header, p.Certificate, p.Proof, key)
	o.Must(err)
	return value
}

// chainSummary summarises the transactions of a chain.
type chainSummary struct {
	included      map[ledger.Hash]int // number of times each transaction appears in a block
	executed      map[ledger.Hash]int // number of times each transaction was executed successfully
	height        map[ledger.Hash]uint64
	paid          map[string]int          // number of payments for each job, by jobKey
	ranges        []*ledgerv1.Transaction // the transactions that begin a range
	slashed       map[string]int
	equivocations int // number of accepted proofs of equivocation
	refused       map[ledgerv1.ReceiptCode]int
	empty         int // number of blocks without transactions
}

func jobKey(orchestrator []byte, job string) string { return fmt.Sprintf("%x/%s", orchestrator, job) }

// summarizeChain reads blocks 1 to top from the operator, which must have retained all of them.
func (o *operator) summarizeChain(top uint64) *chainSummary {
	o.Helper()
	r := &chainSummary{
		included: map[ledger.Hash]int{}, executed: map[ledger.Hash]int{}, height: map[ledger.Hash]uint64{},
		paid: map[string]int{}, slashed: map[string]int{}, refused: map[ledgerv1.ReceiptCode]int{},
	}
	for h := uint64(1); h <= top; h++ {
		res, err := o.ledger.GetBlock(o.Context(), &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: h}})
		o.Must(err)
		txs := res.GetBlock().GetBlock().GetTransactions()
		if len(txs) != len(res.Receipts) {
			o.Fatalf("%s: block %d has %d transactions and %d receipts", o.name, h, len(txs), len(res.Receipts))
		}
		if len(txs) == 0 {
			r.empty++
		}
		for i, tx := range txs {
			o.Must(r.add(h, tx, res.Receipts[i]))
		}
	}
	for _, t := range r.ranges {
		payer := o.fed.operators[slices.IndexFunc(o.fed.operators, func(p *operator) bool { return bytes.Equal(p.public(), t.Sender) })]
		at := slices.IndexFunc(t.Actions, func(a *ledgerv1.Action) bool { return a.GetRangeSettlement() != nil })
		for _, job := range payer.jobsOf(t.Actions[at].GetRangeSettlement()) {
			r.paid[jobKey(t.Sender, job)]++
		}
	}
	return r
}

func (r *chainSummary) add(height uint64, encoded []byte, receipt *ledgerv1.Receipt) error {
	signed, body := new(ledgerv1.SignedTransaction), new(ledgerv1.Transaction)
	if err := proto.Unmarshal(encoded, signed); err != nil {
		return err
	}
	if err := proto.Unmarshal(signed.Body, body); err != nil {
		return err
	}
	id := seal.TransactionID(signed.Body)
	if !bytes.Equal(id[:], receipt.Transaction) {
		return fmt.Errorf("block %d: a receipt does not match its transaction", height)
	}
	r.included[id]++
	if receipt.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
		r.refused[receipt.Code]++
		return nil
	}
	r.executed[id]++
	r.height[id] = height
	for _, a := range body.Actions {
		if s := a.GetTaskVerified(); s != nil {
			r.paid[jobKey(body.Sender, s.Decision.Job)]++
		}
		if a.GetRangeSettlement().GetLast() {
			r.ranges = append(r.ranges, body)
		}
		if a.GetEquivocation() != nil {
			r.equivocations++
		}
		if s := a.GetConsensusMismatch(); s != nil {
			r.slashed[jobKey(body.Sender, s.Decision.Job)]++
		}
	}
	return nil
}
