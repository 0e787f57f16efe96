package host

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/internal/placement"
	"github.com/shardy-network/orchestrator/events"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// Cluster configures a host that shares the work of one log with the hosts of other processes.
type Cluster struct {
	// System is the actor system, with a transport to the other members. New takes ownership of it.
	System *actor.ActorSystem
	// Open returns the unfinished work as of the given log position or a later one.
	Open func(ctx context.Context, at events.Position) (Open, error)
	// Door is this process's worker gateway.
	Door Gateway
	// Heard is called with each heartbeat of another process, Broke when the link to a member
	// breaks, and Retire when an operator asks this process to leave the cluster. None of them may
	// block.
	Heard  func(from string, b *clusterv1.Beat)
	Broke  func(address string)
	Retire func()
	// Held, if set, returns how many tasks a worker that is connected to this process holds. It
	// must not block. If it is nil, a task stops using its worker's credit as soon as its job's
	// shard moves to another member, although the worker may still be running it.
	Held func(worker []byte) uint32
	// IsMember, if set, reports whether a worker is a member of a pool. It must not block. The host
	// refuses to borrow a worker whose lender has not yet learned that its membership has ended.
	IsMember func(pool string, worker []byte) bool
	// PaidBeforeRestore, if set, answers another member's [Host.PaidBeforeRestoreAt]. It fails if it cannot tell.
	PaidBeforeRestore func(ctx context.Context, jobs []string) (paid []string, err error)
	// Answer, if set, answers another member's [Host.QueryAt].
	Answer func(ctx context.Context, q *clusterv1.Query) (*clusterv1.QueryAnswer, error)
	// From is the log position after which observers are notified of the facts that other members
	// write.
	From events.Position
	// Missed, if set, is called if facts of other members were dropped before the observers were notified of them. It
	// must not block. The facts of deleted work no longer matter, but a worker's standing may have changed.
	Missed func()
	// WatchedVerdictsOnly lets the host leave out the verdicts of other members while [Host.CountWatchers] shows that no
	// observer waits for one. When one does again, they may also get verdicts from the seconds before. It has no effect
	// without Config.Fence.
	WatchedVerdictsOnly bool
}

// Gateway holds the methods of the worker gateway that a cluster member needs in addition to
// [Courier]. They MUST NOT wait for other processes.
type Gateway interface {
	// Restore asks the gateway to take over an attempt for which it is unknown which member the
	// worker is connected to, typically after the previous owner of the job's shard has died. It
	// reports whether the worker is connected here, or is expected to reconnect here with this
	// attempt.
	Restore(t actors.Task) (here bool)
	// Yield ends a worker's session because the worker has opened a new one, session, at another
	// member. held lists the fencing tokens of the attempts that the worker reports. Yield returns
	// the attempts that the other member must take over.
	Yield(worker, session []byte, held []uint64) []actors.Task
}

// A View assigns the shards to the members of a cluster, which are identified by their addresses.
type View struct {
	Owners  []string // by shard; empty if the shard has no owner
	Before  []string // the previous owners, by shard; empty if that process is no longer a member
	Members []string // all members except this process
	Rules   uint32   // the newest rules version that all members know; 0 means actors.Rules
}

// Say sends a heartbeat to another process.
func (h *Host) Say(address string, b *clusterv1.Beat) { h.member.Send(address, b) }

// Retire asks another process to leave the cluster.
func (h *Host) Retire(address string) { h.member.Send(address, &clusterv1.Retire{}) }

// HandedOver waits until this process owns no shard and has finished all work on the shards that it
// released.
func (h *Host) HandedOver(ctx context.Context) error {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for slices.ContainsFunc(h.shards, (*shard).isBusy) {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// NewSystem returns an actor system that a host and its cluster transport can share.
func NewSystem(logger *slog.Logger) *actor.ActorSystem {
	return actor.NewActorSystem(actor.WithDeadLetterRequestLogging(false),
		actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger {
			return logger.With("from", "actors")
		}))
}

// Place gives a cluster member a new assignment of shards to members. It does not block; the shards move in the
// background.
func (h *Host) Place(v View) {
	m := h.member
	m.rules.update(v)
	m.placer.SetView(placement.View{Owners: v.Owners, Before: v.Before, Members: v.Members})
	for _, address := range m.tasks.SetMembers(v.Members) {
		h.system.Root.Send(m.orders, &watchPeer{address})
	}
	h.toDispatcher(&membersChanged{slices.Clone(v.Members)})
}

// Near reports whether this process owns the shard of the given address. The entity need not exist.
func (h *Host) Near(to actors.Address) bool { return h.shardOf(to).isOwned() }

// Elsewhere must be called on a cluster member when a worker connects to it. It ends the worker's
// sessions at other members, and returns the attempts that the worker still has or should have.
// held lists the fencing tokens of the attempts that the worker reports. Elsewhere waits for the
// replies of the other members until ctx is done.
func (h *Host) Elsewhere(ctx context.Context, worker, session []byte, held []uint64) []actors.Task {
	return h.member.tasks.Resume(ctx, worker, session, held)
}

// A Move records that this process has taken a shard.
type Move struct {
	Shard int
	From  string // the address of the previous owner; empty if there was none, or if it had left the cluster
	At    time.Time
}

// Moves returns the latest moves of shards to this process, oldest first, and the total number since it started.
func (h *Host) Moves() (last []Move, all int) {
	if !h.clustered() {
		return nil, 0
	}
	moves, all := h.member.placer.Moves()
	for _, m := range moves {
		last = append(last, Move(m))
	}
	return last, all
}
