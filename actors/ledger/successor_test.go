package ledger

import (
	"errors"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const nextChain = "test-2"

// busyWorld returns a chain with something of every kind in progress, and the genesis of its successor.
func busyWorld(t failer) (*world, *ledgerv1.Genesis) {
	p := shortParams()
	p.ReputationJailPpm = 999_999
	p.SlashOnQuorum = true
	p.JailBlocks = 8
	p.AppealBlocks = 7
	p.ClaimBlocks = 6
	w := newWorld(t, p)
	w.skip(40)
	wrong := decision("wrong", []int{worker0, worker1, worker2}, worker3)
	w.must(val0, escrow("wrong", 1_000), settle(100, wrong), slashFor(wrong))
	w.must(val0, escrow("open", 1_000), escrow("refunded", 1_000), refund("refunded"), anchorOf(head(val0, "log", 5, 1)))
	w.must(worker0, unstake(1_000))
	w.must(client, checkpoints(val3, head(val3, "log", 5, 1), head(val3, "log", 5, 2)))
	last, err := w.State.Propose(0, pub(val0), nil)
	if err != nil {
		t.Fatalf("propose: %v", err)
	}
	w.State = last.State
	g, err := w.State.Successor(last.Header)
	if err != nil {
		t.Fatalf("successor: %v", err)
	}
	g.ChainId = nextChain
	g.Validators = []*ledgerv1.Validator{{Key: pub(val0)}}
	return w, g
}

func successorWorld(t failer, g *ledgerv1.Genesis) *world {
	s, _, err := Genesis(encode(g))
	if err != nil {
		t.Fatalf("genesis: %v", err)
	}
	return &world{t: t, State: s}
}

// doNext is like do on the successor.
func (w *world) doNext(sender int, actions ...*ledgerv1.Action) ledgerv1.ReceiptCode {
	c, err := Check(nextChain, Sign(&ledgerv1.Transaction{
		ChainId: nextChain, Sender: pub(sender), Salt: make([]byte, saltBytes), ValidUntil: w.State.Height() + 1, Actions: actions,
	}, keyOf(sender)))
	if err != nil {
		w.t.Fatalf("check: %v", err)
	}
	return w.block(c)[0].Code
}

// The successor must move all money in the same blocks as the old chain would have.
func TestSuccessorContinuesEveryPeriod(t *testing.T) {
	old, g := busyWorld(t)
	next := successorWorld(t, g)
	base := old.State.Height()
	if s := next.State.Supply(); s.Penalties == 0 || s.Escrows != 2_000 || next.account(worker3).JailedUntil == 0 {
		t.Fatalf("the successor starts with the supply %v and the account %v", s, next.account(worker3))
	}
	expect(t, "accounts", next.State.CountAccounts(), old.State.CountAccounts())
	for range 25 {
		for want := range old.State.Accounts() {
			for _, u := range want.Unbonding {
				u.Release -= base
			}
			if want.JailedUntil > 0 {
				want.JailedUntil -= base
			}
			if got, _ := next.State.Account(want.Key); !proto.Equal(got, want) {
				t.Fatalf("after %d blocks, got the account %v, want %v", next.State.Height(), got, want)
			}
		}
		if !proto.Equal(next.State.Supply(), old.State.Supply()) {
			t.Fatalf("after %d blocks, got the supply %v, want %v", next.State.Height(), next.State.Supply(), old.State.Supply())
		}
		old.block()
		next.block()
	}
	if s := next.State.Supply(); s.Penalties != 0 || s.Escrows != 1_000 || next.State.Len() != old.State.Len() {
		t.Errorf("at the end, the supply is %v, and the state has %d entries instead of %d", s, next.State.Len(), old.State.Len())
	}
}

func TestSuccessorRemembersPaymentsAndOffences(t *testing.T) {
	old, g := busyWorld(t)
	w := successorWorld(t, g)
	wrong := decision("wrong", []int{worker0, worker1, worker2}, worker3)
	for _, c := range []struct {
		sender int
		action *ledgerv1.Action
		want   ledgerv1.ReceiptCode
	}{
		{val0, escrow("wrong", 1_000), ledgerv1.ReceiptCode_RECEIPT_CODE_ALREADY_SETTLED},
		{val0, slashFor(wrong), ledgerv1.ReceiptCode_RECEIPT_CODE_EVIDENCE_SEEN},
		{val0, settle(100, decision("open", []int{worker0, worker1})), ok},
		{val0, anchorOf(head(val0, "log", 5, 2)), contradicts},
		{val3, stakeSet(3_000_000), forbidden},
	} {
		if got := w.doNext(c.sender, c.action); got != c.want {
			t.Errorf("%v: got %v, want %v", c.action, got, c.want)
		}
	}
	if _, err := Check(w.State.Chain(), old.signed(client, 10, transfer(val0, 1))); !errors.Is(err, ErrChain) {
		t.Errorf("an old transaction: got %v, want ErrChain", err)
	}
}

func TestSuccessorRebasesListedEscrows(t *testing.T) {
	w := newLatestWorld(t, shortParams())
	listed := escrow("listed", 1_000)
	listed.GetJobEscrow().Listed = true
	w.must(val0, listed)
	last, err := w.State.Propose(0, pub(val0), nil)
	if err != nil {
		t.Fatal(err)
	}
	g, err := last.State.Successor(last.Header)
	if err != nil {
		t.Fatal(err)
	}
	g.ChainId = nextChain
	g.Validators = []*ledgerv1.Validator{{Key: pub(val0)}}
	if e := successorWorld(t, g).State.Escrow(pub(val0), "listed"); e.GetAmount() != 1_000 || e.GetOpened() != 0 {
		t.Errorf("the successor has the escrow %v", e)
	}
}

func TestInvalidSuccessorsAreRefused(t *testing.T) {
	_, valid := busyWorld(t)
	for name, edit := range map[string]func(*ledgerv1.Genesis){
		"the old name":           func(g *ledgerv1.Genesis) { g.ChainId = chain },
		"a tombstoned validator": func(g *ledgerv1.Genesis) { g.Validators[0].Key = pub(val3) },
		"a validator's stake":    func(g *ledgerv1.Genesis) { g.Validators[0].Key = pub(client) },
		"an endowment":           func(g *ledgerv1.Genesis) { g.Endowments = []*ledgerv1.Endowment{{Key: pub(client), Balance: 1}} },
		"unordered entries":      func(g *ledgerv1.Genesis) { slices.Reverse(g.Predecessor.Entries) },
		"a missing account": func(g *ledgerv1.Genesis) {
			g.Predecessor.Entries = slices.DeleteFunc(g.Predecessor.Entries, func(e *ledgerv1.StateEntry) bool {
				return Hash(e.Key) == seal.AccountKey(pub(client))
			})
		},
	} {
		g := proto.CloneOf(valid)
		edit(g)
		if _, _, err := Genesis(encode(g)); !errors.Is(err, ErrGenesis) {
			t.Errorf("%s: got %v, want ErrGenesis", name, err)
		}
	}
}

func FuzzSuccessor(f *testing.F) {
	_, g := busyWorld(f)
	f.Add(encode(g))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		hasPredecessor(encoded)
		if s, _, err := Genesis(encoded); err == nil {
			_, _, _ = s.Execute(1, nil) // It must not panic.
		}
	})
}

func TestRestoredLogReplacesItsPredecessor(t *testing.T) {
	after := func(predecessor, origin string, size int64) *ledgerv1.Action {
		a := anchorOf(head(val0, origin, size, 1))
		a.GetLogAnchor().Predecessor = predecessor
		return a
	}
	w := newWorld(t, shortParams())
	w.must(val0, after("", "log", 50))
	if err := w.State.Admits(w.tx(val0, after("log", "restored", 20))); !errors.Is(err, ErrRules) {
		t.Errorf("before the switch: got %v, want ErrRules", err)
	}
	w.must(client, switchTo(RulesPerWorker, val0, val1, val2))
	expectCode(t, w, forbidden, val0, after("", "restored", 20))
	expectCode(t, w, forbidden, val0, after("other", "restored", 20))
	expectCode(t, w, outOfRange, val0, after("log", "log", 20))
	w.must(val0, after("log", "restored", 20))
	w.must(val0, after("log", "restored", 21)) // It was built before the first one was executed.
	expectCode(t, w, forbidden, val0, after("restored", "log", 60))
	if a := w.State.Anchor(pub(val0)); a.Size != 21 || a.Predecessor != "log" || a.PredecessorSize != 50 {
		t.Errorf("anchor %v", a)
	}
}

func TestCertificateIsValidOnlyForItsGenesis(t *testing.T) {
	ours := newLatestWorld(t, shortParams())
	other := shortParams()
	other.Fee++
	for name, c := range map[string]struct {
		w    *world
		want error
	}{
		"the same genesis":                 {ours, nil},
		"another genesis":                  {newLatestWorld(t, other), light.ErrChain},
		"another genesis with older rules": {newWorld(t, other), light.ErrChain},
	} {
		next, err := c.w.State.Propose(0, pub(val0), nil)
		if err != nil {
			t.Fatal(err)
		}
		hash := seal.HeaderHash(next.Header)
		certificate := &ledgerv1.Certificate{Height: 1, Block: hash[:]}
		certificate.Signatures = approve(seal.VoteText(chain, seal.VoteOf(certificate, 1)), val0, val1, val2)
		client := light.Client{Chain: chain, Validators: ours.State.Validators(), GenesisFile: ours.State.Genesis(), Bound: true}
		if _, err := client.Block(next.Header, certificate); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// A node that has started from a snapshot under the first rules must follow the chain through the switch.
func TestImportedStateLearnsItsGenesis(t *testing.T) {
	w := newWorld(t, shortParams())
	genesis := w.State.Genesis()
	var err error
	w.State, err = w.imported().WithGenesis(genesis)
	if err != nil {
		t.Fatal(err)
	}
	w.must(client, switchTo(RulesPerWorker, val0, val1, val2))
	if _, err := w.imported().WithGenesis(Hash{1}); !errors.Is(err, ErrSnapshot) || w.imported().Genesis() != genesis {
		t.Errorf("a snapshot after the switch names the genesis %x, and another one gives %v", w.imported().Genesis(), err)
	}
}
