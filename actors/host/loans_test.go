package host

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// submitOwned submits n jobs of the member's own shards, with the numbers from *next on.
func (p *testMember) submitOwned(next *int, n int, edit func(*eventv1.JobSpec)) (ids []string) {
	for ; len(ids) < n; *next++ {
		id, cmd := submission(*next)
		if !p.host.Near(actors.JobAddress(id)) {
			continue
		}
		if edit != nil {
			edit(cmd.GetSubmitJob().Spec)
		}
		if _, err := p.host.Do(p.t.Context(), actors.JobAddress(id), cmd); err != nil {
			p.t.Fatal(err)
		}
		ids = append(ids, id)
	}
	return ids
}

// computeFor makes the member's workers take d for each task, and counts the tasks that come from other members.
func (p *testMember) computeFor(d time.Duration) (lent *atomic.Int64) {
	lent = new(atomic.Int64)
	p.onDeliver = func(task actors.Task) {
		if !p.host.Near(actors.JobAddress(task.Job)) {
			lent.Add(1)
		}
		time.AfterFunc(d, func() { p.finish(task, "right") })
	}
	return lent
}

// A member without workers has a long backlog and has borrowed every credit. Another tenant's job at the lender must not
// wait for that backlog, whatever its priority.
func TestBorrowerWithBacklogReturnsLoansThatTheLenderNeeds(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 2)
		borrower, lender := u.members[0], u.members[1]
		lender.computeFor(330 * time.Millisecond)
		lender.worker(0, 1)
		lender.worker(1, 1)
		time.Sleep(time.Second)
		next := 0
		backlog := borrower.submitOwned(&next, 100, func(s *eventv1.JobSpec) { s.Tenant, s.Priority = "busy", 100 })
		time.Sleep(time.Second)
		id := lender.submitOwned(&next, 1, func(s *eventv1.JobSpec) { s.Tenant = "other" })[0]
		time.Sleep(3 * time.Second)
		if lender.state(id).Verdict == nil {
			t.Error("the lender's job is still waiting")
		}
		u.waitVerified(backlog)
		u.close()
	})
}

// One member borrows while the other is idle. Once both have a steady backlog, each must use its own workers again.
func TestBusyMembersUseTheirOwnWorkers(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 2)
		var lent []*atomic.Int64
		for i, p := range u.members {
			lent = append(lent, p.computeFor(230*time.Millisecond))
			p.worker(2*i, 1)
			p.worker(2*i+1, 1)
		}
		time.Sleep(time.Second)
		next := 0
		ids := u.members[0].submitOwned(&next, 8, nil)
		time.Sleep(200 * time.Millisecond)
		ids = append(ids, u.members[1].submitOwned(&next, 8, nil)...)
		var before int64
		for round := range 120 {
			if round == 60 {
				before = lent[0].Load() + lent[1].Load()
			}
			for _, p := range u.members {
				ids = append(ids, p.submitOwned(&next, 1, nil)...)
			}
			time.Sleep(230 * time.Millisecond)
		}
		if after := lent[0].Load() + lent[1].Load(); before == 0 || after-before > 24 {
			t.Errorf("%d tasks crossed between the members at first, and %d of the last 240", before, after-before)
		}
		u.waitVerified(ids)
		u.close()
	})
}

// A fixed number of open jobs is spread over the shards, as a pipeline does it. The workers must stay busy although the
// members have unequal parts of the shards and of the workers.
func TestLoansKeepWorkersBusy(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for _, workers := range [][]int{{8, 8, 8}, {20, 4, 0}} {
		if busy := measureBusyTime(t, workers); busy < 0.85 {
			t.Errorf("workers %v: busy for %.2f of the time", workers, busy)
		}
	}
}

func measureBusyTime(t *testing.T, workers []int) (busy float64) {
	synctest.Test(t, func(t *testing.T) {
		const credits, task, rounds = 24, 610 * time.Millisecond, 25
		u := newTestCluster(t, 3)
		var next, verified atomic.Int64
		submit := func() {
			if n := next.Add(1); n <= rounds*credits/2 {
				id, cmd := submission(int(n))
				u.members[0].host.Tell(actors.JobAddress(id), cmd, nil)
			}
		}
		done := make(chan struct{})
		u.members[0].host.Observe(func(_ actors.Address, facts []events.Fact) {
			if _, ok := facts[len(facts)-1].(*eventv1.TaskVerified); ok {
				if submit(); verified.Add(1) == rounds*credits/2 {
					close(done)
				}
			}
		})
		n := 0
		for i, p := range u.members {
			p.computeFor(task)
			for range workers[i] {
				p.worker(n, 1)
				n++
			}
		}
		time.Sleep(time.Second)
		begin := time.Now()
		for range credits {
			submit()
		}
		<-done
		busy = float64(rounds*task) / float64(time.Since(begin))
		u.close()
	})
	return busy
}

// One tenant's jobs wait at the member that has the workers, and the other's at a member without any.
func TestLoansFollowTheTenantsWeights(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for weights, want := range map[[2]uint32]float64{{1, 3}: 0.75, {3, 1}: 0.25} {
		synctest.Test(t, func(t *testing.T) {
			u := newTestCluster(t, 2)
			lender, borrower := u.members[0], u.members[1]
			lent := lender.computeFor(530 * time.Millisecond)
			next, workers := 0, 4
			var ids []string
			for i, p := range u.members {
				name := []string{"local", "remote"}[i]
				lender.host.SetTenantWeight(name, weights[i])
				borrower.host.SetTenantWeight(name, weights[i])
				ids = append(ids, p.submitOwned(&next, 100, func(s *eventv1.JobSpec) { s.Tenant, s.Priority = name, -int32(weights[i]) })...)
			}
			for i := range workers {
				lender.worker(i, 1)
			}
			const tasks = 50 // per worker
			time.Sleep(tasks * 530 * time.Millisecond)
			if got := float64(lent.Load()) / float64(workers*tasks); got < want-0.1 || got > want+0.1 {
				t.Errorf("with the weights %v, the remote tenant got %.2f of the workers, want %.2f", weights, got, want)
			}
			u.waitVerified(ids)
			u.close()
		})
	}
}
