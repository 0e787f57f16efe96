package host

import (
	"slices"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/host/internal/forward"
	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/actors/host/internal/lending"
	"github.com/shardy-network/orchestrator/actors/host/internal/placement"
	"github.com/shardy-network/orchestrator/actors/host/internal/tracking"
	"github.com/shardy-network/orchestrator/events"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// The names under which other members reach this process's actors. They are part of the cluster protocol.
const (
	ordersActor     = "orders"     // receives the replies to forwarded requests
	clerkActor      = "clerk"      // receives heartbeats and the messages about tasks and shards
	dispatcherActor = "dispatcher" // receives the messages about loans
)

const (
	// rewatchDelay is the wait before a member whose link broke is watched again.
	rewatchDelay = 500 * time.Millisecond
	// retakeDelay is how long this process waits before it takes back a shard that another process
	// has taken from it. Usually the other process has a newer assignment of shards, and that
	// assignment arrives here in the meantime.
	retakeDelay = time.Second
)

// A member holds the parts of a host that exist only in a cluster, and connects them to the host
// and to the actor system. It implements forward.Host, tracking.Host and placement.Host. The
// cluster's parts of the dispatcher are in dispatchloans.go.
type member struct {
	host          *Host
	orders, clerk *actor.PID

	placer    *placement.Placer
	outbox    *forward.Outbox
	content   forward.SyncQueue
	inbox     forward.Inbox
	questions forward.Questions[[]string]
	queries   forward.Questions[*clusterv1.QueryAnswer]
	tasks     *tracking.Tracker
	rules     commonRules
	watchers  *watcherTable // nil if the observers get all verdicts
}

// watchPeer asks the actor that runs member.receiveOrders to watch the connection to another
// member.
type watchPeer struct{ address string }

func newMember(h *Host) *member {
	m := &member{host: h}
	m.outbox = forward.NewOutbox(h.ctx, m, h.cfg.Shards, h.cfg.EntityMailbox)
	m.content = forward.SyncQueue{Sync: m.syncContent, Drop: m.outbox.Undelivered, Send: m.transmit, Go: h.wg.Go}
	m.tasks = tracking.New(h.ctx, m, h.cfg.Courier, h.cfg.Cluster.Door)
	if h.cfg.Cluster.WatchedVerdictsOnly && h.cfg.Fence != nil {
		m.watchers = newWatcherTable(h.cfg.Shards)
	}
	return m
}

// spawn starts the member's actors. The host's shards and dispatcher must exist.
func (m *member) spawn() {
	h := m.host
	shards := make([]placement.Shard, len(h.shards))
	for i, s := range h.shards {
		shards[i] = placedShard{s}
	}
	m.placer = placement.New(m, h.system.Address(), shards, h.cfg.Logger)
	m.orders, m.clerk = h.spawn(ordersActor, m.receiveOrders), h.spawn(clerkActor, m.receiveClerk)
}

// start begins the background work, which runs until the host is closed.
func (m *member) start() {
	h := m.host
	follower := &follower{Log: h.cfg.Log, Node: h.cfg.Node, Logger: h.cfg.Logger, Notify: h.observers.notify}
	follower.Missed = h.cfg.Cluster.Missed
	follower.Watchers = m.watchers
	if h.cfg.Fence == nil {
		follower.Written = m.reloadAfterLateWrite
	}
	h.wg.Go(func() { m.placer.Run(h.ctx) })
	h.wg.Go(m.runTimers)
	h.wg.Go(func() { follower.Run(h.ctx, h.cfg.Cluster.From) })
}

// stop fails the requests that are still being forwarded, and stops the actors. The host's context must be done.
func (m *member) stop() {
	m.outbox.Stop()
	m.host.system.Root.Stop(m.orders)
	m.host.system.Root.Stop(m.clerk)
}

// runTimers drives the dispatcher's loans and the retransmission of requests, until the host is closed.
func (m *member) runTimers() {
	lend := time.NewTicker(lending.TickInterval)
	resend := time.NewTicker(forward.ResendInterval)
	defer lend.Stop()
	defer resend.Stop()
	for {
		select {
		case <-lend.C:
			m.host.toDispatcher(&lendingTick{})
		case <-resend.C:
			m.outbox.ResendStale()
		case <-m.host.ctx.Done():
			return
		}
	}
}

// senderAddress returns the address of the process that sent the current message, or "" if it has no sender.
func senderAddress(ctx actor.Context) string {
	if pid := ctx.Sender(); pid != nil {
		return pid.Address
	}
	return ""
}

// receiveOrders is the receive function of the actor named ordersActor. It handles the replies to
// requests that were forwarded to other members, and detects broken connections by watching the
// same actor at those members.
func (m *member) receiveOrders(ctx actor.Context) {
	h := m.host
	switch msg := ctx.Message().(type) {
	case *clusterv1.Answer:
		m.outbox.HandleAnswer(senderAddress(ctx), msg)
	case *watchPeer:
		ctx.Watch(actor.NewPID(msg.address, ordersActor))
	case *actor.Terminated:
		address := msg.Who.Address
		m.outbox.LinkBroke(address)
		h.cfg.Cluster.Broke(address)
		time.AfterFunc(rewatchDelay, func() {
			if h.ctx.Err() == nil && m.tasks.IsMember(address) {
				h.system.Root.Send(m.orders, &watchPeer{address})
			}
		})
	}
}

// receiveClerk is the receive function of the actor named clerkActor. It handles other members'
// heartbeats and their messages about tasks and shards. Handlers that may wait for the gateway or
// the dispatcher run on the goroutine pool.
func (m *member) receiveClerk(ctx actor.Context) {
	h, from := m.host, senderAddress(ctx)
	switch msg := ctx.Message().(type) {
	case *clusterv1.Beat:
		h.cfg.Cluster.Heard(from, msg)
	case *clusterv1.Retire:
		h.cfg.Cluster.Retire()
	case *clusterv1.Released:
		m.placer.HandleReleased(from, msg)
	case *clusterv1.Deliver:
		h.pool.Go(func() { m.tasks.HandleDeliver(msg) })
	case *clusterv1.Recall:
		h.cfg.Courier.Recall(msg.Worker, msg.Token, msg.Reason)
	case *clusterv1.Restore:
		h.pool.Go(func() { m.tasks.HandleRestore(from, msg) })
	case *clusterv1.Restored:
		m.tasks.HandleRestored(from, msg)
	case *clusterv1.Resume:
		h.pool.Go(func() { m.tasks.HandleResume(from, msg) })
	case *clusterv1.Resumed:
		m.tasks.HandleResumed(from, msg)
	case *clusterv1.Explain:
		h.pool.Go(func() {
			if lines, err := h.explainLocal(h.ctx, msg.Job); err == nil {
				m.Send(from, &clusterv1.Explained{Question: msg.Question, Lines: lines})
			}
		})
	case *clusterv1.Explained:
		m.questions.HandleAnswer(msg.Question, msg.Lines)
	case *clusterv1.FindVerdicts:
		h.pool.Go(func() { m.Send(from, &clusterv1.VerdictsFound{Question: msg.Question, Jobs: m.findVerdicts(msg)}) })
	case *clusterv1.VerdictsFound:
		m.questions.HandleAnswer(msg.Question, msg.Jobs)
	case *clusterv1.FindPaid:
		h.pool.Go(func() { m.answerFindPaid(from, msg) })
	case *clusterv1.PaidFound:
		m.questions.HandleAnswer(msg.Question, msg.Jobs)
	case *clusterv1.Query:
		h.pool.Go(func() { m.Send(from, m.answerQuery(msg)) })
	case *clusterv1.QueryAnswer:
		m.queries.HandleAnswer(msg.Question, msg)
	}
}

// receiveRequest routes a request that another member has forwarded to the shard s.
func (m *member) receiveRequest(s *shard, from *actor.PID, msg *clusterv1.Order) {
	if from == nil {
		return
	}
	h := m.host
	onReply := m.inbox.Accept(from.Address, s.index, msg, func(a *clusterv1.Answer) {
		h.system.Root.RequestWithCustomSender(from, a, s.pid)
	})
	if onReply == nil {
		return
	}
	req := &request{
		to: actors.Address{Room: msg.Room, ID: msg.Id}, id: events.CommandID(msg.CommandId), cmd: msg.Command,
		kind: kindPeerInternal, load: hintFor(msg.Command), onReply: onReply,
	}
	if msg.Prompt {
		req.kind = kindPeerExternal
	}
	if msg.Repeated {
		req.load = checkDuplicate
	}
	if h.shardOf(req.to) != s {
		req.reply(nil, hosterr.ErrMoved)
		return
	}
	h.route(req)
}

// reloadAfterLateWrite reloads a job or pipeline to which a previous owner has written after this
// process took the shard. That happens when the previous owner was paused during an append. A log
// without a fence cannot refuse the write. If the write submitted a job, this process would
// otherwise never learn of that job.
func (m *member) reloadAfterLateWrite(entity actors.Address, pos events.Position) {
	if entity.Room != actors.JobType && entity.Room != actors.PipelineType {
		return
	}
	if s := m.host.shardOf(entity); s.isOwned() && uint64(pos) > s.takenAt.Load() {
		m.host.reopenOne(entity, kindReload, func() {})
	}
}

// fenced releases a shard because the log has refused an append, which usually means that another
// process has taken the shard. If the latest View still assigns the shard to this process after
// retakeDelay, it is taken back.
func (m *member) fenced(s *shard) {
	m.host.counters.fenced.Add(1)
	if !s.isOwned() {
		return
	}
	s.release()
	m.ShardsLost([]int{s.index})
	time.AfterFunc(retakeDelay, m.placer.Reconcile)
}

func (m *member) Send(to string, message any) {
	m.host.system.Root.RequestWithCustomSender(actor.NewPID(to, clerkActor), message, m.clerk)
}

func (m *member) SendRequest(owner string, shard int, order *clusterv1.Order) {
	m.content.Pass(forward.Transmission{Owner: owner, Shard: shard, Order: order})
}

// syncContent makes the content that this process has staged durable. A log that cannot fence stages none.
func (m *member) syncContent() error {
	h := m.host
	if h.cfg.Fence == nil {
		return nil
	}
	err := events.SyncStaged(h.ctx, h.cfg.Fence)
	switch {
	case err == nil:
	case h.ctx.Err() != nil:
		return ErrStopped
	case unavailable(err):
		h.health.beginOutage(err)
	default:
		h.cfg.Logger.Error("cannot make content durable", "error", err)
	}
	return err
}

func (m *member) transmit(t forward.Transmission) {
	if catalog.IgnoresPools(t.Order.GetCommand(), m.host.Rules()) {
		return // An old member has joined since the request was routed. The outbox sends it again later.
	}
	m.host.system.Root.RequestWithCustomSender(actor.NewPID(t.Owner, shardName(t.Shard)), t.Order, m.orders)
}

func (m *member) OwnsShard(shard int) bool        { return m.host.shards[shard].isOwned() }
func (m *member) OwnsJob(job string) bool         { return m.host.Near(actors.JobAddress(job)) }
func (m *member) Forward(shard int, owner string) { m.outbox.SetOwner(shard, owner) }

func (m *member) ShardsLost(shards []int) {
	lost := func(job string) bool { return slices.Contains(shards, m.host.shardOfJob(job)) }
	m.host.checks.Allowances.ReleaseJobs(lost)
	m.host.toDispatcher(&shardsLost{shards})
	m.tasks.DropJobs(lost)
}

func (m *member) Activate(shards []int) (jobs, pipelines int, err error) {
	h := m.host
	open, err := m.openWork(shards)
	if err != nil {
		return 0, 0, err
	}
	// The dispatcher may still have slots of an earlier ownership whose facts were never written. It drops them when it
	// learns of the loss, and must not dispatch them to the new ownership before that.
	if _, err := query(h.ctx, h, func(*dispatcher) bool { return true }); err != nil {
		return 0, 0, err
	}
	if len(open.Jobs) > 0 {
		h.health.beginReconnectGrace()
	}
	for _, i := range shards {
		h.toDispatcher(shardTaken(i))
		h.shards[i].activate()
	}
	h.checks.Allowances.Refresh() // This process's share of the allowance has grown.
	for _, i := range shards {
		m.outbox.RouteLocally(i)
	}
	h.startReopening(h.ctx, open)
	return len(open.Jobs), len(open.Pipelines), nil
}

// MemberLeft reloads every pipeline that runs here, so that it asks its jobs for their state again. The member that
// left may not have reported all the jobs that it had finished.
func (m *member) MemberLeft() {
	var owned []int
	for i, s := range m.host.shards {
		if s.isOwned() {
			owned = append(owned, i)
		}
	}
	if open, err := m.openWork(owned); err == nil {
		m.host.startReopening(m.host.ctx, Open{Pipelines: open.Pipelines, Corrected: open.Corrected})
	}
}

// openWork returns the unfinished work of the given shards, as of this host's latest append or later.
func (m *member) openWork(shards []int) (Open, error) {
	h := m.host
	all, err := h.cfg.Cluster.Open(h.ctx, events.Position(h.head.Load()))
	if err != nil {
		return Open{}, err
	}
	selected := make([]bool, len(h.shards))
	for _, i := range shards {
		selected[i] = true
	}
	filter := func(ids []string, address func(string) actors.Address) (kept []string) {
		for _, id := range ids {
			if selected[h.shardOf(address(id)).index] {
				kept = append(kept, id)
			}
		}
		return kept
	}
	return Open{
		Jobs:      filter(all.Jobs, actors.JobAddress),
		Pipelines: filter(all.Pipelines, actors.PipelineAddress),
		Corrected: filter(all.Corrected, actors.JobAddress),
	}, nil
}

// placedShard implements placement.Shard.
type placedShard struct{ s *shard }

func (p placedShard) Owned() bool              { return p.s.isOwned() }
func (p placedShard) Release()                 { p.s.release() }
func (p placedShard) Drained() <-chan struct{} { return p.s.drainedChan() }
func (p placedShard) CanTake() bool            { return p.s.canTake() }
func (p placedShard) Take() error              { return p.s.take() }

// outgoingRequest implements forward.Request.
type outgoingRequest request

func (r *outgoingRequest) ID() events.CommandID        { return r.id }
func (r *outgoingRequest) FailsFast() bool             { return r.kind.failsFast() }
func (r *outgoingRequest) Reply(result any, err error) { (*request)(r).reply(result, err) }
func (r *outgoingRequest) RouteLocally()               { r.shard.route((*request)(r)) }

func (r *outgoingRequest) Encode() *clusterv1.Order {
	order := &clusterv1.Order{
		Room:      r.to.Room,
		Id:        r.to.ID,
		CommandId: r.id[:],
		Command:   r.cmd,
		Prompt:    r.FailsFast(),
		Repeated:  r.load == checkDuplicate,
	}
	r.load = checkDuplicate
	return order
}
