package federation

import (
	"crypto/ed25519"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// releasedVariable names the environment variable with the path of a shardy that was built at 04078c50.
const releasedVariable = "RELEASED_SHARDY"

// startReleasedWorkers starts two worker processes with the operator's present binary.
func (o *operator) startReleasedWorkers() {
	o.Helper()
	for _, name := range []string{"worker-a", "worker-b"} {
		o.Must(os.WriteFile(filepath.Join(o.LogDir, name+".settings.json"), []byte(`{"on-battery": true}`), 0o600))
		_, err := o.Group.Start(name, "worker", "--server", o.URL(), "--key-file", filepath.Join(o.LogDir, name+".key"),
			"--sandboxes", "1", "--mflops", "300", "--memory", "64", "--nice", "0")
		o.Must(err)
	}
	o.AwaitIdle(2)
}

// TestUpgradeFromRelease upgrades the four validators of a released ledger one by one, while jobs are
// paid and clients send transfers. A released follower and released workers must keep working,
// and nothing may be lost or paid twice.
func TestUpgradeFromRelease(t *testing.T) {
	soaktest.Only(t)
	soaktest.NeedExtra(t, soaktest.Variable(releasedVariable))
	t.Parallel()
	f := newFederation(t, federationConfig{validators: 4, clients: 8, observers: []string{"follower"}})
	validators, follower := f.operators[:4], f.operators[4]
	for _, o := range f.operators {
		o.Group.Binary = os.Getenv(releasedVariable)
	}
	f.launch(f.operators...)
	f.awaitVoting(validators...)
	rng := site.Rand(t)
	payers := []*operator{validators[0], validators[2], follower}
	for _, o := range payers {
		o.startReleasedWorkers()
	}
	work := f.startWorkloads(t.Context(), rng, 10, payers...)
	tr := f.startTraffic(100*time.Millisecond, f.operators...)
	follower.awaitHeight(5)

	upgrade := func(o *operator) {
		f.kill(o)
		o.Group.Binary = site.Binary
		f.launch(o)
	}
	upgrade(validators[0])
	validators[0].awaitHeight(validators[1].height() + 5) // The other three are still a quorum.
	upgrade(validators[1])
	upgrade(validators[2])
	for _, o := range validators[:3] {
		o.Poll(o.name+" awaits only the last validator", func() bool {
			awaited := o.ledgerStatus().GetConsensus().GetAwaited()
			return len(awaited) == 1 && validators[3].public().Equal(ed25519.PublicKey(awaited[0]))
		})
	}
	upgrade(validators[3])
	follower.awaitHeight(validators[3].height() + 20)
	f.kill(validators[1])
	follower.awaitHeight(follower.height() + 5)
	f.launch(validators[1])

	f.awaitVerified(work)
	tr.finish(f.operators...)
	f.checkPaidOnce(work)
	f.checkRunning(f.operators...)
}
