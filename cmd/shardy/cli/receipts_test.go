package cli

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/verification/attest"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/receipts"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	"github.com/shardy-network/orchestrator/gateway/wire"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/mesh/verify"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// receiptsFixture consists of a worker's receipt store, a ledger on which an orchestrator
// (validator 0) settles some jobs without paying that worker, and the API of another orchestrator.
type receiptsFixture struct {
	t       *testing.T
	dir     string
	ledger  *operatortest.Ledger
	url     string
	worker  ed25519.PrivateKey
	store   *receipts.Store
	genesis string // path of the genesis file
	at      int64

	restoredUs  int64     // stated in new receipts
	submittedUs int64     // likewise
	verdicts    *sync.Map // the content that the API serves, by its hash
}

const agreed, other = 100, 200 // fuel values, which also determine the checksums

func newReceiptsFixture(t *testing.T) *receiptsFixture {
	t.Helper()
	c := &receiptsFixture{t: t, dir: t.TempDir(), ledger: operatortest.NewLedger(t, 8), worker: chaintest.Key(1000), at: 1_000_000, verdicts: new(sync.Map)}
	world := operatortest.StartWith(t, operator.Config{}, func(d *operator.Deps) {
		d.Ledger = c.ledger
		d.Verdicts = func(hash [32]byte) ([]byte, error) {
			if content, ok := c.verdicts.Load(hash); ok {
				return content.([]byte), nil
			}
			return nil, os.ErrNotExist
		}
	})
	c.url = world.URL
	c.genesis = filepath.Join(c.dir, "genesis")
	c.ledger.Make(func(m *chaintest.Maker) {
		if err := os.WriteFile(c.genesis, m.Genesis, 0o600); err != nil {
			t.Fatal(err)
		}
	})
	var err error
	if c.store, err = receipts.Open(filepath.Join(c.dir, "kept"), receipts.Config{SyncAfter: time.Hour}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.store.Close() })
	return c
}

func (c *receiptsFixture) keep(orchestrator int, kind *workerv1.KeptReceipt) {
	c.t.Helper()
	kind.Orchestrator, kind.Worker = chaintest.Public(chaintest.Key(orchestrator)), chaintest.Public(c.worker)
	if err := c.store.Keep(kind); err != nil {
		c.t.Fatal(err)
	}
}

func sumOf(fuel uint64) [32]byte {
	return proof.Checksum(eventv1.ResultStatus_RESULT_STATUS_OK, fuel, sha256.Sum256(binary.BigEndian.AppendUint64(nil, fuel)))
}

// keepRecorded stores a receipt for a result in slot 0 of each job.
func (c *receiptsFixture) keepRecorded(orchestrator int, fuel uint64, attested bool, jobs ...string) {
	c.t.Helper()
	var results []byte
	for _, job := range jobs {
		r := proof.Recorded{Job: job, Slot: 0, Token: 1, Checksum: sumOf(fuel), Attested: attested, SubmittedUs: c.submittedUs}
		results = proof.AppendRecorded(results, r)
	}
	c.at++
	m := proof.SignRecorded(chaintest.Key(orchestrator), chaintest.Public(c.worker), c.at, attest.AppendRestored(results, c.restoredUs))
	c.keep(orchestrator, &workerv1.KeptReceipt{Kind: &workerv1.KeptReceipt_Recorded{Recorded: m}})
}

func resultOf(job string, key ed25519.PrivateKey, slot uint32, fuel uint64) *ledgerv1.Result {
	output := sha256.Sum256(binary.BigEndian.AppendUint64(nil, fuel))
	s := proof.Statement{Job: job, Slot: slot, Token: 1, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: fuel, Output: output}
	return &ledgerv1.Result{
		Worker: chaintest.Public(key), Slot: slot, Token: 1, Status: s.Status, Fuel: fuel, Output: output[:], Attestation: s.Sign(key),
	}
}

// decision returns a decision for the agreed result. The paid workers have consecutive slots after
// firstSlot.
func decision(job string, firstSlot uint32, paid ...ed25519.PrivateKey) *ledgerv1.Decision {
	sum := sumOf(agreed)
	d := &ledgerv1.Decision{
		Job: job, Module: make([]byte, 32), Input: make([]byte, 32), Checksum: sum[:], Basis: eventv1.VerdictBasis_VERDICT_BASIS_REFEREE,
		Referee: true, FirstSlot: firstSlot,
	}
	for i, key := range paid {
		d.Agreeing = append(d.Agreeing, resultOf(job, key, firstSlot+uint32(i)+1, agreed))
	}
	return d
}

func (c *receiptsFixture) settle(orchestrator int, d *ledgerv1.Decision) {
	c.ledger.Make(func(m *chaintest.Maker) {
		m.Next(m.Transfer(chaintest.Key(1001), chaintest.Key(1002), 1), m.Transaction(chaintest.Key(orchestrator),
			&ledgerv1.Action{Kind: &ledgerv1.Action_JobEscrow{JobEscrow: &ledgerv1.JobEscrow{Job: d.Job, Amount: 1_000_000}}},
			&ledgerv1.Action{Kind: &ledgerv1.Action_TaskVerified{TaskVerified: &ledgerv1.Settlement{Decision: d, Price: 7}}}))
	})
}

func (c *receiptsFixture) slash(orchestrator int, d *ledgerv1.Decision) {
	d.Contradicted = []*ledgerv1.Result{resultOf(d.Job, c.worker, 0, other)}
	c.ledger.Make(func(m *chaintest.Maker) {
		m.Next(m.Transaction(chaintest.Key(orchestrator), &ledgerv1.Action{Kind: &ledgerv1.Action_ConsensusMismatch{
			ConsensusMismatch: &ledgerv1.Slash{Decision: d},
		}}))
		if r := m.Receipts[len(m.Receipts)-1][0]; r.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
			c.t.Fatalf("slash: %v", r)
		}
	})
}

// shardy runs "shardy worker receipts" with args, checks the exit code, and returns stdout and
// stderr.
func (c *receiptsFixture) shardy(exit int, args ...string) (out string) {
	c.t.Helper()
	var stdout, stderr bytes.Buffer
	env := func(k string) string {
		return map[string]string{"SHARDY_ADDRESS": c.url, "XDG_CONFIG_HOME": c.dir, "HOME": c.dir}[k]
	}
	got := run(context.WithoutCancel(c.t.Context()), append([]string{"worker", "receipts"}, args...), strings.NewReader(""), &stdout, &stderr, env)
	if got != exit {
		c.t.Fatalf("%v: exit code %d, want %d\n%s%s", args, got, exit, stdout.String(), stderr.String())
	}
	return stdout.String() + stderr.String()
}

func (c *receiptsFixture) checkReceipts(exit int, args ...string) map[string]verify.ReceiptResult {
	c.t.Helper()
	out := c.shardy(exit, append([]string{"--receipts-dir", c.dir + "/kept", "--genesis", c.genesis, "--check", "--json"}, args...)...)
	var doc struct {
		Receipts []struct {
			Job   string
			Check *verify.ReceiptResult
		}
	}
	line, _, _ := strings.Cut(out, "\n")
	if err := json.Unmarshal([]byte(line), &doc); err != nil {
		c.t.Fatalf("%v in %s", err, out)
	}
	found := map[string]verify.ReceiptResult{}
	for _, r := range doc.Receipts {
		if r.Check != nil {
			found[r.Job] = *r.Check
		}
	}
	return found
}

func TestReceiptsAreCheckedAgainstLedger(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	c := newReceiptsFixture(t)
	a, b := chaintest.Key(1003), chaintest.Key(1004)
	c.keepRecorded(0, agreed, true, "cheated", "open")
	c.keepRecorded(0, agreed, true, "paid", "requeued")
	c.keepRecorded(0, agreed, false, "unattested")
	c.keepRecorded(0, other, true, "wrong", "punished")
	c.keepRecorded(1, agreed, true, "cheated") // The same job ID at another orchestrator, where nothing is settled.
	c.settle(0, decision("cheated", 0, a, b))
	c.settle(0, decision("paid", 0, a, c.worker))
	c.ledger.Swap(4) // From here on, the validators differ from those of the genesis.
	c.settle(0, decision("requeued", 5, a, b))
	c.settle(0, decision("unattested", 0, a, b))
	c.settle(0, decision("wrong", 0, a, b))
	c.settle(0, decision("punished", 0, a, b))
	c.slash(0, decision("punished", 0, a, b, chaintest.Key(1005)))
	key := hex.EncodeToString(chaintest.Public(chaintest.Key(0)))
	got := c.checkReceipts(core.ExitFailed, "--orchestrator", key[:12])
	for job, want := range map[string]string{
		"cheated": "cheated", "open": "open", "paid": "paid", "requeued": "earlier_round", "unattested": "unattested",
		"wrong": "contradicted", "punished": "slashed",
	} {
		r := got[job]
		if r.Verdict != want || !r.Proven || r.AsOf != 8 || (r.Transaction == "") != (want == "open") || (r.Slash == "") != (want != "slashed") {
			t.Errorf("job %s: %+v, want %s", job, r, want)
		}
	}
	if r := c.checkReceipts(core.ExitOK, "--orchestrator", hex.EncodeToString(chaintest.Public(chaintest.Key(1))))["cheated"]; r.Verdict != "open" {
		t.Errorf("at another orchestrator: %+v", r)
	}
	table := c.shardy(core.ExitFailed, "--receipts-dir", c.dir+"/kept", "--genesis", c.genesis, "--check")
	if !strings.Contains(table, "cheated: proven") || !strings.Contains(table, "earlier round") || !strings.Contains(table, "1 recorded results were settled without") {
		t.Errorf("table:\n%s", table)
	}
}

func TestAClaimIsWrittenAndVerifiedOffline(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	c := newReceiptsFixture(t)
	a, b := chaintest.Key(1003), chaintest.Key(1004)
	c.keepRecorded(0, agreed, true, "fair", "first", "second")
	c.settle(0, decision("fair", 0, a, c.worker))
	c.settle(0, decision("first", 0, a, b))
	c.ledger.Swap(4)
	c.settle(0, decision("second", 0, a, b))
	kept := []string{"--receipts-dir", c.dir + "/kept", "--genesis", c.genesis}
	file := filepath.Join(c.dir, "claim")
	c.shardy(core.ExitUsage, append(kept, "--export", file)...) // Two jobs qualify, so --job is required.
	if _, err := os.Stat(file); err == nil {
		t.Fatal("a claim was written although no job was specified")
	}
	c.shardy(core.ExitRefused, append(kept, "--export", file, "--job", "fair")...)
	for _, job := range []string{"first", "second"} {
		if out := c.shardy(core.ExitOK, append(kept, "--export", file, "--job", job)...); !strings.Contains(out, "the worker was cheated") {
			t.Fatalf("export: %s", out)
		}
		c.url = "http://127.0.0.1:1" // Verification must work offline.
		out := c.shardy(core.ExitOK, "--verify", file, "--genesis", c.genesis, "--json")
		for _, want := range []string{
			`"job":"` + job + `"`, `"proven":true`, `"verdict":"cheated"`, `"price":7`, `"paid":["` + hex.EncodeToString(chaintest.Public(a)),
			`"worker":"` + hex.EncodeToString(chaintest.Public(c.worker)), `"orchestrator":"` + hex.EncodeToString(chaintest.Public(chaintest.Key(0))),
		} {
			if !strings.Contains(out, want) {
				t.Errorf("%s is not in %s", want, out)
			}
		}
		c.shardy(core.ExitUsage, "--verify", file)
		c.shardy(core.ExitNotFound, "--verify", file+"2", "--genesis", c.genesis)
		claim, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		spoiled := filepath.Join(c.dir, "spoiled")
		for at := 40; at < len(claim); at += len(claim)/20 + 1 {
			bad := bytes.Clone(claim)
			bad[at] ^= 1
			if err := os.WriteFile(spoiled, bad, 0o600); err != nil {
				t.Fatal(err)
			}
			if out := c.shardy(core.ExitRefused, "--verify", spoiled, "--genesis", c.genesis); !strings.Contains(out, "failed verification") && !strings.Contains(out, "is not a claim file") {
				t.Errorf("byte %d corrupted: %s", at, out)
			}
		}
		stranger := filepath.Join(c.dir, "stranger")
		if err := os.WriteFile(stranger, chaintest.New(t, 7, 0).Genesis, 0o600); err != nil {
			t.Fatal(err)
		}
		c.shardy(core.ExitRefused, "--verify", file, "--genesis", stranger)
		c.url = ""
		*c = *c.reopened()
	}
}

// reopened returns a copy of c with the address of a working orchestrator.
func (c *receiptsFixture) reopened() *receiptsFixture {
	world := operatortest.StartWith(c.t, operator.Config{}, func(d *operator.Deps) { d.Ledger = c.ledger })
	again := *c
	again.url = world.URL
	return &again
}

func TestResultWithTwoReceiptsIsListedOnce(t *testing.T) {
	c := newReceiptsFixture(t)
	c.keepRecorded(0, agreed, true, "job-twice")
	c.keepRecorded(0, agreed, true, "job-twice", "job-once")
	out := c.shardy(0, "--receipts-dir", filepath.Join(c.dir, "kept"))
	if strings.Count(out, "job-twice") != 1 || strings.Count(out, "job-once") != 1 {
		t.Errorf("want one row for each job:\n%s", out)
	}
}

func TestReceiptsOfRefusalsAreListed(t *testing.T) {
	t.Parallel()
	c := newReceiptsFixture(t)
	worker, key := chaintest.Public(c.worker), chaintest.Key(0)
	settled := &workerv1.TaskSettled{
		Tokens: []uint64{7}, Outcome: workerv1.TaskOutcome_TASK_OUTCOME_REJECTED,
		Reason: uint32(eventv1.RejectReason_REJECT_REASON_FUEL), Detail: "\x1b[2J", AtUs: 5,
	}
	settled.Receipt = ed25519.Sign(key, wire.RefusedText(worker, 7, settled.Reason, 5))
	c.keep(0, &workerv1.KeptReceipt{Kind: &workerv1.KeptReceipt_Refused{Refused: &workerv1.RefusedResult{Settled: settled, Job: "refused", Slot: 3}}})
	rejected := &workerv1.Rejected{Reason: eventv1.RejectionReason_REJECTION_REASON_BANNED, Detail: "lies", AtUs: 6}
	rejected.Receipt = ed25519.Sign(key, wire.RejectedText(worker, uint32(rejected.Reason), 6, "lies"))
	c.keep(0, &workerv1.KeptReceipt{Kind: &workerv1.KeptReceipt_Rejected{Rejected: rejected}})
	c.keepRecorded(0, agreed, true, "a", "b", "c")
	forged := proof.SignRecorded(chaintest.Key(1), worker, 9, proof.AppendRecorded(nil, proof.Recorded{Job: "forged"}))
	c.keep(0, &workerv1.KeptReceipt{Kind: &workerv1.KeptReceipt_Recorded{Recorded: forged}})
	dir := []string{"--receipts-dir", c.dir + "/kept"}
	out := c.shardy(core.ExitOK, dir...)
	for _, want := range []string{"refused", "fuel", "banned lies", "recorded", "1 entries", hex.EncodeToString(chaintest.Public(key))[:16]} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in\n%s", want, out)
		}
	}
	if strings.Contains(out, "forged\n") || strings.Contains(out, "\x1b") {
		t.Errorf("the output contains a forged receipt or an escape sequence:\n%s", out)
	}
	out = c.shardy(core.ExitOK, append(dir, "--json", "--limit", "2")...)
	if !strings.Contains(out, `"job":"a"`) || strings.Contains(out, `"job":"c"`) || strings.Contains(out, "banned") {
		t.Errorf("the two newest: %s", out)
	}
	if out := c.shardy(core.ExitOK, append(dir, "--json", "--job", "nothing")...); out != `{"receipts":[]}`+"\n" {
		t.Errorf("unknown job: %s", out)
	}
	if out := c.shardy(core.ExitOK, "--receipts-dir", c.dir+"/nowhere"); !strings.HasPrefix(out, "TIME") {
		t.Errorf("missing directory: %s", out)
	}
	zeros := filepath.Join(c.dir, "zeros")
	if err := os.WriteFile(zeros, make([]byte, 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	if out := c.shardy(core.ExitUsage, "--receipts-dir", zeros); !strings.Contains(out, "no readable receipt") {
		t.Errorf("a file of zeros: %s", out)
	}
}

// TestReceiptsOfPrunedBlocks checks that an orchestrator that has pruned a block can still prove
// which result it settled.
func TestReceiptsOfPrunedBlocks(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	c := newReceiptsFixture(t)
	a, b := chaintest.Key(1003), chaintest.Key(1004)
	c.keepRecorded(0, agreed, true, "same")
	c.keepRecorded(0, other, true, "different")
	c.settle(0, decision("same", 0, a, b))
	c.settle(0, decision("different", 0, a, b))
	c.ledger.Make(func(m *chaintest.Maker) { m.Grow(3, 1) })
	c.ledger.Prune(4)
	got := c.checkReceipts(core.ExitOK)
	if got["same"].Verdict != "unknown" || got["different"].Verdict != "contradicted" || got["same"].Height != 1 {
		t.Fatalf("%+v", got)
	}
}

// TestReceiptsOfForgottenSettlements checks that a settlement that has expired from the ledger's
// state is found in the transactions.
func TestReceiptsOfForgottenSettlements(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	c := newReceiptsFixture(t)
	g, err := ledger.ParseGenesis(chaintest.New(t, 4, 8).Genesis)
	if err != nil {
		t.Fatal(err)
	}
	g.Params.EvidenceBlocks, g.Params.UnbondingBlocks, g.Params.WindowBlocks, g.Params.ClaimBlocks, g.Params.AppealBlocks = 3, 4, 200, 2, 2
	encoded, err := proto.Marshal(g)
	if err != nil {
		t.Fatal(err)
	}
	w := serveLedger(t, encoded, chaintest.Key(0), chaintest.Key(1), chaintest.Key(2), chaintest.Key(3))
	if err := os.WriteFile(c.genesis, encoded, 0o600); err != nil {
		t.Fatal(err)
	}
	c.url = w.url
	c.keepRecorded(0, agreed, true, "old", "older", "open")
	for _, job := range []string{"older", "old"} {
		w.grow(w.m.Transaction(chaintest.Key(0),
			&ledgerv1.Action{Kind: &ledgerv1.Action_JobEscrow{JobEscrow: &ledgerv1.JobEscrow{Job: job, Amount: 1_000_000}}},
			&ledgerv1.Action{Kind: &ledgerv1.Action_TaskVerified{TaskVerified: &ledgerv1.Settlement{
				Decision: decision(job, 0, chaintest.Key(1003)), Price: 7,
			}}}))
		for range 6 {
			w.grow(w.m.Transfer(chaintest.Key(1001), chaintest.Key(1002), 1))
		}
	}
	if w.m.State.Settled(chaintest.Public(chaintest.Key(0)), "old") != nil {
		t.Fatal("the settlement has not expired from the state")
	}
	got := c.checkReceipts(core.ExitFailed)
	if got["old"].Verdict != "cheated" || got["old"].Height != 8 || got["older"].Verdict != "cheated" || got["open"].Verdict != "open" ||
		got["open"].Proven || !got["old"].Proven {
		t.Fatalf("%+v", got)
	}
	// Tampered blocks and proofs are rejected.
	w.setCorruptBlock(func(_ uint64, b *operator.LedgerBlock) {
		b.Receipts[0].Code = ledgerv1.ReceiptCode_RECEIPT_CODE_EXPIRED
	})
	c.shardy(core.ExitRefused, "--receipts-dir", c.dir+"/kept", "--genesis", c.genesis, "--check")
	w.setCorruptBlock(nil)
	w.setCorruptProof(func(p *ledgerv1.TrieProof) { p.Value = []byte("no") })
	c.shardy(core.ExitRefused, "--receipts-dir", c.dir+"/kept", "--genesis", c.genesis, "--check")
}
