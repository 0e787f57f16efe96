package host

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
)

// withLender runs a test on a cluster of two members, of which the first owns all shards.
func withLender(t *testing.T, edit func(*Config), test func(u *testCluster, owner, lender *testMember)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 2, edit)
		defer u.close()
		time.Sleep(time.Second)
		owner, lender := u.members[0], u.members[1]
		owner.host.Place(allTo(owner, lender))
		lender.host.Place(allTo(owner, owner))
		time.Sleep(3 * time.Second)
		test(u, owner, lender)
	})
}

func defaultConfig(*Config) {}

// A member that cannot reach the log cannot make a worker's output durable. The slot's owner must not record that result,
// because the member's crash would then leave a verdict without its output.
func TestForwardedResultWaitsForItsContent(t *testing.T) {
	withLender(t, defaultConfig, func(u *testCluster, owner, lender *testMember) {
		t := u.t
		lender.onDeliver = lender.ack
		lender.worker(0, 4)
		lender.worker(1, 4)
		id := owner.submit(1)
		time.Sleep(5 * time.Second)
		if n := len(lender.tasks()); n != 2 {
			t.Fatalf("the lender's workers have %d tasks, want 2", n)
		}
		lender.logLink.cut.Store(true)
		for _, task := range lender.tasks() {
			lender.finish(task, "right")
		}
		time.Sleep(5 * time.Second)
		if got := eventTypes(t, u.log, events.Filter{Types: []string{"ResultReturned"}}); len(got) > 0 {
			t.Errorf("%d results were recorded before their content", len(got))
		}
		lender.logLink.cut.Store(false)
		u.waitVerified([]string{id})
		if n := len(lender.tasks()); n != 2 {
			t.Errorf("the job took %d tasks, want 2", n)
		}
	})
}

func TestForwardedSubmissionFailsFastWithoutTheLog(t *testing.T) {
	withLender(t, defaultConfig, func(u *testCluster, _, lender *testMember) {
		lender.logLink.cut.Store(true)
		ctx, cancel := context.WithTimeout(u.t.Context(), time.Second)
		defer cancel()
		id, cmd := submission(1)
		if _, err := lender.host.Do(ctx, actors.JobAddress(id), cmd); !errors.Is(err, events.ErrUnavailable) || ctx.Err() != nil {
			u.t.Errorf("got %v, want unavailable at once", err)
		}
		lender.logLink.cut.Store(false)
		time.Sleep(10 * time.Second)
		if n := countEvents(u.t, u.log, "JobSubmitted"); n > 0 {
			u.t.Error("the refused submission was sent after the outage")
		}
	})
}

// slowSyncLog is a member's connection on which making content durable takes ten seconds.
type slowSyncLog struct {
	*logLink
	syncs *atomic.Int64
}

func withSlowSyncs(syncs *atomic.Int64) func(*Config) {
	return func(c *Config) { c.Fence = slowSyncLog{c.Fence.(*logLink), syncs} }
}

func (l slowSyncLog) AppendAll(ctx context.Context, parts ...events.Batch) ([]events.Appended, error) {
	if len(parts) == 1 && len(parts[0].Events) == 0 {
		l.syncs.Add(1)
		time.Sleep(10 * time.Second)
	}
	return l.logLink.AppendAll(ctx, parts...)
}

func TestSlowSyncDoesNotDelayAcknowledgements(t *testing.T) {
	withLender(t, withSlowSyncs(new(atomic.Int64)), func(u *testCluster, owner, lender *testMember) {
		lender.worker(0, 4)
		lender.worker(1, 4)
		id, cmd := submission(1)
		cmd.GetSubmitJob().Policy.AckTimeoutMs = 5000
		owner.host.Tell(actors.JobAddress(id), cmd, nil)
		for len(lender.tasks()) < 2 {
			time.Sleep(10 * time.Millisecond)
		}
		first, second := lender.tasks()[0], lender.tasks()[1]
		lender.ack(first)
		lender.finish(first, "right")
		lender.ack(second)
		lender.finish(second, "right")
		u.waitVerified([]string{id})
		if n := countEvents(u.t, u.log, "AckTimedOut"); n > 0 {
			u.t.Errorf("%d acknowledgements timed out", n)
		}
	})
}

// A cancellation has no content, but must not overtake the submission before it, which has.
func TestForwardedRequestsKeepTheirOrderAndShareSyncs(t *testing.T) {
	syncs := new(atomic.Int64)
	withLender(t, withSlowSyncs(syncs), func(u *testCluster, _, sender *testMember) {
		const jobs = 20
		for n := range jobs {
			id, cmd := submission(n)
			sender.host.Tell(actors.JobAddress(id), cmd, nil)
			sender.host.Tell(actors.JobAddress(id), cancellation(), nil)
		}
		time.Sleep(time.Minute)
		if n := countEvents(u.t, u.log, "JobCancelled"); n != jobs || syncs.Load() >= jobs/2 {
			u.t.Errorf("%d of %d jobs were cancelled, with %d syncs", n, jobs, syncs.Load())
		}
	})
}
