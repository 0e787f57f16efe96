package federation

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/claim"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// jobsOf returns the jobs of one of the operator's ranges.
func (o *operator) jobsOf(r *ledgerv1.RangeSettlement) (jobs []string) {
	o.Helper()
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	fetch := func(hash []byte) []byte {
		res, err := operatorv1connect.NewVerdictServiceClient(client, o.URL()).GetVerdicts(o.Context(), &operatorv1.GetVerdictsRequest{Hash: hash})
		o.Must(err)
		return res.Content
	}
	for hash := range slices.Chunk(fetch(r.Root), sha256.Size) {
		page, err := claim.DecodePage(fetch(hash))
		o.Must(err)
		for _, v := range page.Verdicts {
			jobs = append(jobs, v.Job)
		}
	}
	return jobs
}

// switchRules switches the ledger to the latest rules with the commands that an operator uses.
func (f *federation) switchRules(validators ...*operator) {
	f.Helper()
	file, first := filepath.Join(f.dir, "switch"), validators[0]
	if out := first.MustRun("ledger", "rules", "propose", "-o", file).Out; !strings.Contains(out, "Upgrade every orchestrator") {
		f.Errorf("the proposal has no warning:\n%s", out)
	}
	for _, o := range validators {
		o.MustRun("ledger", "rules", "approve", file, "--key", o.Dir, "--yes")
	}
	first.MustRun("ledger", "rules", "submit", file, "--key", first.Dir)
}

// account returns an account as the operator proves it.
func (o *operator) account(key []byte) *ledgerv1.Account {
	o.Helper()
	a := new(ledgerv1.Account)
	o.Must(proto.Unmarshal(o.provenValue(accountProofRequest(key), seal.AccountKey(key)), a))
	return a
}

// TestSwitchAndKillsPayEveryJobOnce switches the rules under load, kills the paying orchestrator, and removes
// its settlement state.
func TestSwitchAndKillsPayEveryJobOnce(t *testing.T) {
	t.Parallel()
	f := startFederation(t, federationConfig{validators: 1, workers: 3, flags: []string{"--anchor-every", "1s"}})
	o, rng := f.operators[0], site.Rand(t)
	work, primes := &workload{operator: o}, o.admitPrimes()
	rounds := soaktest.Size(3, 3, 8)
	for round := range rounds + 1 {
		tasks := site.SmallTasks(rng, 100)
		o.Submit(primes, fmt.Sprint("round ", round), tasks, nil)
		work.tasks = append(work.tasks, tasks...)
		if round == 0 {
			f.switchRules(o)
		}
		if round < rounds {
			time.Sleep(time.Duration(rng.IntN(2000)) * time.Millisecond) // Kill at a random moment.
			f.kill(o)
			if round == 1 {
				o.Must(os.Remove(filepath.Join(o.Dir, "mesh", "settlement")))
			}
			f.launch(o)
		}
		o.AwaitVerified(tasks)
	}
	f.checkPaidOnce([]*workload{work})
	if r := o.summarizeChain(o.height()); len(r.ranges) == 0 {
		t.Error("no job was paid in a range")
	}
}

// checkReceipts runs "worker receipts --check", which must accuse nobody, and counts the verdicts.
func (o *operator) checkReceipts(binary, worker string) map[string]int {
	o.Helper()
	cmd := exec.CommandContext(o.Context(), binary, "worker", "receipts", "--check", "--limit", "0", "--address", o.URL(),
		"--genesis", o.fed.genesisFile(), "--receipts-dir", filepath.Join(o.LogDir, worker+".receipts"))
	cmd.Env = append(os.Environ(), "HOME="+o.LogDir, "XDG_CONFIG_HOME=")
	out, err := cmd.CombinedOutput()
	verdicts := map[string]int{}
	for line := range strings.Lines(string(out)) {
		for _, verdict := range []string{"paid", "restored", "undisclosed", "open", "unknown"} {
			if fields := strings.Fields(line); slices.Contains(fields, "recorded") && slices.Contains(fields, verdict) {
				verdicts[verdict]++
			}
		}
	}
	// A restore loses the verdicts of earlier ranges. The check then reports that they are unavailable, which is no accusation.
	const exitUnavailable = 5
	want := 0
	if verdicts["undisclosed"] > 0 {
		want = exitUnavailable
	}
	if cmd.ProcessState.ExitCode() != want {
		o.Fatalf("the receipts of %s: %v, want exit code %d\n%s", worker, err, want, out)
	}
	return verdicts
}

// computeWith lets two new worker processes compute the tasks, and stops them when they are paid.
func (o *operator) computeWith(prefix string, tasks []*site.Task) (workers []*site.Worker) {
	o.Helper()
	for _, name := range []string{prefix + "-a", prefix + "-b"} {
		workers = append(workers, o.StartWorker(name, o.Addr, "--receipts-dir", filepath.Join(o.LogDir, name+".receipts")))
	}
	o.AwaitVerified(tasks)
	o.awaitSettlement()
	for _, w := range workers {
		o.Poll(w.Name+" has its receipts", func() bool { return o.HasAllReceipts(w.Key, filepath.Join(o.LogDir, w.Name+".receipts")) })
		w.Signal(syscall.SIGTERM)
		<-w.Done()
	}
	return workers
}

// TestRestoredOperatorPaysAndIsNotAccused restores an operator from a backup in which paid jobs are still open.
func TestRestoredOperatorPaysAndIsNotAccused(t *testing.T) {
	soaktest.Only(t)
	for name, c := range map[string]struct {
		rules ledger.Rules
		ahead bool
	}{
		"ranges":              {rules: ledger.RulesPerWorker},
		"single jobs":         {rules: ledger.RulesPerJob, ahead: true},
		"ranges with escrows": {rules: ledger.RulesPerWorker, ahead: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFederation(t, federationConfig{
				validators: 1, observers: []string{"payer"}, rules: c.rules, flags: []string{"--anchor-every", "1s", fmt.Sprint("--escrow-ahead=", c.ahead)},
			})
			o, rng := f.operators[1], site.Rand(t)
			f.launch(f.operators...)
			f.awaitVoting(f.operators[0])
			tasks, lost, primes := site.SmallTasks(rng, 10), site.SmallTasks(rng, 3), o.admitPrimes()
			o.Submit(primes, "kept", tasks, nil)
			backups := filepath.Join(f.dir, "backups")
			o.MustRun("backup", backups)
			first := o.computeWith("first", tasks)
			o.Submit(primes, "lost", lost, nil)
			escrowOf := func(task *site.Task) *ledgerv1.Escrow {
				e, place := new(ledgerv1.Escrow), &operatorv1.JobPlace{Orchestrator: o.public(), Job: task.ID}
				request := &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Escrow{Escrow: place}}
				o.Must(proto.Unmarshal(o.provenValue(request, seal.EscrowKey(o.public(), task.ID)), e))
				return e
			}
			o.Poll("the escrows are open", func() bool { return !c.ahead || escrowOf(lost[2]).Amount > 0 })

			f.kill(o)
			o.Must(os.RemoveAll(o.Dir))
			o.MustRun("restore", backups, "--data-dir", o.Dir)
			f.launch(o)
			second := o.computeWith("second", tasks)
			for _, w := range slices.Concat(first, second) {
				// A transfer gives the treasury no share.
				if got := o.account(mustHex(t, w.Key)).Balance; got < 10*980 || got > o.account(mustHex(t, first[0].Key)).Balance*100/98+10 {
					t.Errorf("%s has %d micro-units for ten results", w.Name, got)
				}
				verdicts := o.checkReceipts(site.Binary, w.Name)
				t.Logf("%s: %v", w.Name, verdicts)
				if c.rules == ledger.RulesPerWorker && slices.Contains(second, w) && verdicts["paid"] != len(tasks) {
					t.Errorf("the receipts of %s: %v", w.Name, verdicts)
				}
			}
			o.Poll("the lost escrows are being refunded", func() bool {
				return !c.ahead || !slices.ContainsFunc(lost, func(task *site.Task) bool { return escrowOf(task).RefundAt == 0 })
			})
		})
	}
}

func mustHex(t *testing.T, text string) ed25519.PublicKey {
	key, err := hex.DecodeString(text)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// TestReleasedProgramsOnLedgerWithRanges runs workers, clients and a follower of the release on a new ledger
// and on one that has switched.
func TestReleasedProgramsOnLedgerWithRanges(t *testing.T) {
	soaktest.Only(t)
	soaktest.NeedExtra(t, soaktest.Variable(releasedVariable))
	released := os.Getenv(releasedVariable)
	for name, rules := range map[string]ledger.Rules{"new": ledger.RulesPerWorker, "switched": ledger.RulesPerJob} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFederation(t, federationConfig{validators: 1, observers: []string{"follower"}, rules: rules})
			o, follower, rng := f.operators[0], f.operators[1], site.Rand(t)
			follower.Group.Binary = released
			f.launch(f.operators...)
			f.awaitVoting(o)
			if rules == ledger.RulesPerJob {
				f.switchRules(o)
			}
			const timeout = 30 * time.Second
			o.Group.Binary = released
			for _, name := range []string{"worker-a", "worker-b"} {
				o.Must(os.WriteFile(filepath.Join(o.LogDir, name+".settings.json"), []byte(`{"on-battery": true}`), 0o600))
				_, err := o.Group.Start(name, "worker", "--server", o.URL(), "--key-file", filepath.Join(o.LogDir, name+".key"),
					"--sandboxes", "1", "--mflops", "300", "--memory", "64", "--nice", "0", "--log-level", "info",
					"--receipts-dir", filepath.Join(o.LogDir, name+".receipts"), "--genesis", f.genesisFile(), "--pay-timeout", timeout.String())
				o.Must(err)
			}
			o.AwaitIdle(2)

			// A worker that sees no payment for the length of its timeout stops.
			work, primes := &workload{operator: o}, o.admitPrimes()
			for end := time.Now().Add(3 * timeout); time.Now().Before(end); {
				tasks := site.SmallTasks(rng, 20)
				o.Submit(primes, fmt.Sprint("after ", len(work.tasks)), tasks, nil)
				work.tasks = append(work.tasks, tasks...)
				o.AwaitVerified(tasks)
				o.awaitSettlement()
			}
			f.checkPaidOnce([]*workload{work})
			for _, name := range []string{"worker-a", "worker-b"} {
				if log := strings.Join(o.Group.LastLines(name, 1000), "\n"); strings.Contains(log, "stopped paying") || !strings.Contains(log, "offers pay") {
					t.Errorf("%s:\n%s", name, log)
				}
			}
			t.Logf("the released check of the receipts: %v", o.checkReceipts(released, "worker-a"))
			balance := exec.CommandContext(t.Context(), released, "ledger", "balance", filepath.Join(o.LogDir, "worker-a.key"),
				"--address", o.URL(), "--genesis", f.genesisFile())
			if out, err := balance.CombinedOutput(); err != nil || !strings.Contains(string(out), "signed by 1 of 1") {
				t.Errorf("the released client: %v\n%s", err, out)
			}
			log := strings.Join(follower.Group.LastLines("orchestrator", 1000), "\n")
			if follower.height() >= o.height() || !strings.Contains(log, "from a newer version") {
				t.Errorf("the released follower is at block %d of %d:\n%s", follower.height(), o.height(), log)
			}
		})
	}
}
