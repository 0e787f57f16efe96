package gateway

import (
	"cmp"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	"github.com/shardy-network/orchestrator/projections/pools"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// workerConn is the connection of a session, with the identity of its worker. It knows nothing of the worker's tasks
// or status. The parts of a session embed it, and need no lock to use it.
type workerConn struct {
	gw    *Gateway
	conn  *socket.Conn
	began time.Time
	workerIdentity

	phase atomic.Uint32 // the current wire.Phase
	in    messageReader

	// onSendError ends the session after a message could not be queued. It acquires the locks of the session's parts,
	// so none of them may be held while it or send is called.
	onSendError func(error)
	sendFailed  atomic.Bool // see failLater

	// software is the agent in the worker's profile, or nil until that is recorded.
	software atomic.Pointer[string]
}

// workerIdentity describes the worker at the other end of a session. The handshake fills it in: profile before the
// first benchmark, and the other fields before the session registers. It is read-only afterwards.
type workerIdentity struct {
	ip            netip.Addr
	browser       bool     // the request came from a web page
	key           [32]byte // the worker's public key
	owner         []byte   // the owner's public key; empty if there is no owner
	group         string   // see identityGroup
	membership    pools.Membership
	blocks        bool             // both sides can transfer content in blocks
	exempt        bool             // the connection does not count against its address
	id            []byte           // the session ID, 16 random bytes
	hasValidProof bool             // the recorded results of an earlier benchmark are still valid
	profile       *eventv1.Profile // the capabilities that the worker claims
}

// shortKey returns a prefix of the worker's key for log messages.
func (w *workerIdentity) shortKey() string { return phrase.ShortHex(w.key[:], 4) }

func (w *workerIdentity) networkName() string {
	return cmp.Or(quorum.PrimaryPart(w.group), string(w.key[:]))
}

func (w *workerIdentity) claimedCores() uint64 { return uint64(max(w.profile.GetCores(), 1)) }

// send queues one message. It ends the session if that fails.
func (c *workerConn) send(m *workerv1.FromOrchestrator) {
	if err := c.queue(m); err != nil {
		c.onSendError(err)
	}
}

// sendLocked is like send for a caller that holds the session's lock.
func (c *workerConn) sendLocked(m *workerv1.FromOrchestrator) {
	if err := c.queue(m); err != nil {
		c.failLater(err)
	}
}

func (c *workerConn) queue(m *workerv1.FromOrchestrator) error {
	buf := getBuffer(metaBuffer)
	defer releaseBuffer(buf)
	b, err := wire.AppendFromOrchestrator(buf.b[:0], m)
	if err != nil {
		return err
	}
	return c.conn.Send(b)
}

// failLater calls onSendError in another goroutine, because the caller holds the session's lock. Later messages will
// probably fail too, so only the first error counts.
func (c *workerConn) failLater(err error) {
	if !c.sendFailed.Swap(true) {
		c.gw.pool.Go(func() { c.onSendError(err) })
	}
}

func (c *workerConn) closeConn(code int, reason string, last ...[]byte) {
	c.conn.End(code, reason, c.gw.cfg.CloseLinger, last...)
}

// linkRate returns the measured throughput from the gateway to the worker, in bytes per second. It
// is 0 until the session has delivered an input of at least 128 KiB.
func (c *workerConn) linkRate() uint64 { return c.conn.Delivery().Rate }

// setFrameLimit sets the payload limit for the worker's tier. The reader applies it from the next
// message on.
func (c *workerConn) setFrameLimit(tier uint32) {
	limit := c.gw.cfg.MaxFrame
	if tier >= 3 {
		limit = c.gw.cfg.MaxFrameTier3
	}
	c.in.maxFrame.Store(limit)
}
