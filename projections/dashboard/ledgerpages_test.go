package dashboard

import (
	"context"
	"encoding/hex"
	"fmt"
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ledgerScreenshotPages returns the screenshot name and path of each ledger and mesh page.
func ledgerScreenshotPages(m *fakeLedger, all ledgerIDs) [][2]string {
	at := func(id []byte) string { return "/ledger/transactions/" + hexOf(id) }
	return [][2]string{
		{"ledger", "/ledger"},
		{"accounts", "/ledger/accounts"},
		{"accounts-none", "/ledger/accounts?key=ffffffff"},
		{"account", linkAccount(public(all.slashedWorker))},
		{"account-validator", linkAccount(public(m.keys[0]))},
		{"account-none", linkAccount(public(seedKey(999)))},
		{"account-tombstoned", linkAccount(public(m.keys[4]))},
		{"blocks", "/ledger/blocks"},
		{"block", "/ledger/blocks/10"},
		{"block-many", "/ledger/blocks/14"},
		{"block-last", "/ledger/blocks/74"},
		{"block-genesis", "/ledger/blocks/0"},
		{"transactions", "/ledger/transactions"},
		{"settlement", at(all.settlement)},
		{"slash", at(all.slash)},
		{"votes", at(all.votes)},
		{"notes", at(all.checkpoints)},
		{"results", at(all.results)},
		{"anchor", at(all.anchor)},
		{"void", at(all.void)},
		{"validators", at(all.validators)},
		{"refused", at(all.refused)},
		{"batch", at(all.batch)},
		{"mesh", "/mesh"},
		{"job-settled", linkJob(all.paidJob)},
		{"job-locked", linkJob(all.lockedJob)},
	}
}

// expectSafeText fetches a page, runs checkPage on it, and checks that its text contains all of
// wants. It returns the text without markup.
func (s *fixture) expectSafeText(path string, wants ...string) string {
	s.t.Helper()
	body := s.expectPage(path)
	checkPage(s.t.(*testing.T), path, body)
	text := spaceBeforePunctuation.Replace(strings.Join(strings.Fields(textOf(body)), " "))
	for _, want := range wants {
		if !strings.Contains(text, strings.ReplaceAll(want, "\u202f", " ")) {
			s.t.Errorf("%s does not contain %q:\n%s", path, want, text)
		}
	}
	return text
}

var (
	markup = regexp.MustCompile(`<[^>]*>`)
	// removes the spaces that replacing a link's tags leaves before punctuation
	spaceBeforePunctuation = strings.NewReplacer(" .", ".", " ,", ",", " :", ":")
	nextLink               = regexp.MustCompile(`<a href="([^"]+)" rel="next">`)
)

var ids = regexp.MustCompile(` id="([^"]*)"`)

// Element IDs must be unique, because live updates match rows by ID.
func TestIDsAreUnique(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, m, all := newLedgerFixture(t, nil)
	for _, pg := range ledgerScreenshotPages(m, all) {
		seen := map[string]bool{}
		for _, id := range ids.FindAllStringSubmatch(s.expectPage(pg[1]), -1) {
			if seen[id[1]] {
				t.Errorf("%s has the duplicate ID %q", pg[1], id[1])
			}
			seen[id[1]] = true
		}
	}
}

// textOf returns a page's text without markup.
func textOf(body string) string { return html.UnescapeString(markup.ReplaceAllString(body, " ")) }

func TestLedgerPageShowsSupply(t *testing.T) {
	t.Parallel()
	s, m, _ := newLedgerFixture(t, nil)
	supply := m.state.Supply()
	text := s.expectSafeText("/ledger", "This orchestrator is a validator", "425\u202f245 units in total", formatMoney(supply.Balances), formatMoney(supply.Stakes), formatMoney(supply.Escrows),
		"Frozen", formatMoney(supply.Penalties), "Treasury", formatMoney(supply.Treasury), "Burned", formatMoney(supply.Burned),
		"Leader", "Signed", "Not needed", "1\u202f204", formatDuration(18*time.Second)+" behind", "90 to pay, 12 in escrow", "up to 100 %")
	if strings.Contains(text, "do not add up") {
		t.Error("the parts of the supply do not add up to the total")
	}
	supply = proto.CloneOf(supply)
	supply.Burned++
	if newSupplyBar(supply).Balanced {
		t.Error("an unbalanced supply was not detected")
	}
}

func TestSupplyBarFillsItsWidth(t *testing.T) {
	t.Parallel()
	for _, s := range []*ledgerv1.Supply{
		{}, {Total: 1, Balances: 1}, {Total: 1 << 62, Balances: 1<<62 - 5, Stakes: 1, Escrows: 1, Penalties: 1, Treasury: 1, Burned: 1}, {Total: 10, Burned: 10},
	} {
		b, x := newSupplyBar(s), 0.0
		for _, p := range b.Parts {
			if p.X < x-1e-9 || p.X+p.Width > 100+1e-9 {
				t.Errorf("%v: %s lies at %.3f, %.3f wide", s, p.Name, p.X, p.Width)
			}
			x = p.X + p.Width
		}
		if s.Total > 0 && x < 99.999 || !b.Balanced {
			t.Errorf("%v: the bar ends at %.3f, balanced %v", s, x, b.Balanced)
		}
	}
}

func TestAccountsAreListedAndFound(t *testing.T) {
	t.Parallel()
	s, m, all := newLedgerFixture(t, nil)
	seen := map[string]bool{}
	at := "/ledger/accounts"
	for range 10 {
		body := s.expectPage(at)
		for _, row := range strings.Split(body, `id="row-`)[1:] {
			key, _, _ := strings.Cut(row, `"`)
			if seen[key] {
				t.Errorf("%s is listed twice", key)
			}
			seen[key] = true
		}
		next := nextLink.FindStringSubmatch(body)
		if next == nil {
			break
		}
		at = html.UnescapeString(next[1])
	}
	n := 0
	for a := range m.state.Accounts() {
		n++
		if !seen[hexOf(a.Key)] {
			t.Errorf("%x is not listed", a.Key)
		}
	}
	if len(seen) != n {
		t.Errorf("%d accounts are listed, there are %d", len(seen), n)
	}
	dishonest := hexOf(public(all.slashedWorker))
	for _, key := range []string{dishonest, dishonest[:6], strings.ToUpper(dishonest[:9])} {
		if body := s.expectPage("/ledger/accounts?key=" + key); strings.Count(body, `id="row-`) != 1 || !strings.Contains(body, linkAccount(public(all.slashedWorker))) {
			t.Errorf("%s is not found, or others are", key)
		}
	}
	s.expectPage("/ledger/accounts?key=ffffffffff", "No matching accounts")
	s.expectPage("/ledger/accounts?key=xyz", "Invalid key")
	if a := s.get("/ledger/accounts?after=nonsense"); a.status != http.StatusConflict {
		t.Errorf("invalid page token: status %d, want 409", a.status)
	}
}

func TestAccountAndItsProof(t *testing.T) {
	t.Parallel()
	s, m, all := newLedgerFixture(t, nil)
	a, _ := m.state.Account(public(all.slashedWorker))
	s.expectSafeText(linkAccount(public(all.slashedWorker)), "In good standing", formatMoney(a.Balance), formatMoney(a.Stake), formatMoney(a.Slashed), "48.4 %", "Slashes 2 workers",
		"Verified", "3 of 4, 3 needed", "the key is present", "shardy ledger proof "+hexOf(public(all.slashedWorker)), "the worker with this key")
	// The stake is released unbonding_blocks after block 7, in which it was withdrawn.
	s.expectSafeText(linkAccount(public(s.sim.workers[5])), "Unbonding", "400", "12\u202f007")
	s.expectSafeText(linkAccount(public(m.keys[4])), "Tombstoned", "Proves that validator "+narrate.ShortHex(public(m.keys[4])))
	s.expectSafeText(linkAccount(public(m.keys[0])), "Account north", "It is a validator. It is this orchestrator's account.")
	s.expectSafeText(linkAccount(public(seedKey(999))), "No account", "the key is absent", "Verified", "No recent transactions")
	for _, path := range []string{"/ledger/accounts/xyz", "/ledger/accounts/00", "/ledger/accounts/" + strings.Repeat("00", 33)} {
		if a := s.get(path); a.status != http.StatusNotFound {
			t.Errorf("%s: %d", path, a.status)
		}
	}
}

// forgingLedger is a Ledger that tampers with the proofs that it returns.
type forgingLedger struct {
	*fakeLedger
	tamper func(*operatorv1.GetProofResponse)
}

func (f forgingLedger) GetProof(ctx context.Context, req *operatorv1.GetProofRequest) (*operatorv1.GetProofResponse, error) {
	res, err := f.fakeLedger.GetProof(ctx, req)
	if err == nil {
		res = proto.CloneOf(res)
		f.tamper(res)
	}
	return res, err
}

func TestForgedProofIsShownAsInvalid(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	f := &forgingLedger{}
	s, m, all := newLedgerFixture(t, func(d *Deps) {
		f.fakeLedger = d.Ledger.(*fakeLedger)
		d.Ledger = f
	})
	other := seal.AccountKey(public(seedKey(1)))
	for name, spoil := range map[string]func(*operatorv1.GetProofResponse){
		"another value":   func(r *operatorv1.GetProofResponse) { r.Proof.Value = append(r.Proof.Value, 0x18, 1) },
		"another key":     func(r *operatorv1.GetProofResponse) { r.Proof = m.state.Prove(other) },
		"missing sibling": func(r *operatorv1.GetProofResponse) { r.Proof.Siblings = r.Proof.Siblings[1:] },
		"too few signatures": func(r *operatorv1.GetProofResponse) {
			c := &ledgerv1.Certificate{}
			if err := proto.Unmarshal(r.Certificate, c); err != nil {
				t.Fatal(err)
			}
			c.Signatures = c.Signatures[:2]
			r.Certificate, _ = proto.Marshal(c)
		},
		"invalid signatures": func(r *operatorv1.GetProofResponse) {
			c := &ledgerv1.Certificate{}
			if err := proto.Unmarshal(r.Certificate, c); err != nil {
				t.Fatal(err)
			}
			for _, s := range c.Signatures {
				s.Signature[0] ^= 1
			}
			r.Certificate, _ = proto.Marshal(c)
		},
	} {
		f.tamper = spoil
		body := s.expectPage(linkAccount(public(all.slashedWorker)))
		if text := textOf(body); !strings.Contains(text, "Invalid") || strings.Contains(text, "Verified") {
			t.Errorf("%s: the forged proof was accepted", name)
		}
	}
}

func TestBlocks(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, m, all := newLedgerFixture(t, nil)
	s.expectPage("/ledger/blocks", linkBlock(74), linkBlock(25), `rel="next"`)
	s.expectPage("/ledger/blocks?after=25", linkBlock(24), linkBlock(0), `rel="first"`)
	s.expectSafeText("/ledger/blocks/74", "Block 74", "Quorum verified", "3 of 4, 3 needed", "south not in the certificate", "No transaction", "version 3")
	if body := s.expectPage("/ledger/blocks/74"); strings.Contains(body, `rel="next"`) || !strings.Contains(body, linkBlock(73)) {
		t.Error("the latest block links to a next block, or does not link to its parent")
	}
	s.expectSafeText("/ledger/blocks/10", "Signed by validator set version 1", "5 signatures", "1 × equivocation")
	s.expectSafeText("/ledger/blocks/0", "This is the genesis block", "The genesis block is not signed")
	s.expectSafeText("/ledger/blocks/9", "Committed with 3 transactions, of which 2 failed and changed nothing but the fee", "Insufficient balance", "Done")
	s.expectPage("/ledger/blocks/14", "130 × transfer", `rel="next"`)
	s.expectPage("/ledger/blocks/14?after=100", linkTransaction(all.many, 14), `rel="first"`)
	if a := s.get("/ledger/blocks/" + hex.EncodeToString(m.blocks[10].hash)); a.status != http.StatusOK || !strings.Contains(a.body, "Block 10") {
		t.Errorf("a block by its hash: %d", a.status)
	}
	for _, path := range []string{"/ledger/blocks/75", "/ledger/blocks/xyz", "/ledger/blocks/-1", "/ledger/blocks/" + strings.Repeat("00", 32)} {
		if a := s.get(path); a.status != http.StatusNotFound {
			t.Errorf("%s: %d", path, a.status)
		}
	}
}

func TestTransactionDescriptions(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, _, all := newLedgerFixture(t, nil)
	at := func(id []byte) string { return "/ledger/transactions/" + hexOf(id) }
	w := s.sim
	s.expectSafeText(at(all.settlement), "Executed in block 2, all 2 actions atomically", "Locks 10 for job "+all.paidJob, "Pays 2 workers for job", "0.0512", "2 agree, 0 contradicted",
		shortKey(public(w.workers[0])), shortKey(public(w.workers[6])), "2 % of the payment goes to the treasury")
	s.expectPage(at(all.settlement), linkJob(all.paidJob), linkAccount(public(w.workers[6])), linkBlock(2))
	wrong := checksumOf(signedResult("x", all.slashedWorker, 0, 498_123))
	s.expectSafeText(at(all.slash), "Slashes 2 workers for wrong results", "contradicted "+shortKey(wrong[:])+" 2 signed results", "agree", "4 agree, 2 contradicted",
		// The penalty is 1 % of a stake of 2,100. The other worker's penalty was voided.
		"Confirmed by the referee yes", "Frozen", "21", "Closed distributed, or voided")
	s.expectSafeText(at(all.votes), "voted for two blocks at height", "First vote", "Second vote")
	s.expectSafeText(at(all.checkpoints), "signed two different logs of the same size", "First checkpoint", "Second checkpoint", "shardy/")
	s.expectSafeText(at(all.results), "signed two different results for one task", "First result", "Second result")
	s.expectSafeText(at(all.anchor), "Anchors its log at a size of 8\u202f120")
	s.expectSafeText(at(all.void), "Voids the penalty of "+narrate.ShortHex(public(w.workers[2]))+" for job", "Approved by", "north", "east")
	s.expectSafeText(at(all.validators), "Creates version 3 of the validator set: adds west.", "Approved by", "south signed")
	s.expectSafeText(at(all.refused), "Insufficient balance", "Rejected in block 9 at action 2 of 2", "It changed nothing but the fee", "1. Transfer ○ Rolled back", "2. Transfer ✕ Insufficient balance")
	s.expectSafeText(at(all.many)+"?block=14", "transaction 129 of the block")
	s.expectSafeText(at(all.batch), "all 64 actions atomically", "63 Locks 1 for job batched-31", "64 Pays 2 workers for job batched-31")
	s.expectSafeText("/ledger/transactions", "Pays for 32 jobs 32 × escrow, 32 × settlement")
	for _, path := range []string{at(all.many) + "?block=13", at(all.many) + "?block=999", "/ledger/transactions/00", at(make([]byte, 32))} {
		if a := s.get(path); a.status != http.StatusNotFound {
			t.Errorf("%s: %d", path, a.status)
		}
	}
	if a := s.get(at(all.many) + "?block=x"); a.status != http.StatusBadRequest {
		t.Errorf("non-numeric block parameter: status %d, want 400", a.status)
	}
	s.expectPage("/ledger/transactions", hexOf(all.many), `rel="next"`)
	s.expectPage("/ledger/transactions?job="+all.paidJob, hexOf(all.settlement))
	s.expectPage("/ledger/transactions?account="+hexOf(public(all.slashedWorker)), hexOf(all.slash))
	s.expectPage("/ledger/transactions?account=xyz", "64 hexadecimal digits")
	s.expectPage("/ledger/transactions?job=nobody", "No matching transactions")
}

func TestLedgerSummaryReportsAHalt(t *testing.T) {
	set := &ledgerv1.ValidatorSet{Validators: []*ledgerv1.Validator{{Key: []byte{1}, Name: "anna"}, {Key: []byte{2}, Name: "bert"}}}
	for want, c := range map[string]*operatorv1.ConsensusStatus{
		"has waited for 1m40s":        {Role: "validator", Stalled: true, PendingSeconds: 100.5},
		"awaits the upgrade of bert.": {Role: "validator", Stalled: true, Awaited: [][]byte{{2}}},
		"does not vote: a reason":     {Role: "observer", NotVoting: "a reason"},
	} {
		text, tone := ledgerSummary(&operatorv1.GetLedgerResponse{Consensus: c, Validators: set})
		if !strings.Contains(fmt.Sprint(text), want) || tone == toneVerified {
			t.Errorf("got %v with the tone %v, want a warning with %q", text, tone, want)
		}
	}
}

func TestMeshPage(t *testing.T) {
	t.Parallel()
	s, _, _ := newLedgerFixture(t, nil)
	text := s.expectSafeText("/mesh", "3 peers connected, including 2 of the 3 other validators", "41 ms", "−3.5", "4 behind", "lisbon", "inbound", "shardy.blockchain.transactions.v1",
		"120\u202f422", "/dns4/north.example/tcp/7430", "/api/libp2p/bootstrap")
	if i, j := strings.Index(text, "east validator"), strings.Index(text, "lisbon observer"); i < 0 || j < i {
		t.Error("validators are not listed first")
	}
	for _, c := range []struct {
		m    *operatorv1.GetMeshResponse
		want string
		tone tone
	}{
		{&operatorv1.GetMeshResponse{Validator: true, Validators: 1}, "the only validator", toneVerified},
		{&operatorv1.GetMeshResponse{Validators: 4}, "No peers are connected. Pass", toneDead},
		{&operatorv1.GetMeshResponse{Validators: 1, ValidatorsReached: 1, Peers: []*operatorv1.MeshPeer{{}}}, "all 1 other validators", toneVerified},
	} {
		if summary, tone := meshSummary(c.m); !strings.Contains(summary.String(), c.want) || tone != c.tone {
			t.Errorf("%v: %s (%s)", c.m, summary, tone)
		}
	}
}

func TestJobsAndWorkersLinkToTheLedger(t *testing.T) {
	t.Parallel()
	s, _, all := newLedgerFixture(t, nil)
	s.expectPage(linkJob(all.paidJob), "settled in block 2", linkBlock(2))
	s.expectSafeText(linkJob(all.lockedJob), "4 in escrow since block 3")
	s.expectPage(linkJob(all.unpaidJob), "not settled", "/ledger/transactions?job="+all.unpaidJob)
	s.expectSafeText("/", "Ledger height 74")
	if text := s.expectSafeText(linkJob(all.openJob)); strings.Contains(text, "settled") {
		t.Error("the page of an open job mentions settlement")
	}
	s.expectPage(linkWorker(public(all.slashedWorker)), linkAccount(public(all.slashedWorker)))
	s.expectPage(linkAccount(public(all.slashedWorker)), linkWorker(public(all.slashedWorker)))
}

func TestWithoutMesh(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	id := s.sim.submit(nil)
	s.waitForModel()
	for _, path := range []string{"/ledger", "/ledger/accounts", linkAccount(make([]byte, 32)), "/ledger/blocks", "/ledger/blocks/1", "/ledger/transactions", "/ledger/transactions/" + strings.Repeat("00", 32), "/mesh"} {
		if a := s.get(path); a.status != http.StatusNotFound || !strings.Contains(a.body, "runs without --mesh") {
			t.Errorf("%s: %d\n%s", path, a.status, a.body)
		}
	}
	for _, path := range []string{"/", linkJob(id), linkWorker(s.sim.key(0))} {
		if a := s.get(path); strings.Contains(a.body, `href="/ledger`) || strings.Contains(a.body, `href="/mesh`) {
			t.Errorf("%s links to the ledger or mesh although there is none", path)
		}
	}
}

// Every logged-in viewer may see the ledger, but only staff may see the mesh and the workers.
func TestTheLedgerIsPublic(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, _, all := newLedgerFixture(t, func(d *Deps) { d.Access = testTokens })
	if a := s.get("/ledger"); !strings.HasPrefix(a.path, "/login") {
		t.Errorf("without a login: %d at %s", a.status, a.path)
	}
	s.login("other-token")
	for _, path := range []string{"/ledger", "/ledger/accounts", "/ledger/blocks", "/ledger/blocks/2", "/ledger/transactions", "/ledger/transactions/" + hexOf(all.slash), linkAccount(public(all.slashedWorker))} {
		if body := s.expectPage(path); strings.Contains(body, linkWorkers()) || strings.Contains(body, linkMesh()) {
			t.Errorf("%s shows a client links to workers or the mesh", path)
		}
	}
	if a := s.get("/mesh"); a.status != http.StatusForbidden {
		t.Errorf("a client sees the mesh: %d", a.status)
	}
	// The job belongs to another tenant, so the page shows its ID without a link.
	body := s.expectPage("/ledger/transactions/"+hexOf(all.settlement), all.paidJob)
	if strings.Contains(body, linkJob(all.paidJob)) {
		t.Error("a client is shown a link to another tenant's job")
	}
}
