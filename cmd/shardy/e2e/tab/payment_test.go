package tab

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A tab and a native worker wait until their operator has funds, work, and pay into one account.
func TestWorkersPayIntoOneAccount(t *testing.T) {
	soaktest.SkipShort(t)
	browser := browsertest.Start(t)
	s := site.New(t, site.QuickPolicy())
	savings := filepath.Join(s.LogDir, "savings.key")
	genesis := filepath.Join(s.LogDir, "genesis")
	var payout struct{ Address string }
	s.RunJSON(0, "ledger", "address", savings, "--create").JSON(t, &payout)
	s.MustRun("genesis", "key", "--data-dir", s.Dir)
	s.MustRun("genesis", "create", "--chain", "lab", "--validator", s.Dir+"@anna", "-o", genesis,
		"--endow", s.Dir+"=0.001,20000", "--endow", savings+"=10.0001,5000")
	s.Flags = append(s.Flags, "--mesh", "--mesh-genesis", genesis, "--mesh-listen", "/ip4/127.0.0.1/tcp/0",
		"--price-most", "1000")
	s.Start()

	native := s.StartWorker("native", s.Addr, "--payout", payout.Address, "--genesis", genesis)
	tab := join(s, browser)
	awaitText(tab, "state-why", "cannot pay")
	tab.Await(`document.getElementById("save-payment").checkVisibility()`)
	s.AwaitAdmitted(native)
	s.Poll("the native worker's objection", func() bool {
		return strings.Contains(strings.Join(s.Group.LastLines(native.Name, 50), "\n"), "cannot pay")
	})

	s.Poll("no worker asks for tasks", func() bool {
		status, err := s.System.GetStatus(s.Context(), &operatorv1.GetStatusRequest{})
		s.Must(err)
		var idle uint32
		for _, tier := range status.Workers {
			idle += tier.Idle
		}
		return idle == 0
	})

	s.MustRun("ledger", "transfer", s.Dir, "10", "--key", savings)
	s.AwaitIdle(2)
	tasks := site.SmallTasks(site.Rand(t), 20)
	s.Submit(s.AdmitModule("primes", site.Task{Low: 2, High: 100}.Chunk()), "paid", tasks, nil)
	s.AwaitVerified(tasks)
	awaitText(tab, "balance", "0.0196")

	browsertest.Say[any](tab, `confirm = (text) => { globalThis.asked = text; return false };
		document.getElementById("new-key").click(); null`)
	tab.Await(`globalThis.asked?.includes("holds 0.0196 units")`)
	savePayment(tab, "payout", strings.Repeat("0", 8)+payout.Address[8:])
	awaitText(tab, "payment-error", "checksum")
	savePayment(tab, "payout", payout.Address)
	awaitText(tab, "payout-state", "Sent 0.0195 units")
	savePayment(tab, "min-price", "11")
	awaitText(tab, "state-why", "below your minimum")

	s.Must(native.Stop(t.Context())) // A small balance is forwarded only now.
	s.Poll("the native worker's payout", func() bool { return accountOf(s, native.Key).Balance == 0 })
	if earned := accountOf(s, native.Key).Earned; earned != 19_600 {
		t.Errorf("the worker earned %d, want 19600, without a bonus for the payout account's stake", earned)
	}
	// The native worker pays a fee of 100 for each of its transfers, of which there are at most ten.
	if balance := accountOf(s, payout.Address).Balance; balance < 38_100 || balance > 39_000 {
		t.Errorf("the payout account has %d, want the pay of both workers less the fees", balance)
	}
	s.MustRun("ledger", "verify", "--genesis", genesis)
	tab.Await(`Number(document.getElementById("receipts").textContent) >= 1`)
	file := tab.Download(`document.getElementById("save-receipts").click()`, keyOf(tab)[:16]+".receipts")
	s.MustRun("worker", "receipts", "--check", "--genesis", genesis, "--receipts-dir", file)
	s.MustRun("worker", "receipts", "--check", "--genesis", genesis, "--key-file", filepath.Join(s.LogDir, "native.key"))
}

type account struct {
	Balance uint64
	Earned  uint64
}

func accountOf(s *site.Site, name string) account {
	s.Helper()
	var answer struct{ Account account }
	s.RunJSON(0, "ledger", "balance", name).JSON(s.T, &answer)
	return answer.Account
}

func awaitText(tab *browsertest.Tab, id, text string) {
	tab.Helper()
	tab.Await(fmt.Sprintf(`document.getElementById(%q).textContent.includes(%q)`, id, text))
}

func savePayment(tab *browsertest.Tab, id, value string) {
	tab.Helper()
	const script = `document.getElementById(%q).value = %q; document.getElementById("save-payment").click(); null`
	browsertest.Say[any](tab, fmt.Sprintf(script, id, value))
}
