package pay

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/ledger/trie"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Proofs proves a Ledger. The fields hold encoded messages of shardy.ledger.v1.
type Proofs struct {
	Changes     [][]byte `json:"changes"`           // a ValidatorsProof for each change that the caller lacks
	Genesis     []byte   `json:"genesis,omitempty"` // the SHA-256 of the operator's genesis file; not an encoded message
	Header      []byte   `json:"header"`
	Certificate []byte   `json:"certificate"`
	Entries     [][]byte `json:"entries"` // a TrieProof for each of Query.Keys
	// Earnings is a TrieProof for Query.EarningsKey. An operator that knows no ranges omits it.
	Earnings []byte `json:"earnings,omitempty"`
}

// Query names the entries of the ledger that concern a worker.
type Query struct {
	Operator, Worker []byte
	Jobs             []string
}

// Keys returns the trie keys of the operator's account, the worker's account and the jobs' settlements.
func (q Query) Keys() []trie.Hash {
	keys := []trie.Hash{seal.AccountKey(q.Operator), seal.AccountKey(q.Worker)}
	for _, job := range q.Jobs {
		keys = append(keys, seal.SettledKey(q.Operator, job))
	}
	return keys
}

// EarningsKey returns the trie key of the operator's range settlements for the worker.
func (q Query) EarningsKey() trie.Hash { return seal.EarningsKey(q.Operator, q.Worker) }

// NewLedger summarises two accounts at a height. It leaves JobSettled and FromOperator to the caller.
func NewLedger(chain string, height uint64, params *ledgerv1.Params, operator, worker *ledgerv1.Account) Ledger {
	l := Ledger{
		Chain:       chain,
		Height:      height,
		Fee:         params.GetFee(),
		Window:      params.GetWindowBlocks(),
		TreasuryPPM: params.GetTreasuryPpm(),
		Funds:       offer.Funds(operator),
		Balance:     worker.GetBalance(),
		Stake:       worker.GetStake(),
		Earned:      worker.GetEarned(),
		Results:     worker.GetSettled(),
	}
	for _, part := range worker.GetUnbonding() {
		l.Stake += part.GetAmount()
	}
	return l
}

// verifier checks proofs against a genesis. It is not safe for concurrent use.
type verifier struct {
	genesis *ledgerv1.Genesis
	client  light.Client
}

func newVerifier(g *ledgerv1.Genesis) *verifier {
	return &verifier{genesis: g, client: offer.NewClient(g)}
}

// verify returns the values that p proves.
func (v *verifier) verify(q Query, p *Proofs) (Ledger, error) {
	keys := q.Keys()
	if p == nil || len(p.Entries) != len(keys) {
		return Ledger{}, errors.New("proofs are missing")
	}
	header, err := light.ParseHeader(v.client.Chain, p.Header)
	if err != nil {
		return Ledger{}, err
	}
	// Headers under version 1 of the rules name no genesis, but an honest operator's word reveals a mistake.
	if own := v.client.GenesisFile; len(p.Genesis) > 0 && own != (seal.Hash{}) && !bytes.Equal(p.Genesis, own[:]) {
		return Ledger{}, fmt.Errorf("%w: the operator's ledger has the name %q, but another genesis", light.ErrChain, header.ChainId)
	}
	if header.Height == 0 && v.genesis.Predecessor != nil {
		return Ledger{}, errors.New("the ledger has made no block since it was continued")
	}
	if header.Height == 0 { // The first block has no certificate, but the genesis itself states its accounts.
		g := v.genesis
		return NewLedger(header.ChainId, 0, g.Params, offer.Endowed(g, q.Operator), offer.Endowed(g, q.Worker)), nil
	}
	if err := v.follow(header.ValidatorsVersion, p.Changes); err != nil {
		return Ledger{}, err
	}
	values := make([][]byte, len(keys))
	for i, key := range keys {
		values[i], err = v.value(p, p.Entries[i], key)
		if err != nil {
			return Ledger{}, fmt.Errorf("proof %d: %w", i, err)
		}
	}
	var inRanges []byte
	if p.Earnings != nil {
		inRanges, err = v.value(p, p.Earnings, q.EarningsKey())
		if err != nil {
			return Ledger{}, fmt.Errorf("proof of the earnings: %w", err)
		}
	}
	var operator, worker ledgerv1.Account
	var earnings ledgerv1.Earnings
	err = errors.Join(proto.Unmarshal(values[0], &operator), proto.Unmarshal(values[1], &worker), proto.Unmarshal(inRanges, &earnings))
	if err != nil {
		return Ledger{}, err
	}
	l := NewLedger(header.ChainId, header.Height, v.genesis.Params, &operator, &worker)
	l.JobSettled = slices.ContainsFunc(values[2:], func(value []byte) bool { return value != nil })
	l.FromOperator = earnings.Earned
	return l, nil
}

// value returns the value at key that an encoded TrieProof proves for the block of p.
func (v *verifier) value(p *Proofs, encoded []byte, key trie.Hash) ([]byte, error) {
	entry := new(ledgerv1.TrieProof)
	if err := proto.Unmarshal(encoded, entry); err != nil {
		return nil, err
	}
	value, _, err := v.client.Held(p.Header, p.Certificate, entry, key)
	return value, err
}

func (v *verifier) follow(version uint64, encoded [][]byte) error {
	changes := make([]*ledgerv1.ValidatorsProof, len(encoded))
	for i := range changes {
		changes[i] = new(ledgerv1.ValidatorsProof)
		if err := proto.Unmarshal(encoded[i], changes[i]); err != nil {
			return fmt.Errorf("change of the validators: %w", err)
		}
	}
	return v.client.FollowTo(version, changes)
}
