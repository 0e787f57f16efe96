package offer

import (
	"bytes"
	"crypto/ed25519"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/ledger/trie"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

var start = time.Unix(1e9, 0)

// The validator of version n has key n.
const operatorKey = 100

func keyOf(n byte) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{n}, 32)) }

func public(n byte) []byte { return keyOf(n).Public().(ed25519.PublicKey) }

func encode(m proto.Message) []byte {
	b, _ := proto.Marshal(m)
	return b
}

func newDirectory(t *testing.T) *Directory {
	g := &ledgerv1.Genesis{ChainId: "c", Params: &ledgerv1.Params{}, Validators: []*ledgerv1.Validator{{Key: public(1)}}}
	d, err := NewDirectory(encode(g))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func prove(version byte, height uint64, key trie.Hash, value proto.Message) *ledgerv1.ValidatorsProof {
	state := trie.Trie{}.Update([]trie.Change{{Key: key, Value: encode(value)}})
	root := state.Root()
	header := encode(&ledgerv1.Header{
		ChainId: "c", Height: height, ValidatorsVersion: uint64(version),
		State: root[:], Parent: root[:], Transactions: root[:], Results: root[:],
	})
	hash := seal.HeaderHash(header)
	c := &ledgerv1.Certificate{Height: height, Block: hash[:]}
	signature := seal.SignVote("c", seal.VoteOf(c, uint64(version)), keyOf(version))
	c.Signatures = []*ledgerv1.ValidatorSignature{{Validator: public(version), Signature: signature}}
	return &ledgerv1.ValidatorsProof{Header: header, Certificate: encode(c), Proof: state.Prove(key)}
}

func answer(version byte, height, balance uint64) *ledgerv1.OperatorDirectory {
	return answerWith(version, height, &ledgerv1.Account{Balance: balance})
}

func answerWith(version byte, height uint64, state *ledgerv1.Account) *ledgerv1.OperatorDirectory {
	o := &ledgerv1.WorkOffer{AtUs: start.UnixMicro(), Endpoint: "https://a.example", PriceLeast: 10}
	Sign("c", o, keyOf(operatorKey))
	p := prove(version, height, seal.AccountKey(o.Key), state)
	account := &ledgerv1.AccountProof{Header: p.Header, Certificate: p.Certificate, Account: o.Key, Proof: p.Proof}
	return &ledgerv1.OperatorDirectory{Operators: []*ledgerv1.ListedOperator{{Offer: o, Account: account}}}
}

// funded merges an answer, and returns the funded operators whether or not it was valid.
func funded(d *Directory, a *ledgerv1.OperatorDirectory, after time.Duration) []*ledgerv1.WorkOffer {
	_ = d.Merge(a, start.Add(after))
	return d.Funded(start.Add(after), func([]byte) bool { return false })
}

func TestForgedEntriesAreNotBelieved(t *testing.T) {
	for name, forge := range map[string]func(*ledgerv1.ListedOperator){
		"endpoint":       func(l *ledgerv1.ListedOperator) { l.Offer.Endpoint = "https://b.example" },
		"price":          func(l *ledgerv1.ListedOperator) { l.Offer.PricePerMegafuel++ },
		"chain":          func(l *ledgerv1.ListedOperator) { Sign("d", l.Offer, keyOf(operatorKey)) },
		"borrowed funds": func(l *ledgerv1.ListedOperator) { Sign("c", l.Offer, keyOf(7)) },
		"no certificate": func(l *ledgerv1.ListedOperator) { l.Account.Certificate = nil },
		"no account":     func(l *ledgerv1.ListedOperator) { l.Account = nil },
		"no offer":       func(l *ledgerv1.ListedOperator) { l.Offer = nil },
	} {
		a := answer(1, 5, 10)
		forge(a.Operators[0])
		if got := funded(newDirectory(t), a, 0); len(got) > 0 {
			t.Errorf("%s: believed %v", name, got)
		}
	}
}

func TestDirectoryFollowsTheLedger(t *testing.T) {
	changed := answer(2, 8, 10)
	next := &ledgerv1.ValidatorSet{Version: 2, Validators: []*ledgerv1.Validator{{Key: public(2)}}}
	changed.Changes = append(changed.Changes, prove(1, 7, seal.ValidatorsKey(), next))
	d := newDirectory(t)
	for _, step := range []struct {
		name   string
		answer *ledgerv1.OperatorDirectory
		after  time.Duration
		want   int
	}{
		{name: "an offer from the future", answer: answer(1, 5, 10), after: -time.Hour},
		{name: "a funded operator", answer: answer(1, 5, 10), want: 1},
		{name: "funds below the price", answer: answer(1, 6, 9)},
		{name: "a replayed balance", answer: answer(1, 5, 10)},
		{name: "unknown validators", answer: answer(2, 8, 10)},
		{name: "a proven change of validators", answer: changed, want: 1},
		{name: "a replayed offer", answer: changed, after: Expiry + time.Second},
	} {
		if got := funded(d, step.answer, step.after); len(got) != step.want {
			t.Fatalf("after %s: %d operators, want %d", step.name, len(got), step.want)
		}
	}
}

func FuzzMerge(f *testing.F) {
	f.Add(encode(answer(1, 5, 10)))
	f.Fuzz(func(t *testing.T, data []byte) {
		a := new(ledgerv1.OperatorDirectory)
		if proto.Unmarshal(data, a) != nil {
			return
		}
		for _, o := range funded(newDirectory(t), a, 0) {
			if o.Endpoint != "https://a.example" || !bytes.Equal(o.Key, public(operatorKey)) {
				t.Fatalf("believed %v", o)
			}
		}
	})
}

func TestJailedOperatorIsFundedUnlessTombstoned(t *testing.T) {
	for _, tombstoned := range []bool{false, true} {
		a := answerWith(1, 5, &ledgerv1.Account{Balance: 10, JailedUntil: 100, Tombstoned: tombstoned})
		if got := funded(newDirectory(t), a, 0); (len(got) == 0) != tombstoned {
			t.Errorf("tombstoned %t: got %v", tombstoned, got)
		}
	}
}

func TestContinuedGenesisKeepsItsRulesAndFunds(t *testing.T) {
	with := func(trieKey seal.Hash, value proto.Message) *ledgerv1.Genesis {
		entry := &ledgerv1.StateEntry{Key: trieKey[:], Value: encode(value)}
		return &ledgerv1.Genesis{Predecessor: &ledgerv1.Predecessor{Entries: []*ledgerv1.StateEntry{entry}}}
	}
	if !NewClient(with(seal.RulesKey(), &ledgerv1.RulesChangeBody{Version: 2})).Bound {
		t.Error("under version 2 of the rules, the client accepts headers that name no genesis")
	}
	g := with(seal.AccountKey(public(operatorKey)), &ledgerv1.Account{Balance: 7})
	if NewClient(g).Bound {
		t.Error("under version 1 of the rules, the client wants headers to name the genesis")
	}
	if got := Funds(Endowed(g, public(operatorKey))); got != 7 {
		t.Errorf("the operator has %d micro-units, want 7", got)
	}
}
