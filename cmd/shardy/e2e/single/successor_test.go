package single

import (
	"bytes"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/pay"
)

// A ledgerSite is an orchestrator on a ledger whose genesis file it shares with others.
type ledgerSite struct{ *site.Site }

func newLedgerSite(t *testing.T, genesis string) ledgerSite {
	s := site.New(t, site.QuickPolicy(), "--mesh", "--mesh-genesis", genesis, "--mesh-heartbeat", "500ms",
		"--mesh-listen", "/ip4/"+strings.Replace(site.FreeAddress(t), ":", "/tcp/", 1), "--anchor-every", "1s")
	s.Addr = site.FreeAddress(t)
	s.MustRun("genesis", "key", "--data-dir", s.Dir)
	return ledgerSite{s}
}

type ledgerStatus struct {
	Height    int
	Block     string
	Consensus struct {
		Role      string
		Stalled   bool
		NotVoting string `json:"not_voting"`
	}
	Settlement struct {
		Anchored   int
		Unanchored string
	}
}

func (s ledgerSite) status() (status ledgerStatus) {
	s.RunJSON(0, "ledger", "status").JSON(s.T, &status)
	return status
}

func (s ledgerSite) terms() (terms pay.Terms) {
	res, err := http.Get(s.URL() + pay.Path + "?worker=" + strings.Repeat("ab", 32))
	s.Must(err)
	defer res.Body.Close()
	s.Must(json.NewDecoder(res.Body).Decode(&terms))
	return terms
}

func (s ledgerSite) transfer() {
	s.MustRun("ledger", "transfer", strings.Repeat("ab", 32), "1", "--key", s.Dir)
}

// TestLedgerContinuesAfterItsQuorumIsLost loses the only validator for good while another operator pays for jobs.
func TestLedgerContinuesAfterItsQuorumIsLost(t *testing.T) {
	for _, rules := range []string{"1", "2"} {
		t.Run("rules "+rules, func(t *testing.T) { continueLedger(t, rules) })
	}
}

func continueLedger(t *testing.T, rules string) {
	soaktest.SkipShort(t)
	if rules == "1" {
		soaktest.Only(t)
	}
	t.Parallel()
	dir := t.TempDir()
	genesis, next := filepath.Join(dir, "genesis"), filepath.Join(dir, "next")
	lost, payer, follower := newLedgerSite(t, genesis), newLedgerSite(t, genesis), newLedgerSite(t, genesis)
	create := func(balance, to string) {
		lost.MustRun("genesis", "create", "--chain", "lab", "--rules", rules, "--validator", lost.Dir, "-o", to,
			"--endow", lost.Dir+"=100000,20000", "--endow", payer.Dir+"="+balance)
	}
	create("5000", genesis)
	lost.Start()
	payer.Flags = append(payer.Flags, "--mesh-bootstrap", lost.URL())
	payer.Start()
	follower.Flags = append(follower.Flags, "--mesh-observe", "--mesh-bootstrap", payer.URL())
	follower.Start()
	worker := filepath.Join(payer.LogDir, payer.StartWorkers(2)[0].Name+".key")
	tasks := site.SmallTasks(site.Rand(t), 3)
	primes := payer.AdmitModule("primes", tasks[0].Chunk())
	settled := func(s ledgerSite, against string) string {
		return regexp.MustCompile(`\d+ settled`).FindString(s.Shardy("worker", "balance", "--key-file", worker, "--genesis", against).Out)
	}
	payer.Submit(primes, "paid", tasks[:1], nil)
	payer.Poll("the first job is paid", func() bool { return settled(payer, genesis) == "1 settled" })

	create("6000", next)
	if r := payer.Shardy("ledger", "balance", worker, "--genesis", next); r.Code == 0 {
		t.Errorf("a balance was verified against another genesis with the same name and validators: %+v", r)
	}

	lost.Stop()
	payer.Submit(primes, "unpaid", tasks[1:2], nil)
	payer.AwaitVerified(tasks[1:2])
	payer.Poll("the halt is reported", func() bool { return payer.status().Consensus.Stalled })
	if out := payer.MustRun("ledger", "status").Out; !strings.Contains(out, "STALLED") || strings.Contains(out, "up to date") {
		t.Errorf("the status of a halted ledger is %s", out)
	}
	if age := payer.Metrics(payer.Addr)["shardy_ledger_pending_age_seconds"]; age < 10 {
		t.Errorf("the oldest pending transaction has the age %g s, want at least 20 heartbeats", age)
	}
	payer.Poll("the log and the workers' terms report the halt", func() bool {
		return payer.terms().Stalled && strings.Contains(strings.Join(payer.Group.LastLines("orchestrator", 100), "\n"), "has stalled")
	})
	follower.Poll("both have the last block", func() bool { return follower.status().Block == payer.status().Block })
	derive := func(from ledgerSite, to string) site.Result {
		return from.Shardy("genesis", "continue", "--data-dir", from.Dir, "--chain", "lab-2", "--validator", payer.Dir, "--min-stake", "0", "-o", to)
	}
	if r := derive(payer, next); r.Code != 4 {
		t.Errorf("the directory of a running orchestrator: %+v", r)
	}
	payer.Stop()
	follower.Stop()
	derive(follower, next)
	derive(payer, genesis)
	first, _ := os.ReadFile(genesis)
	if second, _ := os.ReadFile(next); !bytes.Equal(first, second) {
		t.Fatal("two operators derive different files")
	}

	payer.Flags = payer.Flags[:len(payer.Flags)-2]
	payer.Start()
	follower.Start()
	payer.Poll("the job of the halt is paid", func() bool { return settled(follower, genesis) == "2 settled" })
	payer.Submit(primes, "new", tasks[2:], nil)
	payer.AwaitVerified(tasks[2:])
	payer.Poll("the new job is paid", func() bool { return settled(follower, genesis) == "3 settled" })
	payer.transfer()
	if got := settled(payer, genesis); got != "3 settled" {
		t.Errorf("the worker has %s for 3 jobs", got)
	}
	follower.MustRun("ledger", "verify", "--genesis", genesis)
	payer.MustRun("worker", "receipts", "--check", "--key-file", worker, "--genesis", genesis)
}

// TestRestoredSoleValidatorContinuesItsFollowersChain restores a backup that lacks the last blocks, and gives
// --mesh-fresh-log while the follower that has them is down.
func TestRestoredSoleValidatorContinuesItsFollowersChain(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	genesis, to := filepath.Join(t.TempDir(), "genesis"), filepath.Join(t.TempDir(), "backups")
	s, follower := newLedgerSite(t, genesis), newLedgerSite(t, genesis)
	s.MustRun("genesis", "create", "--chain", "lab", "--validator", s.Dir, "--endow", s.Dir+"=100000,20000", "-o", genesis)
	s.Start()
	follower.Flags = append(follower.Flags, "--mesh-observe", "--mesh-bootstrap", s.URL())
	follower.Start()
	s.Poll("the log is anchored", func() bool { return s.status().Settlement.Anchored > 0 })
	s.MustRun("backup", to)
	s.transfer()
	s.transfer()
	follower.Poll("the follower has the later blocks", func() bool { return follower.status().Block == s.status().Block })
	s.Stop()
	last := follower.status()
	follower.Stop()

	s.Must(os.RemoveAll(s.Dir))
	s.MustRun("restore", to, "--data-dir", s.Dir)
	s.Flags = append(s.Flags, "--mesh-fresh-log", "--mesh-bootstrap", follower.URL())
	s.Start()
	s.Poll("the validator awaits its follower", func() bool { return strings.Contains(s.status().Consensus.NotVoting, follower.URL()) })
	if height := s.status().Height; height == 0 || height >= last.Height {
		t.Fatalf("the restored chain has %d blocks, want some of the follower's %d", height, last.Height)
	}
	follower.Start()
	s.Poll("the validator votes", func() bool { return s.status().Consensus.Role == "validator" })
	s.transfer()
	follower.Poll("the follower accepts the new blocks", func() bool { return follower.status().Block == s.status().Block })
	s.Poll("the restored log is anchored", func() bool {
		r := s.MustRun("ledger", "proof", "--anchor", s.Dir, "--genesis", genesis, "-o", filepath.Join(s.LogDir, "proof"))
		return strings.Contains(r.Out, "restored from")
	})
}
