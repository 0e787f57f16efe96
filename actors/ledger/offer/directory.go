package offer

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	// Expiry is how long an operator counts as present after its latest offer has first arrived.
	Expiry = 2 * time.Minute
	// maxSkew is the largest difference between the time of an offer and the worker's clock.
	maxSkew = 15 * time.Minute
	// maxLag is the number of blocks by which a proof of funds may be older than the latest known block.
	maxLag = 1000
	// maxKnown limits the operators that a Directory remembers.
	maxKnown = 256
)

// A Directory is a worker's view of a ledger's operators. It trusts only the genesis. A source can withhold operators
// and recent blocks, so a worker should merge the answers of several. A Directory is not safe for concurrent use.
type Directory struct {
	genesis *ledgerv1.Genesis
	client  light.Client
	known   []*entry // richest first
}

type entry struct {
	offer   *ledgerv1.WorkOffer
	renewed time.Time // when offer first arrived
	balance uint64    // see Funds
	height  uint64    // the block that proves balance
}

// NewDirectory returns an empty directory for the ledger with the given encoded genesis.
func NewDirectory(genesis []byte) (*Directory, error) {
	g, err := ParseGenesis(genesis)
	if err != nil {
		return nil, err
	}
	client := NewClient(g)
	client.GenesisFile = sha256.Sum256(genesis)
	return &Directory{genesis: g, client: client}, nil
}

// ValidatorsVersion returns the version after which a source should list the changes of the validators.
func (d *Directory) ValidatorsVersion() uint64 { return d.client.Validators.Version }

// Merge adds the operators of a source's answer that it can verify, and returns the first error.
func (d *Directory) Merge(answer *ledgerv1.OperatorDirectory, now time.Time) (first error) {
	if max(len(answer.Changes), len(answer.Operators)) > MaxListed {
		return fmt.Errorf("the directory has more than %d entries", MaxListed)
	}
	if err := d.follow(answer.Changes); err != nil {
		return fmt.Errorf("a change of the validators: %w", err)
	}
	for _, listed := range answer.Operators {
		first = cmp.Or(first, d.add(listed, now))
	}
	// An expired entry stays for as long as a replay of its offer would be accepted.
	d.known = slices.DeleteFunc(d.known, func(e *entry) bool { return now.Sub(e.renewed) > 2*maxSkew })
	slices.SortStableFunc(d.known, func(a, b *entry) int { return cmp.Compare(d.funds(b, now), d.funds(a, now)) })
	d.known = d.known[:min(len(d.known), maxKnown)]
	return first
}

func (d *Directory) follow(changes []*ledgerv1.ValidatorsProof) error {
	for _, change := range changes {
		header, err := light.ParseHeader(d.client.Chain, change.GetHeader())
		if err != nil {
			return err
		}
		if header.ValidatorsVersion < d.ValidatorsVersion() { // Another source has answered first.
			continue
		}
		if err := d.client.Follow(change); err != nil {
			return err
		}
	}
	return nil
}

func (d *Directory) add(listed *ledgerv1.ListedOperator, now time.Time) error {
	o := listed.GetOffer()
	if err := Verify(d.client.Chain, o); err != nil {
		return err
	}
	if age := now.Sub(time.UnixMicro(o.AtUs)); age.Abs() > maxSkew {
		return fmt.Errorf("an offer is %s old; check this machine's clock", age.Round(time.Second))
	}
	balance, height, err := d.provenBalance(o.Key, listed.Account)
	if err != nil {
		return fmt.Errorf("the account of %x: %w", o.Key, err)
	}
	i := slices.IndexFunc(d.known, func(e *entry) bool { return bytes.Equal(e.offer.Key, o.Key) })
	if i < 0 {
		d.known = append(d.known, &entry{offer: o, renewed: now, balance: balance, height: height})
		return nil
	}
	e := d.known[i]
	if o.AtUs > e.offer.AtUs {
		e.offer = o
		e.renewed = now
	}
	if height > e.height {
		e.balance = balance
		e.height = height
	}
	return nil
}

func (d *Directory) provenBalance(key []byte, proof *ledgerv1.AccountProof) (balance, height uint64, err error) {
	if !bytes.Equal(proof.GetAccount(), key) {
		return 0, 0, fmt.Errorf("%w: it is for another account", light.ErrProof)
	}
	if len(proof.Certificate) == 0 { // Nobody signs block 0, whose balances are in the genesis.
		return Funds(Endowed(d.genesis, key)), 0, nil
	}
	account, header, err := d.client.Account(proof)
	if err != nil {
		return 0, 0, err
	}
	return Funds(account), header.Height, nil
}

// funds returns the balance of an operator that is present and can pay for a result, and otherwise 0.
func (d *Directory) funds(e *entry, now time.Time) uint64 {
	if now.Sub(e.renewed) > Expiry || d.client.Height-e.height > maxLag || e.balance < e.offer.PriceLeast {
		return 0
	}
	return e.balance
}

// Funded returns the offers of the operators that are present and can pay, richest first, because keys cost nothing.
// The funds of an operator that the worker serves count twice, so that two with similar funds do not keep replacing
// each other.
func (d *Directory) Funded(now time.Time, serves func(key []byte) bool) (offers []*ledgerv1.WorkOffer) {
	rank := func(e *entry) uint64 {
		if serves(e.offer.Key) {
			return e.balance
		}
		return e.balance / 2
	}
	ranked := slices.Clone(d.known)
	slices.SortStableFunc(ranked, func(a, b *entry) int { return cmp.Compare(rank(b), rank(a)) })
	for _, e := range ranked {
		if d.funds(e, now) > 0 {
			offers = append(offers, e.offer)
		}
	}
	return offers
}
