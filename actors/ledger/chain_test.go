package ledger

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"math/big"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/ledger/trie"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// executeEveryKind executes successful actions of most kinds, followed by one failing transaction.
func executeEveryKind(w *world) {
	w.must(val0, escrow("j", 10_000), escrow("k", 10_000), settle(100, decision("j", trio)), slashFor(decision("j", trio, worker2)), refund("k"))
	w.must(val0, anchorOf(head(val0, "log", 5, 1)))
	w.must(client, stakeSet(1_000_000), unstake(1), transfer(unfunded, 5_000), stakeSet(1_000_000))
	w.must(client, change(&ledgerv1.ValidatorChangeBody{Version: 2, Add: []*ledgerv1.Validator{{Key: pub(client), Name: "c"}}}, val0, val1, val2))
	w.must(client, votes(val3, vote(val3, 1, 1, "a"), vote(val3, 1, 1, "b")))
	w.do(unfunded, transfer(client, 1<<60))
}

// TestGolden pins the hashes of a fixed history. A change to the encoding or to the result of
// execution would fork existing chains.
func TestGolden(t *testing.T) {
	w := newWorld(t, shortParams())
	genesis := w.State.Head()
	executeEveryKind(w)
	root := w.State.Root()
	head := w.State.Head()
	for _, g := range []struct{ what, got, want string }{
		{"header of genesis", hex.EncodeToString(genesis[:8]), "ea6bd06e5502fd45"},
		{"state", hex.EncodeToString(root[:8]), "d7e56dc96b179dbd"},
		{"last header", hex.EncodeToString(head[:8]), "abb466b58a455b9b"},
	} {
		if g.got != g.want {
			t.Errorf("%s is %s, want %s", g.what, g.got, g.want)
		}
	}
}

// TestReplay checks that the same blocks produce the same state, even if the state is restored from
// a snapshot along the way.
func TestReplay(t *testing.T) {
	w := newWorld(t, shortParams())
	executeEveryKind(w)
	w.skip(8)
	for cut := range len(w.all) {
		s := newWorld(t, shortParams()).State
		var header []byte
		for i, txs := range w.all {
			if i == cut && header != nil {
				s = snapshotRoundTrip(t, header, s)
			}
			next, err := s.Propose(int64(i), s.Validators().Validators[0].Key, txs)
			if err != nil {
				t.Fatal(err)
			}
			s, header = next.State, next.Header
		}
		if s.Root() != w.State.Root() || s.Head() != w.State.Head() || s.Height() != w.State.Height() || s.TimeUs() != w.State.TimeUs() {
			t.Fatalf("the final state differs when restored from a snapshot after %d blocks", cut)
		}
	}
}

// snapshotRoundTrip exports s as encoded snapshot chunks and returns the state imported from them.
func snapshotRoundTrip(t failer, header []byte, s State) State {
	t.Helper()
	i, err := NewImport(chain, header)
	if err != nil {
		t.Fatalf("%v", err)
	}
	for c := range s.Chunks() {
		b := encode(c)
		if len(b) > MaxChunkBytes {
			t.Fatalf("chunk of %d bytes", len(b))
		}
		got := new(ledgerv1.SnapshotChunk)
		if err := proto.Unmarshal(b, got); err != nil {
			t.Fatalf("%v", err)
		}
		if err := i.Add(got); err != nil {
			t.Fatalf("%v", err)
		}
	}
	out, err := i.Finish()
	if err != nil {
		t.Fatalf("%v", err)
	}
	if out.CountAccounts() != s.CountAccounts() {
		t.Fatalf("imported %d accounts, want %d", out.CountAccounts(), s.CountAccounts())
	}
	return out
}

func TestCorruptSnapshotsAreRejected(t *testing.T) {
	w := newWorld(t, shortParams())
	executeEveryKind(w)
	next, err := w.State.Propose(9, pub(val0), nil)
	if err != nil {
		t.Fatal(err)
	}
	whole := slices.Collect(next.State.Chunks())[0]
	for name, corrupt := range map[string]func(*ledgerv1.SnapshotChunk){
		"nothing missing": func(*ledgerv1.SnapshotChunk) {},
		"entry missing":   func(c *ledgerv1.SnapshotChunk) { c.Entries = c.Entries[1:] },
		"entry changed":   func(c *ledgerv1.SnapshotChunk) { c.Entries[3].Value[0] ^= 1 },
		"entry empty":     func(c *ledgerv1.SnapshotChunk) { c.Entries[3].Value = nil },
		"entry too large": func(c *ledgerv1.SnapshotChunk) { c.Entries[3].Value = make([]byte, MaxEntryBytes+1) },
		"key too short":   func(c *ledgerv1.SnapshotChunk) { c.Entries[3].Key = c.Entries[3].Key[1:] },
		"entry twice":     func(c *ledgerv1.SnapshotChunk) { c.Entries[3] = c.Entries[2] },
		"not in order":    func(c *ledgerv1.SnapshotChunk) { c.Entries[3], c.Entries[2] = c.Entries[2], c.Entries[3] },
		"another chunk":   func(c *ledgerv1.SnapshotChunk) { c.Chunk = 1 },
		"no entries":      func(c *ledgerv1.SnapshotChunk) { c.Entries = nil },
	} {
		i, err := NewImport(chain, next.Header)
		if err != nil {
			t.Fatal(err)
		}
		c := proto.CloneOf(whole)
		corrupt(c)
		err = i.Add(c)
		if err == nil {
			_, err = i.Finish()
		}
		if bad := name != "nothing missing"; bad != errors.Is(err, ErrSnapshot) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := NewImport("test-2", next.Header); !errors.Is(err, ErrSnapshot) {
		t.Errorf("header of another chain: %v", err)
	}
	// These states match the root in the header but are not valid ledger states.
	for name, entries := range map[string][]trie.Change{
		"nothing": nil,
		"no money": {
			{Key: seal.ParamsKey(), Value: encode(shortParams())},
			{Key: seal.ValidatorsKey(), Value: encode(w.State.Validators())},
			{Key: seal.SupplyKey(), Value: encode(&ledgerv1.Supply{Total: 5, Balances: 4})},
		},
		"no validators": {
			{Key: seal.ParamsKey(), Value: encode(shortParams())}, {Key: seal.SupplyKey(), Value: encode(&ledgerv1.Supply{Total: 5, Balances: 5})},
		},
	} {
		h := new(ledgerv1.Header)
		if err := proto.Unmarshal(next.Header, h); err != nil {
			t.Fatal(err)
		}
		forged := State{chain: chain, trie: trie.Trie{}.Update(entries)}
		root := forged.Root()
		h.State = root[:]
		i, err := NewImport(chain, encode(h))
		if err != nil {
			t.Fatal(err)
		}
		for c := range forged.Chunks() {
			if err := i.Add(c); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := i.Finish(); !errors.Is(err, ErrSnapshot) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestCorruptBlocksAreRejected checks that a block is rejected if any header field differs from the
// result of execution.
func TestCorruptBlocksAreRejected(t *testing.T) {
	w := newWorld(t, shortParams())
	w.block()
	txs := []Checked{w.tx(client, transfer(unfunded, 5)), w.tx(client, transfer(unfunded, 1<<60))}
	next, err := w.State.Propose(77, pub(val2), txs)
	if err != nil {
		t.Fatal(err)
	}
	flip := func(b []byte) { b[5] ^= 1 }
	for name, corrupt := range map[string]func(*ledgerv1.Header){
		"chain":        func(h *ledgerv1.Header) { h.ChainId = "test-2" },
		"height":       func(h *ledgerv1.Header) { h.Height++ },
		"parent":       func(h *ledgerv1.Header) { flip(h.Parent) },
		"transactions": func(h *ledgerv1.Header) { flip(h.Transactions) },
		"results":      func(h *ledgerv1.Header) { flip(h.Results) },
		"state":        func(h *ledgerv1.Header) { flip(h.State) },
		"time":         func(h *ledgerv1.Header) { h.TimeUs = w.State.TimeUs() - 1 },
		"proposer":     func(h *ledgerv1.Header) { h.Proposer = pub(client) },
		"version":      func(h *ledgerv1.Header) { h.ValidatorsVersion++ },
		"more":         func(h *ledgerv1.Header) { h.ProtoReflect().SetUnknown(unknownField()) },
	} {
		h := new(ledgerv1.Header)
		if err := proto.Unmarshal(next.Header, h); err != nil {
			t.Fatal(err)
		}
		corrupt(h)
		if _, err := w.State.Verify(encode(h), txs); !errors.Is(err, ErrBlock) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := w.State.Verify(next.Header, txs[:1]); !errors.Is(err, ErrBlock) {
		t.Errorf("a transaction is missing: %v", err)
	}
	if _, err := w.State.Verify([]byte("header"), txs); !errors.Is(err, ErrBlock) {
		t.Errorf("no header: %v", err)
	}
	if _, err := w.State.Propose(1, pub(client), nil); !errors.Is(err, ErrBlock) {
		t.Errorf("proposed by a client: %v", err)
	}
	for name, txs := range map[string][]Checked{
		"unchecked": {{}}, "too many": make([]Checked, MaxBlockTransactions+1),
		"too large": slices.Repeat([]Checked{{encoded: make([]byte, MaxBlockBytes/2+1), body: txs[0].body}}, 2),
	} {
		if _, _, err := w.State.Execute(w.State.Height()+1, txs); !errors.Is(err, ErrBlock) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, _, err := w.State.Execute(w.State.Height()+2, nil); !errors.Is(err, ErrBlock) {
		t.Errorf("skipped height: %v", err)
	}
	if late, err := w.State.Propose(-5, pub(val0), nil); err != nil || late.State.TimeUs() != w.State.TimeUs() {
		t.Errorf("time runs backwards: %d, %v", late.State.TimeUs(), err)
	}
}

// TestLightClient checks that a light client that knows only the genesis validators accepts the
// ledger's proofs.
func TestLightClient(t *testing.T) {
	w := newWorld(t, shortParams())
	c := light.Client{Chain: chain, Validators: w.State.Validators()}
	next, err := w.State.Propose(5, pub(val1), []Checked{w.tx(client, transfer(unfunded, 500))})
	if err != nil {
		t.Fatal(err)
	}
	hash := seal.HeaderHash(next.Header)
	cert := &ledgerv1.Certificate{Height: 1, Block: hash[:]}
	for n := val0; n <= val2; n++ {
		cert.Signatures = append(cert.Signatures, &ledgerv1.ValidatorSignature{
			Validator: pub(n), Signature: seal.SignVote(chain, seal.VoteOf(cert, 1), keyOf(n)),
		})
	}
	for n, want := range map[int]uint64{client: 5_000_000 - 510, unfunded: 500, 31: 0} {
		a, _, err := c.Account(&ledgerv1.AccountProof{
			Header: next.Header, Certificate: encode(cert), Account: pub(n), Proof: next.State.Prove(seal.AccountKey(pub(n))),
		})
		if err != nil || a.GetBalance() != want {
			t.Errorf("account %d: %v, %v", n, a, err)
		}
	}
	for name, trieKey := range map[string]Hash{"supply": seal.SupplyKey(), "params": seal.ParamsKey(), "validators": seal.ValidatorsKey()} {
		if v, err := trie.Verify(next.State.Root(), next.State.Prove(trieKey)); err != nil || v == nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestFailureChangesNothing checks that a failed transaction leaves only its fee and its replay
// marker.
func TestFailureChangesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t, shortParams())
		w.must(val0, escrow("j", 10_000), settle(1, decision("j", trio)), escrow("k", 500))
		sender := rapid.SampledFrom([]int{val0, val1, client}).Draw(t, "sender")
		actions := []*ledgerv1.Action{
			transfer(worker0, 5), stakeSet(2_500_000), unstake(1), escrow("l", 50), refund("k"), slashFor(decision("j", trio, worker2)),
			votes(worker1, vote(worker1, 9, 1, "a"), vote(worker1, 9, 1, "b")), anchorOf(head(sender, "log", 1, 1)),
		}
		drawn := rapid.SliceOfN(rapid.SampledFrom(actions), 0, 6).Draw(t, "actions")
		with := w.tx(sender, append(drawn, transfer(worker0, 1<<62))...)
		w.salt-- // Reuse the salt and expiry, so that only the actions differ.
		without := w.tx(sender, transfer(worker0, 1<<62))
		a, ra, err := w.State.Execute(w.State.Height()+1, []Checked{with})
		if err != nil || ra[0].Code == ok {
			t.Fatalf("%v, %v", ra, err)
		}
		b, _, err := w.State.Execute(w.State.Height()+1, []Checked{without})
		if err != nil {
			t.Fatal(err)
		}
		rename := func(s State, c Checked) trie.Trie { // Remove the entries that contain the transaction ID.
			return s.trie.Update([]trie.Change{{Key: seal.TransactionKey(c.ID())}, {Key: seal.DueKey(c.body.ValidUntil + 1)}})
		}
		if rename(a, with).Root() != rename(b, without).Root() {
			t.Fatal("a failed transaction changed the state")
		}
	})
}

// TestPermutation checks that transactions that touch different accounts commute.
func TestPermutation(t *testing.T) {
	w := newWorld(t, shortParams())
	txs := []Checked{
		w.tx(client, transfer(unfunded, 50)), w.tx(val0, escrow("j", 100)), w.tx(val1, escrow("j", 100)), w.tx(worker0, unstake(5)),
		w.tx(worker1, stakeSet(500_100)), w.tx(val2, anchorOf(head(val2, "log", 5, 1))),
	}
	trieKeys := []Hash{seal.SupplyKey(), seal.EscrowKey(pub(val0), "j"), seal.AnchorKey(pub(val2))}
	for _, n := range allKeys {
		trieKeys = append(trieKeys, seal.AccountKey(pub(n)))
	}
	want, _, err := w.State.Execute(1, txs)
	if err != nil {
		t.Fatal(err)
	}
	rapid.Check(t, func(t *rapid.T) {
		got, _, err := w.State.Execute(1, rapid.Permutation(txs).Draw(t, "order"))
		if err != nil {
			t.Fatal(err)
		}
		for _, trieKey := range trieKeys {
			if !bytes.Equal(got.trie.Get(trieKey), want.trie.Get(trieKey)) {
				t.Fatalf("%x depends on the order", trieKey)
			}
		}
	})
}

// TestDueTasksSpillIntoNextBlock schedules more tasks for one height than a single block runs.
func TestDueTasksSpillIntoNextBlock(t *testing.T) {
	w := newWorld(t, shortParams())
	const many = MaxDuePages*duesPerPage + 1_000
	d := newDraft(w.State, 1)
	for i := range many {
		trieKey := Hash{byte(i), byte(i >> 8), byte(i >> 16), 1}
		d.set(trieKey, marker)
		d.schedule(5, &ledgerv1.Due{Kind: &ledgerv1.Due_Forget{Forget: trieKey[:]}})
		if i%777 == 0 { // Spread the scheduling over several drafts.
			d.commitTx()
			s, err := d.finish()
			if err != nil {
				t.Fatal(err)
			}
			d = newDraft(s, 1)
		}
	}
	d.commitTx()
	s, err := d.finish()
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range s.trie.All(Hash{}) {
		if len(v) > 64<<10 {
			t.Fatalf("an entry of %d bytes", len(v))
		}
	}
	before := newWorld(t, shortParams()).State.Len()
	for range 3 {
		if s, _, err = s.Execute(s.Height()+1, nil); err != nil {
			t.Fatal(err)
		}
	}
	full := s.Len()
	if s, _, err = s.Execute(5, nil); err != nil {
		t.Fatal(err)
	}
	if left := full - s.Len(); left < MaxDuePages*duesPerPage {
		t.Errorf("block 5 removed only %d entries", left)
	}
	if s.Len() == before {
		t.Error("block 5 ran all tasks, want some left for block 6")
	}
	if s, _, err = s.Execute(6, nil); err != nil {
		t.Fatal(err)
	}
	if s.Len() != before {
		t.Errorf("%d entries are left, want %d", s.Len(), before)
	}
}

func TestMoney(t *testing.T) {
	extremes := rapid.OneOf(rapid.Uint64(), rapid.Uint64Range(0, 3), rapid.SampledFrom([]uint64{math.MaxUint64, math.MaxUint64 - 1, MaxSupply, 1 << 63, million}))
	rapid.Check(t, func(t *rapid.T) {
		a, b, c := extremes.Draw(t, "a"), extremes.Draw(t, "b"), extremes.Draw(t, "c")
		got, fits := scale(a, b, c)
		if c > 0 {
			if want := ratio(a, b, c); fits != want.IsUint64() || fits && got != want.Uint64() {
				t.Fatalf("%d*%d/%d is %d, %t", a, b, c, got, fits)
			}
		} else if fits {
			t.Fatal("scale accepted a zero divisor")
		}
		from, to := a, b
		if move(&from, &to, c) {
			if from != a-c || to < b || to-b != c {
				t.Fatal("move produced wrong amounts")
			}
		} else if from != a || to != b {
			t.Fatal("move failed but changed the amounts")
		}
		stake, half := min(b, MaxSupply), min(c, MaxSupply)
		if r, fits := reward(a, stake, maxBonus, max(half, 1)); fits && (r < a || new(big.Int).SetUint64(r).Cmp(ratio(a, million+maxBonus, million)) > 0) {
			t.Fatalf("reward %d for price %d", r, a)
		}
		if cost := penalty(stake, million/100, maxFactor, b, c); cost > stake || cost < applyPPM(stake, million/100) {
			t.Fatalf("penalty %d of a stake of %d", cost, stake)
		}
		if rep := min(a, million); nextReputation(rep, true) > million || nextReputation(rep, true) < rep || nextReputation(rep, false) > rep {
			t.Fatal("reputation out of range")
		}
	})
}

// TestClone checks that cloneAccount copies every field.
func TestClone(t *testing.T) {
	a := new(ledgerv1.Account)
	fields := a.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch f.Kind() {
		case protoreflect.Uint64Kind:
			a.ProtoReflect().Set(f, protoreflect.ValueOfUint64(uint64(i)+1))
		case protoreflect.BoolKind:
			a.ProtoReflect().Set(f, protoreflect.ValueOfBool(true))
		case protoreflect.BytesKind:
			a.ProtoReflect().Set(f, protoreflect.ValueOfBytes([]byte{1}))
		}
	}
	a.Unbonding = []*ledgerv1.Unbonding{{Amount: 1, Release: 2}}
	if c := cloneAccount(a); !proto.Equal(a, c) {
		t.Errorf("%v became %v", a, c)
	}
}

func TestAccounts(t *testing.T) {
	w := newWorld(t, shortParams())
	executeEveryKind(w)
	n := 0
	for a := range w.State.Accounts() {
		if got, known := w.State.Account(a.Key); !known || !proto.Equal(got, a) {
			t.Errorf("%v is not the account of its key", a)
		}
		n++
	}
	if n != len(allKeys) || w.State.CountAccounts() != uint64(n) {
		t.Errorf("%d accounts, counted %d, want %d", n, w.State.CountAccounts(), len(allKeys))
	}
	for range w.State.Accounts() {
		break
	}
}
