package host

import (
	"maps"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// Messages that only the dispatcher of a cluster member receives.
type (
	lendingTick    struct{}
	membersChanged struct{ members []string }
	shardTaken     int
	shardsLost     struct{ shards []int }
)

// lendingHost implements lending.Host.
type lendingHost struct{ h *Host }

func (l lendingHost) Send(to string, message any) {
	send := func() {
		l.h.system.Root.RequestWithCustomSender(actor.NewPID(to, dispatcherActor), message, l.h.dispatch)
	}
	if m, ok := message.(*clusterv1.Borrow); !ok || len(m.Wants)+len(m.Continuations) == 0 {
		send()
	} else if !l.h.health.inOutage() { // The message names jobs, whose facts may not be durable yet.
		l.h.borrowWaiting.CompareAndSwap(nil, new(time.Now()))
		l.h.commits.afterAppends(func() {
			send()
			l.h.borrowWaiting.Store(nil)
		})
	}
}

// loansDelayed reports whether a slow log has held up the requests for loans, so that the other members' offers may
// lapse.
func (h *Host) loansDelayed() bool {
	since := h.borrowWaiting.Load()
	return since != nil && time.Since(*since) > time.Second
}

func (l lendingHost) ShardOfJob(job string) int { return l.h.shardOfJob(job) }
func (l lendingHost) IsMember(pool string, worker []byte) bool {
	isMember := l.h.cfg.Cluster.IsMember
	return isMember == nil || isMember(pool, worker)
}

func (l lendingHost) SetLender(worker []byte, member string) {
	l.h.member.tasks.SetLender(worker, member)
}

// receiveInCluster handles the messages that are specific to a cluster. It also discards messages about the jobs of
// lost shards, whose entities may finish their work after the loss. It reports whether it has consumed the message.
func (d *dispatcher) receiveInCluster(ctx actor.Context) bool {
	switch m := ctx.Message().(type) {
	case *lendingTick:
		d.loans.Tick(time.Now())
	case *membersChanged:
		d.loans.SetMembers(m.members)
	case shardTaken:
		d.loans.ShardTaken(int(m))
	case *shardsLost:
		d.loans.ShardsLost(m.shards)
		maps.DeleteFunc(d.jobs, func(id string, _ *openJob) bool { return !d.loans.Owns(id) })
		maps.DeleteFunc(d.loading, func(id string, _ *loadingJob) bool { return !d.loans.Owns(id) })
	case *clusterv1.Borrow:
		d.loans.HandleBorrow(senderAddress(ctx), m)
	case *clusterv1.Lend:
		d.loans.HandleLend(senderAddress(ctx), m)
	case *clusterv1.GiveBack:
		d.loans.HandleGiveBack(senderAddress(ctx), m)
	case actors.Seek:
		return !d.loans.Owns(m.Job)
	case actors.Hold:
		return !d.loans.Owns(m.Job)
	case *loadingJob:
		return !d.loans.Owns(m.job)
	default:
		d.updateLoans(m)
		return false
	}
	return true
}

// updateLoans passes a message about a local worker to d.loans, which tracks the credits lent
// between members. It must run before the matcher gets the message.
func (d *dispatcher) updateLoans(message any) {
	switch m := message.(type) {
	case *workerReady:
		d.loans.WorkerReady(m.worker)
	case *workerCredits:
		d.loans.WorkerCredits(m.key, m.n)
	case *workerDrain:
		d.loans.WorkerDrain(m.key, m.on)
	case *workerGone:
		d.loans.WorkerGone(m.key)
	}
}
