package cli

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/claim"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// newRangesFixture returns a fixture whose ledger has switched to range settlements.
func newRangesFixture(t *testing.T) *receiptsFixture {
	soaktest.SkipShort(t)
	t.Parallel()
	c := newReceiptsFixture(t)
	change := &ledgerv1.RulesChange{Body: c.encode(&ledgerv1.RulesChangeBody{Version: uint32(ledger.RulesPerWorker)})}
	c.ledger.Make(func(m *chaintest.Maker) {
		for _, key := range m.Validators {
			signature := ed25519.Sign(key, seal.RulesText(chaintest.ChainID, change.Body))
			change.Approvals = append(change.Approvals, &ledgerv1.ValidatorSignature{Validator: chaintest.Public(key), Signature: signature})
		}
		m.Next(m.Transaction(chaintest.Key(0), &ledgerv1.Action{Kind: &ledgerv1.Action_RulesChange{RulesChange: change}}))
	})
	return c
}

func (c *receiptsFixture) encode(m proto.Message) []byte {
	b, err := proto.Marshal(m)
	if err != nil {
		c.t.Fatal(err)
	}
	return b
}

func verdictOf(job string, paid ...ed25519.PrivateKey) *ledgerv1.Verdict {
	sum := sumOf(agreed)
	v := &ledgerv1.Verdict{Job: job, Checksum: sum[:], Price: 7}
	for _, key := range paid {
		v.Workers = append(v.Workers, chaintest.Public(key))
	}
	return v
}

// settleRange settles a range with one page for each verdict, which pays amount to the worker. It returns
// the hashes of the pages.
func (c *receiptsFixture) settleRange(amount uint64, verdicts ...*ledgerv1.Verdict) (hashes [][]byte) {
	for _, v := range verdicts {
		page := c.encode(&ledgerv1.VerdictPage{Verdicts: []*ledgerv1.Verdict{v}})
		hash := sha256.Sum256(page)
		c.verdicts.Store(hash, page)
		hashes = append(hashes, hash[:])
	}
	root := seal.Root(hashes)
	c.verdicts.Store(root, bytes.Join(hashes, nil))
	c.ledger.Make(func(m *chaintest.Maker) {
		cursor := m.State.Cursor(chaintest.Public(chaintest.Key(0)))
		part := &ledgerv1.RangeSettlement{
			Sequence: cursor.GetSequence() + 1, PreviousHeight: cursor.GetHeight(), PreviousTimeUs: cursor.GetTimeUs(), TimeUs: c.at,
			Root: root[:], Pages: uint32(len(hashes)), Last: true,
		}
		if amount > 0 {
			part.Payees = []*ledgerv1.Payee{{Worker: chaintest.Public(c.worker), Amount: amount, Results: 1}}
		}
		m.Next(m.Transaction(chaintest.Key(0), &ledgerv1.Action{Kind: &ledgerv1.Action_RangeSettlement{RangeSettlement: part}}))
	})
	return hashes
}

func (c *receiptsFixture) expectVerdicts(exit int, want map[string]string) {
	c.t.Helper()
	got := c.checkReceipts(exit)
	for job, verdict := range want {
		if r := got[job]; r.Verdict != verdict || r.Proven == (verdict == "undisclosed") {
			c.t.Errorf("job %s: %+v, want %s", job, r, verdict)
		}
	}
}

// exportClaim exports the claim for a job, verifies it offline, and returns it with the output.
func (c *receiptsFixture) exportClaim(job string) (*ledgerv1.Claim, string) {
	c.t.Helper()
	file := filepath.Join(c.dir, job+".claim")
	c.shardy(core.ExitOK, "--receipts-dir", c.dir+"/kept", "--genesis", c.genesis, "--job", job, "--export", file)
	encoded, err := os.ReadFile(file)
	if err != nil {
		c.t.Fatal(err)
	}
	decoded, err := claim.Decode(encoded)
	if err != nil {
		c.t.Fatal(err)
	}
	return decoded, c.verifyOffline(core.ExitOK, decoded)
}

func (c *receiptsFixture) verifyOffline(exit int, cl *ledgerv1.Claim) string {
	c.t.Helper()
	file := filepath.Join(c.t.TempDir(), "claim")
	if err := os.WriteFile(file, c.encode(cl), 0o600); err != nil {
		c.t.Fatal(err)
	}
	offline := &receiptsFixture{t: c.t, dir: c.dir}
	return offline.shardy(exit, "--verify", file, "--genesis", c.genesis)
}

func TestOmissionFromRangeIsProven(t *testing.T) {
	c := newRangesFixture(t)
	a := chaintest.Key(1003)
	c.keepRecorded(0, agreed, true, "paid", "cheated", "forfeited", "open", "alone")
	c.keepRecorded(0, other, true, "wrong")
	c.settle(0, decision("alone", 0, a, c.worker))
	forfeited := verdictOf("forfeited", a)
	forfeited.Forfeit = true
	c.settleRange(7, verdictOf("wrong", a), verdictOf("paid", a, c.worker), forfeited)
	c.ledger.Swap(4)
	c.settleRange(0, verdictOf("another", a), verdictOf("cheated", a))
	c.expectVerdicts(core.ExitFailed, map[string]string{
		"paid": "paid", "cheated": "cheated", "forfeited": "forfeited", "open": "open", "alone": "paid", "wrong": "contradicted",
	})
	proven, _ := c.exportClaim("cheated")
	proven.Pages[0].Page = c.encode(&ledgerv1.VerdictPage{Verdicts: []*ledgerv1.Verdict{verdictOf("cheated")}})
	c.verifyOffline(core.ExitRefused, proven)
}

func TestAnotherRunOfAJobNeitherAccusesNorExcuses(t *testing.T) {
	c := newRangesFixture(t)
	a := chaintest.Key(1003)
	const own, another = 5, 6
	c.submittedUs = own
	c.keepRecorded(0, agreed, true, "paid", "cheated", "open", "alone")
	run := func(us int64, job string, paid ed25519.PrivateKey) *ledgerv1.Verdict {
		v := verdictOf(job, paid)
		v.SubmittedUs = us
		return v
	}
	alone := decision("alone", 0, a)
	offer.SetSubmittedUs(alone, another)
	c.settle(0, alone)
	c.settleRange(7, run(another, "paid", a), run(another, "cheated", c.worker), run(another, "open", a))
	c.settleRange(14, run(own, "paid", c.worker), run(own, "cheated", a), run(own, "alone", c.worker))
	c.expectVerdicts(core.ExitFailed, map[string]string{"paid": "paid", "cheated": "cheated", "open": "open", "alone": "paid"})
	c.exportClaim("cheated")
}

func TestUnderpaidRangeIsProven(t *testing.T) {
	c := newRangesFixture(t)
	c.keepRecorded(0, agreed, true, "a", "b", "c")
	c.settleRange(14, verdictOf("a", c.worker), verdictOf("another"), verdictOf("b", c.worker), verdictOf("c", c.worker))
	c.expectVerdicts(core.ExitFailed, map[string]string{"a": "cheated", "b": "cheated", "c": "cheated"})
	proven, out := c.exportClaim("b")
	if !strings.Contains(out, "underpaid") || len(proven.Pages) != 3 {
		t.Errorf("%d pages:\n%s", len(proven.Pages), out)
	}

	// Two of the pages promise no more than was paid, and none counts twice.
	proven.Pages = proven.Pages[:2]
	c.verifyOffline(core.ExitRefused, proven)
	proven.Pages = slices.Insert(proven.Pages, 1, proven.Pages[1])
	c.verifyOffline(core.ExitRefused, proven)
}

func TestWithheldVerdictsAreReported(t *testing.T) {
	c := newRangesFixture(t)
	c.keepRecorded(0, agreed, true, "shown", "hidden")
	hashes := c.settleRange(7, verdictOf("shown", c.worker), verdictOf("hidden", c.worker))
	hidden := [32]byte(hashes[1])
	c.verdicts.Delete(hidden)
	c.expectVerdicts(core.ExitUnavailable, map[string]string{"shown": "undisclosed", "hidden": "undisclosed"})
	args := []string{"--receipts-dir", c.dir + "/kept", "--genesis", c.genesis, "--check"}
	if out := c.shardy(core.ExitUnavailable, args...); !strings.Contains(out, "2 results cannot be checked") {
		t.Errorf("no warning in:\n%s", out)
	}
	c.verdicts.Store(hidden, c.encode(&ledgerv1.VerdictPage{}))
	if out := c.shardy(core.ExitRefused, args...); !strings.Contains(out, "another page") {
		t.Errorf("a forged page:\n%s", out)
	}
}

func TestPrunedRangeIsNotShownAsOpen(t *testing.T) {
	c := newRangesFixture(t)
	c.keepRecorded(0, agreed, true, "pruned")
	c.settleRange(7, verdictOf("pruned", c.worker))
	c.at += 30_000_000
	c.keepRecorded(0, agreed, true, "paid", "open")
	c.settleRange(7, verdictOf("paid", c.worker))
	c.ledger.Prune(3)
	got := c.checkReceipts(core.ExitUnavailable)
	for job, want := range map[string]string{"pruned": "undisclosed", "paid": "paid", "open": "open"} {
		if got[job].Verdict != want {
			t.Errorf("job %s: %+v, want %s", job, got[job], want)
		}
	}
}

func TestKeptVerdictsProveAnOmissionWithoutTheOrchestrator(t *testing.T) {
	c := newRangesFixture(t)
	c.keepRecorded(0, agreed, true, "cheated")
	hashes := c.settleRange(0, verdictOf("another"), verdictOf("cheated", chaintest.Key(1003)))
	kept := map[[32]byte][]byte{}
	for _, hash := range [][32]byte{seal.Root(hashes), [32]byte(hashes[1])} {
		content, _ := c.verdicts.Load(hash)
		kept[hash] = content.([]byte)
	}
	c.verdicts.Clear()
	c.expectVerdicts(core.ExitUnavailable, map[string]string{"cheated": "undisclosed"})
	if err := c.store.KeepVerdicts(chaintest.Public(chaintest.Key(0)), kept); err != nil {
		t.Fatal(err)
	}
	c.exportClaim("cheated")
}

func TestRestoreIsNoAccusationButIsReported(t *testing.T) {
	c := newRangesFixture(t)
	const restoredUs = 1_000_500
	a := chaintest.Key(1003)
	after := func(v *ledgerv1.Verdict) *ledgerv1.Verdict {
		v.RestoredUs = restoredUs
		return v
	}
	c.keepRecorded(0, agreed, true, "lost", "lost alone", "paid before")
	c.settle(0, decision("recomputed", 0, a))
	alone := decision("lost alone", 0, a)
	offer.SetRestoredUs(alone, restoredUs)
	c.settle(0, alone)
	c.settleRange(7, verdictOf("paid before", c.worker), verdictOf("recomputed in a range", a))
	c.restoredUs = restoredUs
	c.keepRecorded(0, agreed, true, "recomputed", "recomputed in a range")
	c.settleRange(14, after(verdictOf("lost", a)), after(verdictOf("paid before", a)),
		after(verdictOf("recomputed", c.worker)), after(verdictOf("recomputed in a range", c.worker)))
	c.expectVerdicts(core.ExitOK, map[string]string{
		"lost": "restored", "lost alone": "restored", "paid before": "paid", "recomputed": "paid", "recomputed in a range": "paid",
	})
	if out := c.shardy(core.ExitOK, "--receipts-dir", c.dir+"/kept", "--genesis", c.genesis, "--check"); !strings.Contains(out, "jobs of 2 results omit this worker") {
		t.Errorf("no warning in:\n%s", out)
	}

	// The restore does not excuse an omission after it.
	c.keepRecorded(0, agreed, true, "cheated")
	c.settleRange(0, after(verdictOf("cheated", a)))
	c.exportClaim("cheated")
}

func TestLostVerdictsMayHavePaidARecomputedJob(t *testing.T) {
	c := newRangesFixture(t)
	c.keepRecorded(0, agreed, true, "paid before")
	root := seal.Root(c.settleRange(7, verdictOf("paid before", c.worker)))
	list, _ := c.verdicts.LoadAndDelete(root)
	recomputed := verdictOf("paid before", chaintest.Key(1003))
	recomputed.RestoredUs = 1_000_500
	c.settleRange(0, recomputed)
	c.at += 30_000_000
	c.keepRecorded(0, agreed, true, "later")
	got := c.checkReceipts(core.ExitUnavailable)
	if got["paid before"].Verdict != "undisclosed" || got["later"].Verdict != "open" {
		t.Errorf("without the verdicts: %+v", got)
	}
	c.verdicts.Store(root, list)
	c.expectVerdicts(core.ExitOK, map[string]string{"paid before": "paid", "later": "open"})
}
