package demo_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/demo"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestFederationDemo runs the demo with four operators and checks its summary: there is one chain,
// every job is paid for by its operator, and only the dishonest worker is slashed.
func TestFederationDemo(t *testing.T) {
	soaktest.Only(t)
	soaktest.SkipRace(t)
	dir := filepath.Join(t.TempDir(), "demo")
	r := site.Command(t, nil, "demo", "--orchestrators", "4", "--quick", "--json", "--data-dir", dir)
	if r.Code != 0 {
		t.Fatalf("exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
	}
	var sum demo.FederationSummary
	r.JSON(t, &sum)
	t.Logf("%d jobs, %d blocks, %.1f s", sum.Jobs, sum.Height, sum.Seconds)
	if sum.Orchestrators != 4 || sum.Jobs < 50 || sum.Verified != sum.Jobs || sum.Paid != uint64(sum.Jobs) || sum.Refused != 0 ||
		sum.WrongResults+sum.DeadLettered+sum.Divergences != 0 || sum.Mismatches == 0 || sum.Height == 0 || len(sum.StateRoot) != 64 {
		t.Errorf("%s", r.Out)
	}
	if sum.SharedResults == 0 {
		t.Error("no worker computed for another operator")
	}
	const initialBalance = 50_000 * 1_000_000 // of an orchestrator, in micro-units
	kinds := map[string]int{}
	var results, spent, earned uint64
	for _, h := range sum.Accounts {
		kinds[h.Kind]++
		results += h.Settled
		earned += h.Earned
		if h.Kind == "orchestrator" {
			spent += initialBalance - h.Balance
		}
		if liar := h.Kind == "liar"; liar != (h.Slashed > 0) || liar != (h.Contradicted > 0) {
			t.Errorf("%s (%s): exactly the dishonest worker must be contradicted and slashed: %+v", h.Name, h.Kind, h)
		}
		if worked := h.Kind == "honest"; worked != (h.Settled > 0) || worked != (h.Earned > 0) {
			t.Errorf("%s (%s): exactly the honest workers must be paid: %+v", h.Name, h.Kind, h)
		}
		if h.Signatures < 3 || h.ProvenAt == 0 {
			t.Errorf("%s: account proven at height %d with %d signatures, want a block with at least 3", h.Name, h.ProvenAt, h.Signatures)
		}
	}
	if kinds["orchestrator"] != 4 || kinds["liar"] != 1 || kinds["honest"] < 8 {
		t.Errorf("unexpected number of accounts by kind: %v", kinds)
	}
	if results < 2*uint64(sum.Jobs) { // Every job has at least two agreeing replicas.
		t.Errorf("only %d results were paid for in %d jobs", results, sum.Jobs)
	}
	if earned == 0 || spent <= earned { // The treasury receives a share of each payment.
		t.Errorf("orchestrators spent %d, workers earned %d", spent, earned)
	}
	again := site.Command(t, nil, "demo", "--orchestrators", "4", "--quick", "--data-dir", dir)
	if again.Code != 2 || !strings.Contains(again.ErrOut, "already contains a demo") || again.Out != "" {
		t.Errorf("second run in the same directory: exit %d, want 2\n%s%s", again.Code, again.Out, again.ErrOut)
	}
}

func TestFederationDemoRejectsInvalidFlags(t *testing.T) {
	soaktest.SkipShort(t)
	for _, args := range []string{"2", "3", "0", "-4", "8", "many", "4 --liars 2", "4 --workers 9", "4 --log server"} {
		dir := filepath.Join(t.TempDir(), "demo")
		r := site.Command(t, nil, append([]string{"demo", "--data-dir", dir, "--orchestrators"}, strings.Fields(args)...)...)
		if r.Code != 2 || r.ErrOut == "" || r.Out != "" {
			t.Errorf("demo --orchestrators %s: exit %d\n%s%s", args, r.Code, r.Out, r.ErrOut)
		}
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("demo --orchestrators %s: the data directory was created", args)
		}
	}
}
