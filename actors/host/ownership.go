package host

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
)

// errMoved refuses what only the process that had the shard could mean.
var errMoved = errors.New("the shard has moved to another process")

// isMine reports whether this process has the shard.
func (s *shard) isOwned() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.owned
}

// isBusy reports whether this process has the shard, or still writes what it had begun.
func (s *shard) isBusy() bool { return s.isOwned() || !s.canTake() }

// refuse hands an order back that the shard cannot take: to the process that has it now, or to its sender when the host
// closes.
func (s *shard) redirect(req *request) {
	h := s.host
	s.mu.Lock()
	mine, closed := s.owned, s.closed
	s.mu.Unlock()
	switch {
	case mine && !closed: // since a moment ago
		s.route(req)
	case !h.mode.clustered() || h.ctx.Err() != nil || mine:
		req.reply(nil, ErrStopped)
	case req.kind == kindTimer: // the new owner has its own deadlines
	case req.kind == kindDispatch, req.kind == kindJobContext, req.kind == kindPeerInternal, req.kind == kindPeerExternal:
		req.reply(nil, errMoved)
	default:
		h.abroad.send(s.index, req)
	}
}

// release begins to hand the shard over: its entities finish what they have, and nothing else is decided here.
func (s *shard) release() {
	s.mu.Lock()
	s.owned = false
	s.mu.Unlock()
	s.close()
}

// empty is closed when nothing of a released shard is in memory any more.
func (s *shard) drainedChan() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.drained
}

// mayTake reports whether nothing of an earlier ownership is under way any more.
func (s *shard) canTake() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.closed || len(s.children) == 0
}

// own opens the shard after it was taken. Nothing of the time before is in memory.
func (s *shard) activate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		s.closed, s.drained = false, make(chan struct{})
		s.deadlines.restart()
	}
	s.owned = true
}

// fenced gives up the shard because another process has taken it. If the view still says that it is this one's, it is
// taken back.
func (s *shard) handleFenced() {
	h := s.host
	h.counters.fenced.Add(1)
	if !s.isOwned() {
		return
	}
	s.release()
	h.lostShards([]int{s.index})
	time.AfterFunc(retakeDelay, h.placer.ring)
}

// retakeFenced is how long a shard stays away that another process has taken: most often that one knows more.
const retakeDelay = time.Second

// Move is a shard that this process has taken.
type Move struct {
	Shard int
	From  string // address of the process that had it; empty: nobody who was still there
	At    time.Time
}

// moves remembers the last ones.
type moves struct {
	mu   sync.Mutex
	last []Move
	n    int
}

const maxMoves = 256

func (m *moves) add(shard int, from string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.n++
	m.last = append(m.last, Move{shard, from, time.Now()})
	if len(m.last) > maxMoves {
		m.last = append(m.last[:0], m.last[len(m.last)-maxMoves:]...)
	}
}

// Moves lists the last shards that this process has taken, oldest first, and how many there were since its start.
func (h *Host) Moves() (last []Move, all int) {
	h.moves.mu.Lock()
	defer h.moves.mu.Unlock()
	return append([]Move(nil), h.moves.last...), h.moves.n
}

// runClusterTimers drives the dispatcher's loans and the retransmission of orders, until the host is closed.
func (h *Host) runClusterTimers() {
	lend, resend := time.NewTicker(lendTick), time.NewTicker(resendInterval)
	defer lend.Stop()
	defer resend.Stop()
	for {
		select {
		case <-lend.C:
			h.toDispatcher(&lendingTick{})
		case <-resend.C:
			h.abroad.resendStale()
		case <-h.ctx.Done():
			return
		}
	}
}

// lostShards discards what this process keeps in memory about shards that it no longer owns.
func (h *Host) lostShards(shards []int) {
	h.checks.Allowances.ReleaseJobs(func(job string) bool { return slices.Contains(shards, h.shardOf(actors.JobAddress(job)).index) })
	h.toDispatcher(&shardsLost{shards})
	h.afar.dropShards(shards)
}
