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

// Cluster is what a host needs to share the work of one log with the hosts of other processes.
type Cluster struct {
	// System has the road to the others. It is the host's from New on.
	System *actor.ActorSystem
	// Open lists what is not finished as the log has it at this position, or later.
	Open func(ctx context.Context, at events.Position) (Open, error)
	Door Gateway
	// Heard takes a beat of another process, Broke that a member cannot be reached any more, Retire that an operator wants
	// this one out. None may block.
	Heard  func(from string, b *clusterv1.Beat)
	Broke  func(address string)
	Retire func()
	// Held, if set, returns how many tasks a worker that is connected to this process holds. It must not block. Without it,
	// the tasks of a shard that has moved stop counting against their workers' credits at once.
	Held func(worker []byte) uint32
	// From is where observers begin to hear of what other processes write.
	From events.Position
}

// Door is what a host in a cluster needs of its worker door beside a Courier. Its methods MUST NOT wait for other
// processes.
type Gateway interface {
	// Restore takes in an attempt that was read from the log after its owner had died. It reports whether the worker is
	// connected here, or awaited with this attempt.
	Restore(t actors.Task) (here bool)
	// Yield ends a worker's session for a new one at another process, and returns what that one has to look after.
	Yield(worker, session []byte, held []uint64) []actors.Task
}

// View is how the shards lie: the addresses of the processes that have them.
type View struct {
	Owners  []string // by shard; empty: nobody has it now
	Before  []string // who had it until now; empty: nobody who is still there
	Members []string // all processes but this one
}

// Say sends a beat to another process.
func (h *Host) Say(address string, b *clusterv1.Beat) { h.member.Send(address, b) }

// Retire asks another process to leave the cluster.
func (h *Host) Retire(address string) { h.member.Send(address, &clusterv1.Retire{}) }

// HandedOver waits until this process has no shard any more.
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

// NewSystem makes the actor system that a road to other processes and a host share.
func NewSystem(logger *slog.Logger) *actor.ActorSystem {
	return actor.NewActorSystem(actor.WithDeadLetterRequestLogging(false), actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger {
		return logger.With("from", "actors")
	}))
}

// Place gives a cluster member a new assignment of shards to members. It does not block; the shards move in the
// background.
func (h *Host) Place(v View) {
	m := h.member
	m.placer.SetView(placement.View(v))
	for _, address := range m.tasks.SetMembers(v.Members) {
		h.system.Root.Send(m.orders, &watchPeer{address})
	}
	h.toDispatcher(&membersChanged{slices.Clone(v.Members)})
}

// Near reports whether this process owns the shard of the given address. The entity need not exist.
func (h *Host) Near(to actors.Address) bool { return h.shardOf(to).isOwned() }

// Elsewhere must be called on a cluster member when a worker connects to it. It ends the worker's sessions at other
// members, and returns the attempts that the worker still has or should have. held lists the tokens that the worker
// reports. Elsewhere waits for the replies of the other members until ctx is done.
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
	if !h.mode.clustered() {
		return nil, 0
	}
	moves, all := h.member.placer.Moves()
	for _, m := range moves {
		last = append(last, Move(m))
	}
	return last, all
}
