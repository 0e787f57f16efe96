package federation

import (
	"bytes"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// awaitNewLeader waits until the latest block of rest[0] has a proposer other than former, and
// returns how long that took.
func (f *federation) awaitNewLeader(former *operator, rest []*operator) time.Duration {
	f.Helper()
	begin := time.Now()
	rest[0].Poll("a new leader produces blocks", func() bool {
		res, err := rest[0].ledger.ListBlocks(f.Context(), &operatorv1.ListBlocksRequest{PageSize: 1})
		return err == nil && len(res.Blocks) == 1 && !bytes.Equal(res.Blocks[0].Header.Proposer, former.public())
	})
	return time.Since(begin).Round(10 * time.Millisecond)
}

// TestLeaderKilledUnderLoad kills successive leaders while clients send payments through all four
// orchestrators. The other three must continue, the killed one must recover from its data
// directory, and no acknowledged payment may be lost or duplicated.
func TestLeaderKilledUnderLoad(t *testing.T) {
	t.Parallel()
	f := startFederation(t, federationConfig{validators: 4, clients: 8})
	tr := f.startTraffic(50*time.Millisecond, f.operators...)
	for range soaktest.Size(1, 1, 3) {
		f.operators[0].awaitHeight(f.operators[0].height() + 10)
		leader := f.leader(f.operators...)
		rest := f.others(leader)
		f.kill(leader)
		took := f.awaitNewLeader(leader, rest)
		t.Logf("killed the leader %s; the others resumed after %s with the leader %s", leader.name, took, f.leader(rest...).name)
		for _, o := range rest {
			o.awaitHeight(rest[0].height() + 5)
		}
		begin := time.Now()
		f.launch(leader)
		f.awaitVoting(leader)
		leader.awaitHeight(rest[0].height())
		caughtUp := time.Since(begin)
		leader.awaitOwnVote()
		t.Logf("%s caught up %s after its restart and voted again after %s", leader.name, caughtUp.Round(10*time.Millisecond),
			time.Since(begin).Round(10*time.Millisecond))
	}
	tr.finish(f.operators...)
	f.checkRunning(f.operators...)
	f.checkAgreement(f.operators...)
}

// TestLeaderKilledWhileFollowerRestarts kills a follower, and kills the leader just after the
// follower has restarted. The quorum then needs the restarted follower.
func TestLeaderKilledWhileFollowerRestarts(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	f := startFederation(t, federationConfig{validators: 4, clients: 8})
	tr := f.startTraffic(50*time.Millisecond, f.operators...)
	for range 3 {
		f.operators[0].awaitHeight(f.operators[0].height() + 10)
		leader := f.leader(f.operators...)
		rest := f.others(leader)
		f.kill(rest[0])
		rest[1].awaitHeight(rest[1].height() + 10)
		begin := time.Now()
		f.launch(rest[0])
		up := time.Since(begin)
		f.kill(leader)
		t.Logf("%s was killed %s after the restart of %s; the others resumed after %s", leader.name, up.Round(10*time.Millisecond),
			rest[0].name, f.awaitNewLeader(leader, rest))
		f.launch(leader)
		f.awaitVoting(leader)
		leader.awaitOwnVote()
	}
	tr.finish(f.operators...)
	f.checkRunning(f.operators...)
	f.checkAgreement(f.operators...)
}

// TestLeaderPaused pauses the leader's process for three heartbeat timeouts. The others must
// continue without it. When it resumes, it still considers itself the leader and must catch up with
// the new view.
func TestLeaderPaused(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	f := startFederation(t, federationConfig{validators: 4, clients: 8})
	tr := f.startTraffic(50*time.Millisecond, f.operators...)
	f.operators[0].awaitHeight(10)
	leader := f.leader(f.operators...)
	rest := f.others(leader)
	f.freeze(leader)
	begin := time.Now()
	t.Logf("paused the leader %s; the others resumed after %s", leader.name, f.awaitNewLeader(leader, rest))
	time.Sleep(3*heartbeat() - time.Since(begin)) // This is the duration of the fault, not a wait for a condition.
	f.thaw(leader)
	begin = time.Now()
	leader.awaitHeight(rest[0].height())
	t.Logf("%s caught up %s after it was resumed", leader.name, time.Since(begin).Round(10*time.Millisecond))
	f.awaitVoting(leader)
	rest[0].awaitHeight(rest[0].height() + 10)
	tr.finish(f.operators...)
	f.checkRunning(f.operators...)
	f.checkAgreement(f.operators...)
}
