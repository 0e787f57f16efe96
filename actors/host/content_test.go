package host

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
)

// A member that cannot reach the log cannot make a worker's output durable. The slot's owner must not record that result,
// because the member's crash would then leave a verdict without its output.
func TestForwardedResultWaitsForItsContent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 2)
		defer u.close()
		time.Sleep(time.Second)
		owner, lender := u.members[0], u.members[1]
		owner.host.Place(allTo(owner, lender))
		lender.host.Place(allTo(owner, owner))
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

// slowSyncLog is a member's connection on which making content durable takes a second.
type slowSyncLog struct {
	*logLink
	syncs atomic.Int64
}

func (l *slowSyncLog) AppendAll(ctx context.Context, parts ...events.Batch) ([]events.Appended, error) {
	l.syncs.Add(1)
	time.Sleep(time.Second)
	return l.logLink.AppendAll(ctx, parts...)
}

// A cancellation has no content, but must not overtake the submission before it, which has.
func TestForwardedRequestsKeepTheirOrderAndShareSyncs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log *slowSyncLog
		u := newTestCluster(t, 2, func(c *Config) {
			log = &slowSyncLog{logLink: c.Fence.(*logLink)}
			c.Fence = log
		})
		defer u.close()
		time.Sleep(time.Second)
		owner, sender := u.members[0], u.members[1]
		owner.host.Place(allTo(owner, sender))
		sender.host.Place(allTo(owner, owner))
		time.Sleep(3 * time.Second)
		const jobs = 20
		for n := range jobs {
			id, cmd := submission(n)
			sender.host.Tell(actors.JobAddress(id), cmd, nil)
			sender.host.Tell(actors.JobAddress(id), cancellation(), nil)
		}
		time.Sleep(10 * time.Second)
		got := eventTypes(t, u.log, events.Filter{Types: []string{"JobCancelled"}})
		if !slices.Equal(got, slices.Repeat([]string{"JobCancelled"}, jobs)) || log.syncs.Load() > 3 {
			t.Errorf("%d of %d jobs were cancelled, with %d syncs", len(got), jobs, log.syncs.Load())
		}
	})
}
