package ledger

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func switchTo(r Rules, signers ...int) *ledgerv1.Action {
	body := encode(&ledgerv1.RulesChangeBody{Version: uint32(r)})
	return &ledgerv1.Action{Kind: &ledgerv1.Action_RulesChange{RulesChange: &ledgerv1.RulesChange{
		Body: body, Approvals: approve(seal.RulesText(chain, body), signers...),
	}}}
}

// newLatestWorld returns a chain that starts with the latest rules.
func newLatestWorld(t failer, p *ledgerv1.Params) *world {
	t.Helper()
	g := genesisOf(p)
	SetRules(g, LatestRules)
	s, _, err := Genesis(encode(g))
	if err != nil {
		t.Fatalf("genesis: %v", err)
	}
	return &world{t: t, State: s}
}

// imported returns the state that a node gets from a snapshot of the next block.
func (w *world) imported() State {
	w.t.Helper()
	next, err := w.State.Propose(0, pub(val0), nil)
	if err != nil {
		w.t.Fatalf("propose: %v", err)
	}
	i, err := NewImport(chain, next.Header)
	if err != nil {
		w.t.Fatalf("import: %v", err)
	}
	for chunk := range next.State.Chunks() {
		if err := i.Add(chunk); err != nil {
			w.t.Fatalf("import: %v", err)
		}
	}
	s, err := i.Finish()
	if err != nil {
		w.t.Fatalf("import: %v", err)
	}
	return s
}

func TestQuorumSwitchesRules(t *testing.T) {
	w := newWorld(t, shortParams())
	expect(t, "the first version", uint64(w.State.Rules()), uint64(RulesPerJob))
	w.must(client, switchTo(RulesPerWorker, val0, val1, val2))
	expect(t, "the version", uint64(w.State.Rules()), uint64(RulesPerWorker))
	expect(t, "the version in a snapshot", uint64(w.imported().Rules()), uint64(RulesPerWorker))
	if code := w.do(client, switchTo(RulesPerWorker, val0, val1, val2)); code != ledgerv1.ReceiptCode_RECEIPT_CODE_WRONG_VERSION {
		t.Errorf("a second switch: %v", code)
	}
}

// An earlier release rejects a block with a switch in it, even with one that fails.
func TestNoBlockContainsUnapprovedSwitch(t *testing.T) {
	w := newWorld(t, shortParams())
	for name, tx := range map[string]Checked{
		"two approvals":      w.tx(client, switchTo(RulesPerWorker, val0, val1)),
		"repeated approvals": w.tx(client, switchTo(RulesPerWorker, val0, val1, val1)),
		"other keys":         w.tx(client, switchTo(RulesPerWorker, val0, worker0, worker1)),
		"with other actions": w.tx(client, switchTo(RulesPerWorker, val0, val1, val2), transfer(worker0, 1)),
	} {
		if code := w.State.Screen(tx); code != forbidden {
			t.Errorf("%s: Screen returned %v", name, code)
		}
		if _, err := w.State.Propose(0, pub(val0), []Checked{tx}); !errors.Is(err, ErrBlock) || !errors.Is(err, ErrRules) {
			t.Errorf("%s: Propose returned %v", name, err)
		}
	}
	if _, err := Check(chain, w.signed(client, 5, switchTo(LatestRules+1, val0, val1, val2))); !errors.Is(err, ErrMalformed) {
		t.Errorf("a switch to unknown rules: %v", err)
	}
}

func TestGenesisChoosesRules(t *testing.T) {
	mark := &ledgerv1.Action{Kind: &ledgerv1.Action_Transfer{Transfer: &ledgerv1.Transfer{To: rulesMark[:], Amount: 1}}}
	old, latest := newWorld(t, shortParams()), newLatestWorld(t, shortParams())
	expect(t, "the number of accounts", latest.State.CountAccounts(), old.State.CountAccounts())
	expect(t, "the number of accounts in a snapshot", latest.imported().CountAccounts(), old.State.CountAccounts())

	// A transfer can neither forge the mark nor erase it.
	old.must(client, mark)
	expect(t, "the version without the mark", uint64(old.imported().Rules()), uint64(RulesPerJob))
	latest.must(client, mark)
	expect(t, "the version with the mark", uint64(latest.imported().Rules()), uint64(LatestRules))
}

// An earlier release rejects a field that it does not know, whatever its value.
func TestExplicitZeroNeedsTheSwitch(t *testing.T) {
	w := newWorld(t, shortParams())
	a := escrow("j", 5)
	m := a.GetJobEscrow().ProtoReflect()
	tag := protowire.AppendTag(nil, m.Descriptor().Fields().ByName("listed").Number(), protowire.VarintType)
	m.SetUnknown(protowire.AppendVarint(tag, 0))
	if err := w.State.Admits(w.tx(client, a)); !errors.Is(err, ErrRules) {
		t.Errorf("got %v, want ErrRules", err)
	}
}

// TestLaterFieldsAreListed fails if a transaction gains a field, so that it is added to laterFields.
func TestLaterFieldsAreListed(t *testing.T) {
	earlier, later := map[protoreflect.FullName]bool{}, 0
	var walk func(protoreflect.MessageDescriptor)
	walk = func(m protoreflect.MessageDescriptor) {
		for i := range m.Fields().Len() {
			switch f := m.Fields().Get(i); {
			case laterFields[f.FullName()]:
				later++
			case !earlier[f.FullName()]:
				earlier[f.FullName()] = true
				if f.Message() != nil {
					walk(f.Message())
				}
			}
		}
	}
	walk(new(ledgerv1.Transaction).ProtoReflect().Descriptor())
	expect(t, "the fields of version 1", uint64(len(earlier)), 73)
	expect(t, "the later fields", uint64(later), uint64(len(laterFields)))
}
