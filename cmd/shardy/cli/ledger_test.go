package cli

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/mesh/verify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ledgerFixture runs commands against a ledger with four validators (chaintest.Key(0) to 3) and
// four candidates (4 to 7).
type ledgerFixture struct {
	t       *testing.T
	dir     string
	genesis string // path of the genesis file
	w       *ledgerWorld
}

func newLedgerFixture(t *testing.T) *ledgerFixture {
	t.Helper()
	d := &ledgerFixture{t: t, dir: t.TempDir()}
	encoded := chaintest.New(t, 4, 2).Genesis
	keys := make([]ed25519.PrivateKey, 8)
	for i := range keys {
		keys[i] = chaintest.Key(i)
	}
	d.w = serveLedger(t, encoded, keys...)
	d.genesis = d.file("genesis", encoded)
	return d
}

func (d *ledgerFixture) file(name string, data []byte) string {
	d.t.Helper()
	name = filepath.Join(d.dir, name)
	if err := os.WriteFile(name, data, 0o600); err != nil {
		d.t.Fatal(err)
	}
	return name
}

// key writes chaintest.Key(n) to a file and returns its path.
func (d *ledgerFixture) key(n int) string {
	return d.file("key-"+hex.EncodeToString([]byte{byte(n >> 8), byte(n)}), []byte(hex.EncodeToString(chaintest.Key(n).Seed())+"\n"))
}

// run runs a command and returns its exit code, stdout and stderr.
func (d *ledgerFixture) run(args ...string) (code int, out, errOut string) {
	var o, e bytes.Buffer
	env := map[string]string{"SHARDY_ADDRESS": d.w.url, "XDG_CONFIG_HOME": d.dir}
	code = run(context.Background(), args, strings.NewReader(""), &o, &e, func(k string) string { return env[k] })
	return code, o.String(), e.String()
}

// want runs a command, fails the test unless it exits with code, and returns its stdout and stderr.
func (d *ledgerFixture) want(code int, args ...string) (out, errOut string) {
	d.t.Helper()
	got, out, errOut := d.run(args...)
	if got != code {
		d.t.Fatalf("shardy %s: exit %d, want %d\n%s%s", strings.Join(args, " "), got, code, out, errOut)
	}
	return out, errOut
}

func (d *ledgerFixture) grow(blocks, transactions int) {
	d.w.mu.Lock()
	defer d.w.mu.Unlock()
	d.w.m.Grow(blocks, transactions)
}

// TestVerifyNamesTheFirstBadBlock corrupts one block in various ways and checks that verification
// stops there.
func TestVerifyNamesTheFirstBadBlock(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	d := newLedgerFixture(t)
	d.grow(9, 3)
	for name, tt := range map[string]struct {
		spoil  func(b *operator.LedgerBlock)
		reason string
	}{
		"flipped header bit": {func(b *operator.LedgerBlock) { b.Block.Block.Header[len(b.Block.Block.Header)-1] ^= 1 }, ""},
		"no certificate":     {func(b *operator.LedgerBlock) { b.Block.Certificate = nil }, "certificate"},
		"too few signatures": {func(b *operator.LedgerBlock) { b.Block.Certificate.Signatures = b.Block.Certificate.Signatures[:2] }, "too few validators"},
		"duplicate signature": {func(b *operator.LedgerBlock) {
			s := b.Block.Certificate.Signatures
			b.Block.Certificate.Signatures = append(s[:2:2], s[0])
		}, "too few validators"},
		"missing transaction":    {func(b *operator.LedgerBlock) { b.Block.Block.Transactions = b.Block.Block.Transactions[1:] }, "transactions"},
		"reordered transactions": {func(b *operator.LedgerBlock) { x := b.Block.Block.Transactions; x[0], x[1] = x[1], x[0] }, "transactions"},
		"a forged transaction":   {func(b *operator.LedgerBlock) { x := b.Block.Block.Transactions[1]; x[len(x)-1] ^= 1 }, "transaction 1"},
		"altered receipt":        {func(b *operator.LedgerBlock) { b.Receipts[2].Detail = "paid" }, ""},
		"missing receipt":        {func(b *operator.LedgerBlock) { b.Receipts = b.Receipts[:2] }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			d.w.setCorruptBlock(func(height uint64, b *operator.LedgerBlock) {
				if height == 6 {
					tt.spoil(b)
				}
			})
			defer d.w.setCorruptBlock(nil)
			for _, args := range [][]string{{"ledger", "verify", "--json", "--genesis", d.genesis}, {"ledger", "verify", "--json", "--from-height", "3"}} {
				out, _ := d.want(core.ExitFailed, args...)
				var r verify.ChainReport
				if err := json.Unmarshal([]byte(out), &r); err != nil {
					t.Fatal(err)
				}
				if r.Bad == nil || r.Bad.Height != 6 || !strings.Contains(r.Bad.Reason, tt.reason) || r.Height != 5 {
					t.Errorf("%v: height %d, bad %+v", args, r.Height, r.Bad)
				}
			}
		})
	}
	out, _ := d.want(core.ExitOK, "ledger", "verify", "--genesis", d.genesis)
	if !strings.Contains(out, "good: every block") || !strings.Contains(out, "27, 0 of them failed") {
		t.Error(out)
	}
}

// TestVerifyRetriesWhenRateLimited checks that a rate limit slows verification down but does not
// make it fail.
func TestVerifyRetriesWhenRateLimited(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	d := newLedgerFixture(t)
	d.grow(700, 1)
	limited := scriptConfig()
	limited.Visitors = operator.AnonymousLimits{Rate: 10, Burst: 1} // Loopback clients get twenty times this limit.
	d.w.url = operatortest.StartWith(t, limited, func(deps *operator.Deps) { deps.Ledger = d.w }).URL
	out, _ := d.want(core.ExitOK, "ledger", "verify", "--genesis", d.genesis)
	if !strings.Contains(out, "700, from 1 to 700") {
		t.Error(out)
	}
}

// TestVerifyAfterPruning checks that the remaining blocks are verified and that the report mentions
// the pruning.
func TestVerifyAfterPruning(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	d := newLedgerFixture(t)
	d.grow(3, 1)
	d.w.mu.Lock()
	d.w.keys = append(d.w.keys, chaintest.Key(4))
	d.w.mu.Unlock()
	d.replaceValidator(3, 4)
	d.grow(4, 2)
	d.w.withLock(func() { d.w.low = 6 })
	out, _ := d.want(core.ExitOK, "ledger", "verify", "--genesis", d.genesis)
	if !strings.Contains(out, "good from block 6") || !strings.Contains(out, "pruned") {
		t.Error(out)
	}
	out, _ = d.want(core.ExitOK, "ledger", "verify", "--json")
	var r verify.ChainReport
	if err := json.Unmarshal([]byte(out), &r); err != nil || !r.Pruned || r.Executed || r.From != 6 || r.Height != 8 || r.Blocks != 3 {
		t.Errorf("%+v, %v", r, err)
	}
	d.w.changes = nil // Without these proofs, the new validators cannot be trusted.
	d.want(core.ExitRefused, "ledger", "verify", "--genesis", d.genesis)
}

// replaceValidator replaces one validator with another through the propose, approve and submit
// commands.
func (d *ledgerFixture) replaceValidator(leaves, joins int) {
	d.t.Helper()
	file := filepath.Join(d.dir, "change.pb")
	d.want(core.ExitOK, "ledger", "validators", "propose", "--add", d.key(joins)+"@new", "--remove", d.key(leaves), "-o", file)
	for n := range 8 {
		d.w.mu.Lock()
		member := false
		for _, k := range d.w.m.Validators {
			member = member || k.Equal(chaintest.Key(n))
		}
		d.w.mu.Unlock()
		if member {
			d.want(core.ExitOK, "ledger", "validators", "approve", file, "--key", d.key(n), "--yes")
		}
	}
	d.want(core.ExitOK, "ledger", "validators", "submit", file, "--key", d.key(1000))
}

// TestManualValidatorChange proposes, approves and submits a validator change, and checks that a
// client that trusts only the genesis can follow it.
func TestManualValidatorChange(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	d := newLedgerFixture(t)
	d.grow(2, 1)
	file := filepath.Join(d.dir, "change.pb")
	d.want(core.ExitUsage, "ledger", "validators", "propose", "-o", file)
	d.want(core.ExitOK, "ledger", "validators", "propose", "--add", d.key(4)+"@dora,/ip4/192.0.2.4/tcp/7430", "--remove", d.key(3), "-o", file)
	d.want(core.ExitUsage, "ledger", "validators", "submit", file, "--key", d.key(1000)) // no approvals yet
	d.want(core.ExitUsage, "ledger", "validators", "approve", file, "--key", d.key(0))   // --yes is missing
	_, errOut := d.want(core.ExitOK, "ledger", "validators", "approve", file, "--key", d.key(0), "--yes")
	if !strings.Contains(errOut, "make version 2 of the validators") || !strings.Contains(errOut, "dora /ip4/192.0.2.4/tcp/7430") {
		t.Error(errOut)
	}
	// A repeated approval counts once.
	d.want(core.ExitOK, "ledger", "validators", "approve", file, "--key", d.key(0), "--yes")
	d.want(core.ExitOK, "ledger", "validators", "approve", file, "--key", d.key(1), "--yes")
	d.want(core.ExitRefused, "ledger", "void", "approve", file, "--key", d.key(1), "--yes")
	_, errOut = d.want(core.ExitRefused, "ledger", "validators", "submit", file, "--key", d.key(1000))
	if !strings.Contains(errOut, "NOT_APPROVED: 2 of 4 validators approve, want 3") {
		t.Error(errOut)
	}
	out, _ := d.want(core.ExitOK, "ledger", "validators", "approve", file, "--key", d.key(2), "--yes", "--json")
	if strings.Count(out, "approved by") != 3 {
		t.Error(out)
	}
	d.want(core.ExitOK, "ledger", "validators", "submit", file, "--key", d.key(1000))
	_, errOut = d.want(core.ExitRefused, "ledger", "validators", "submit", file, "--key", d.key(1000))
	if !strings.Contains(errOut, "WRONG_VERSION") {
		t.Error(errOut)
	}
	d.replaceValidator(0, 5)
	d.grow(1, 1)

	out, _ = d.want(core.ExitOK, "ledger", "validators", "--genesis", d.genesis)
	if !strings.Contains(out, "dora") || !strings.Contains(out, "signed by 3 of 4 validators") || !strings.Contains(out, "3 of 4, tolerates 1 faulty") {
		t.Error(out)
	}
	public := hex.EncodeToString(chaintest.Public(chaintest.Key(1000)))
	out, _ = d.want(core.ExitOK, "ledger", "balance", public, "--genesis", d.genesis, "--json")
	if !strings.Contains(out, `"validators_version":3`) {
		t.Error(out)
	}
	proof := filepath.Join(d.dir, "proof")
	d.want(core.ExitOK, "ledger", "proof", public, "-o", proof)
	out, _ = d.want(core.ExitOK, "ledger", "proof", "--check", proof, "--genesis", d.genesis, "--json")
	if !strings.Contains(out, `"changes":2`) {
		t.Error(out)
	}
	d.want(core.ExitOK, "ledger", "verify", "--genesis", d.genesis)

	spoilt, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	p := new(operatorv1.Petition)
	if err := proto.Unmarshal(spoilt, p); err != nil {
		t.Fatal(err)
	}
	p.ChainId = "other"
	encoded, err := proto.Marshal(p)
	if err != nil {
		t.Fatal(err)
	}
	_, errOut = d.want(core.ExitRefused, "ledger", "validators", "submit", d.file("other.pb", encoded), "--key", d.key(1000))
	if !strings.Contains(errOut, "has an invalid signature") {
		t.Error(errOut)
	}
	d.want(core.ExitRefused, "ledger", "validators", "approve", d.genesis, "--key", d.key(0), "--yes")
}

// TestForgedBalanceFailsVerification checks that a balance that the orchestrator forged is marked
// as unverified without --genesis and rejected with it.
func TestForgedBalanceFailsVerification(t *testing.T) {
	t.Parallel()
	d := newLedgerFixture(t)
	d.grow(2, 1)
	rich, err := proto.Marshal(&ledgerv1.Account{Balance: 1 << 60})
	if err != nil {
		t.Fatal(err)
	}
	d.w.setCorruptProof(func(p *ledgerv1.TrieProof) { p.Value = rich })
	public := hex.EncodeToString(chaintest.Public(chaintest.Key(2000)))
	out, _ := d.want(core.ExitOK, "ledger", "balance", public)
	if !strings.Contains(out, "1152921504606.846976") || !strings.Contains(out, "not verified") {
		t.Error(out)
	}
	_, errOut := d.want(core.ExitRefused, "ledger", "balance", public, "--genesis", d.genesis)
	if !strings.Contains(errOut, "proof does not match the state root") {
		t.Error(errOut)
	}
	d.want(core.ExitRefused, "ledger", "proof", public, "-o", filepath.Join(d.dir, "p"))
	if _, err := os.Stat(filepath.Join(d.dir, "p")); err == nil {
		t.Error("an invalid proof was written")
	}
}

// TestAlteredProofFilesAreRejected checks that a proof file is rejected if its subject, value or
// evidence is changed.
func TestAlteredProofFilesAreRejected(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	d := newLedgerFixture(t)
	d.grow(2, 1)
	rich, poor := chaintest.Public(chaintest.Key(1000)), chaintest.Public(chaintest.Key(1001))
	file := filepath.Join(d.dir, "proof")
	d.want(core.ExitOK, "ledger", "proof", core.Hex(rich), "-o", file)
	encoded, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for name, spoil := range map[string]func(*operatorv1.ProofFile){
		"another account": func(p *operatorv1.ProofFile) { p.Place = verify.AccountRequest(poor) },
		"no subject":      func(p *operatorv1.ProofFile) { p.Place = nil },
		"short key":       func(p *operatorv1.ProofFile) { p.Place = verify.AccountRequest(poor[:31]) },
		"another genesis": func(p *operatorv1.ProofFile) { p.Genesis[0] ^= 1 },
		"no certificate":  func(p *operatorv1.ProofFile) { p.State.Certificate = nil },
		"no state":        func(p *operatorv1.ProofFile) { p.State = nil },
		"no trie proof":   func(p *operatorv1.ProofFile) { p.State.Proof = nil },
		"larger balance":  func(p *operatorv1.ProofFile) { p.State.Proof.Value = append(p.State.Proof.Value, 8, 99) },
	} {
		p := new(operatorv1.ProofFile)
		if err := proto.Unmarshal(encoded, p); err != nil {
			t.Fatal(err)
		}
		spoil(p)
		again, err := proto.Marshal(p)
		if err != nil {
			t.Fatal(err)
		}
		if code, out, _ := d.run("ledger", "proof", "--check", d.file("spoilt", again), "--genesis", d.genesis); code != core.ExitRefused {
			t.Errorf("%s: exit %d, %s", name, code, out)
		}
	}
	d.want(core.ExitOK, "ledger", "proof", "--check", file, "--genesis", d.genesis)
}

// TestAccuseWithConflictingCheckpoints accuses an orchestrator that signed two different logs.
func TestAccuseWithConflictingCheckpoints(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	d := newLedgerFixture(t)
	note := func(name string, key ed25519.PrivateKey, size int64, root byte) string {
		signed, err := checkpoint.Sign(checkpoint.Head{Origin: checkpoint.Origin(core.PublicKey(key)), Size: size, Root: [32]byte{root}}, key)
		if err != nil {
			t.Fatal(err)
		}
		return d.file(name, signed)
	}
	faulty := chaintest.Key(2)
	mine, theirs, longer := note("mine", faulty, 5, 1), note("theirs", faulty, 5, 2), note("longer", faulty, 6, 2)
	foreign := note("foreign", chaintest.Key(1), 5, 2)
	accuse := func(code int, a, b string, more ...string) string {
		_, errOut := d.want(code, append([]string{"ledger", "accuse", "--checkpoint", a, "--checkpoint", b, "--key", d.key(1000)}, more...)...)
		return errOut
	}
	d.want(core.ExitUsage, "ledger", "accuse", "--checkpoint", mine, "--key", d.key(1000))
	for other, reason := range map[string]string{mine: "checkpoints agree", longer: "may both be valid", foreign: "different logs"} {
		if got := accuse(core.ExitRefused, mine, other, "--yes"); !strings.Contains(got, reason) {
			t.Error(got)
		}
	}
	accuse(core.ExitUsage, mine, theirs) // --yes is missing
	accuse(core.ExitRefused, mine, theirs, "--yes", "--accused", core.Hex(core.PublicKey(chaintest.Key(1))))
	accuse(core.ExitOK, mine, theirs, "--yes")
	out, _ := d.want(core.ExitOK, "ledger", "balance", core.Hex(core.PublicKey(faulty)), "--genesis", d.genesis)
	if !strings.Contains(out, "tombstoned") {
		t.Error(out)
	}
	if got := accuse(core.ExitRefused, mine, theirs, "--yes"); !strings.Contains(got, "EVIDENCE_SEEN") {
		t.Error(got)
	}
	d.want(core.ExitOK, "ledger", "verify", "--genesis", d.genesis)
}

// TestPendingTransactionTimesOut checks that the timeout message says that the transaction may
// still be included.
func TestPendingTransactionTimesOut(t *testing.T) {
	t.Parallel()
	d := newLedgerFixture(t)
	d.w.withLock(func() { d.w.dropTransactions = true })
	_, errOut := d.want(core.ExitTimeout, "ledger", "transfer", core.Hex(chaintest.Public(chaintest.Key(5))), "1", "--key", d.key(1000), "--wait", "30ms")
	pending := regexp.MustCompile(`transaction [0-9a-f]{64} may still be included and executed, up to block \d+; .*shardy ledger tx [0-9a-f]{64}`)
	if !pending.MatchString(errOut) {
		t.Error(errOut)
	}
	_, errOut = d.want(core.ExitTimeout, "ledger", "transfer", core.Hex(chaintest.Public(chaintest.Key(5))), "1", "--key", d.key(1000), "--timeout", "2s")
	if !strings.Contains(errOut, "timed out after 2s") || !pending.MatchString(errOut) {
		t.Error(errOut)
	}
	out, _ := d.want(core.ExitOK, "ledger", "transfer", core.Hex(chaintest.Public(chaintest.Key(5))), "1", "--key", d.key(1000), "--wait", "0", "--json")
	if !strings.Contains(out, `"height":0`) {
		t.Error(out)
	}
}
