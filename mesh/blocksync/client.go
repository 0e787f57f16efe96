package blocksync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/chain"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Config configures a Client. A numeric field that is zero selects its default.
type Config struct {
	Dir string // directory for snapshot downloads; if empty, snapshots are not used

	Patience Timeouts      // timeouts for requests to peers
	Ban      time.Duration // how long a peer that sent invalid data is avoided; default 10 min
	// SnapshotBehind is the lag, in blocks, from which a snapshot is used even though the blocks
	// are available. The default is 10,000. Blocks are executed locally, whereas a snapshot is
	// trusted because validators signed its state root.
	SnapshotBehind uint64
	MaxSnapshot    int64 // largest accepted snapshot in bytes; default 4 GiB
	Parallel       int   // concurrent chunk downloads; default 4

	// OnLiar, if not nil, is called with the reason when a peer is banned for sending provably
	// invalid data. It must not block.
	OnLiar func(peer.ID, error)
	Log    *slog.Logger // nil discards log output
}

func (c Config) withDefaults() Config {
	c.Patience = c.Patience.withDefaults()
	if c.Ban == 0 {
		c.Ban = 10 * time.Minute
	}
	if c.SnapshotBehind == 0 {
		c.SnapshotBehind = 10_000
	}
	if c.MaxSnapshot == 0 {
		c.MaxSnapshot = 4 << 30
	}
	if c.Parallel == 0 {
		c.Parallel = 4
	}
	if c.OnLiar == nil {
		c.OnLiar = func(peer.ID, error) {}
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

// Client fetches missing blocks and snapshots from peers. It has no background goroutines: those
// that a call starts end before it returns. Target and Pull may be called concurrently. CatchUp
// must be called by one goroutine at a time.
type Client struct {
	host  host.Host
	chain *chain.Chain
	cfg   Config
	ranks *ranking

	warnedOfGenesis sync.Once
}

// NewClient returns a Client that syncs c from the peers of h.
func NewClient(h host.Host, c *chain.Chain, cfg Config) *Client {
	return &Client{host: h, chain: c, cfg: cfg.withDefaults(), ranks: newRanking()}
}

// ban bans a peer for Config.Ban, logs the reason and calls Config.OnLiar.
func (c *Client) ban(id peer.ID, err error) {
	c.ranks.ban(id, time.Now().Add(c.cfg.Ban))
	c.cfg.Log.Warn("banned a peer that sent invalid data", "peer", id, "error", err)
	c.cfg.OnLiar(id, err)
}

// recordError updates a peer's rank after an error, and bans the peer if the error wraps ErrLiar.
func (c *Client) recordError(ctx context.Context, id peer.ID, err error) {
	switch {
	case err == nil || ctx.Err() != nil:
	case errors.Is(err, ErrLiar):
		c.ban(id, err)
	case errors.Is(err, ErrNotThere) || errors.Is(err, chain.ErrTrust): // This is not the peer's fault.
	default:
		c.ranks.failed(id, time.Now())
	}
}

// backOffIfBusy sleeps if err is ErrBusy. The delay doubles with each attempt, up to 3.2 s.
func backOffIfBusy(ctx context.Context, err error, times int) {
	if errors.Is(err, ErrBusy) {
		pause := ctxtime.Backoff(100*time.Millisecond, 3200*time.Millisecond, times)
		_ = ctxtime.Sleep(ctx, pause) // The caller notices a cancelled ctx.
	}
}

// PeerOf returns a validator's peer ID: the one in its entry if there is one, and otherwise the one
// derived from its key.
func PeerOf(v *ledgerv1.Validator) (peer.ID, error) {
	if len(v.GetPeer()) == 0 {
		return mesh.PeerOf(v.GetKey())
	}
	if id, err := peer.IDFromBytes(v.Peer); err == nil {
		return id, nil
	}
	return peer.Decode(string(v.Peer))
}

// validators returns the peer IDs of the other current validators, and the number of faulty
// validators that the set tolerates.
func (c *Client) validators() (ids []peer.ID, faults int) {
	set := c.chain.Validators().GetValidators()
	for _, v := range set {
		if id, err := PeerOf(v); err == nil && id != c.host.ID() {
			ids = append(ids, id)
		}
	}
	return ids, light.Faults(len(set))
}

// allPeers returns the peers that may have blocks: the validators, and all connected peers that
// support the protocol.
func (c *Client) allPeers() []peer.ID {
	ids, _ := c.validators()
	for _, id := range c.host.Network().Peers() {
		if slices.Contains(ids, id) {
			continue
		}
		if known, err := c.host.Peerstore().SupportsProtocols(id, blocksProtocol); err == nil && len(known) > 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// Target returns the (f+1)-th highest height that the validators report. If at most f are faulty,
// at least one honest validator has reached it. It uses the answers that arrive before ctx ends, so that a
// silent validator cannot make every call fail. If too few respond, it returns 0, and also an error if
// ctx ended or a request timed out.
func (c *Client) Target(ctx context.Context) (uint64, error) {
	ids, faults := c.validators()
	began := time.Now()
	answers := c.statuses(ctx, c.ranks.sort(ids, began))
	switch {
	case len(answers) > faults:
		return answers[faults].status.Height, nil
	case time.Since(began) >= c.cfg.Patience.Status: // The requests run concurrently.
		return 0, fmt.Errorf("%d validators answered within %s: %w", len(answers), c.cfg.Patience.Status, context.DeadlineExceeded)
	}
	return 0, context.Cause(ctx)
}

// Heights returns the heights that the given peers claim to have reached. It omits those that do not respond.
func (c *Client) Heights(ctx context.Context, ids []peer.ID) map[peer.ID]uint64 {
	heights := map[peer.ID]uint64{}
	for _, r := range c.statuses(ctx, ids) {
		heights[r.id] = r.status.Height
	}
	return heights
}

type statusReport struct {
	id     peer.ID
	status *ledgerv1.ChainStatus
}

// statuses requests the status of peers concurrently and returns the responses, highest height
// first.
func (c *Client) statuses(ctx context.Context, ids []peer.ID) []statusReport {
	ids = ids[:min(len(ids), light.MaxValidators+32)]
	got := make(chan statusReport, len(ids))
	for _, id := range ids {
		go func() {
			s, err := c.status(ctx, id)
			c.recordError(ctx, id, err)
			got <- statusReport{id: id, status: s}
		}()
	}
	var reports []statusReport
	for range ids {
		if r := <-got; r.status != nil {
			reports = append(reports, r)
		}
	}
	slices.SortFunc(reports, func(a, b statusReport) int {
		switch {
		case a.status.Height > b.status.Height:
			return -1
		case a.status.Height < b.status.Height:
			return 1
		}
		return bytes.Compare([]byte(a.id), []byte(b.id))
	})
	return reports
}

// status requests the chain status of one peer.
func (c *Client) status(ctx context.Context, id peer.ID) (*ledgerv1.ChainStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Patience.Status)
	defer cancel()
	q := &ledgerv1.BlockRequest{Kind: &ledgerv1.BlockRequest_Status{Status: &ledgerv1.StatusRequest{}}}
	call, done, err := sendRequest(ctx, c.host, id, blocksProtocol, c.cfg.Patience, maxRequest, q)
	if err != nil {
		return nil, err
	}
	defer done()
	var r ledgerv1.BlockResponse
	if err := call.next(&r); err != nil {
		return nil, err
	}
	s := r.GetStatus()
	if s == nil {
		return nil, responseError(r.Kind, r.GetEnd())
	}
	genesis := c.chain.Status().Genesis
	if p := c.chain.Predecessor(); p != nil && bytes.Equal(s.Genesis, p.Genesis) { // A ban would outlast its move.
		return nil, fmt.Errorf("%w: peer has not moved to this chain yet", ErrNotThere)
	}
	if !bytes.Equal(s.Genesis, genesis[:]) {
		c.noteOtherGenesis(id)
		return nil, fmt.Errorf("%w: peer has another genesis", ErrNotThere)
	}
	c.ranks.setForeign(id, time.Time{})
	return s, nil
}

// noteOtherGenesis avoids a peer without blaming it, because this node may be the one with the outdated genesis.
func (c *Client) noteOtherGenesis(id peer.ID) {
	c.ranks.setForeign(id, time.Now().Add(c.cfg.Ban))
	c.warnedOfGenesis.Do(func() {
		// Commands identify a genesis by the hash of block 0, whereas a peer reports only the hash of its file.
		first, _ := c.chain.At(0) // Block 0 is always in memory.
		c.cfg.Log.Warn("a peer has another genesis; if the ledger was continued on a new chain, restart with the new file as --mesh-genesis",
			"peer", id, "own_chain", c.chain.ID(), "own_genesis", fmt.Sprintf("%x", first.Hash))
	})
}

// HasOtherGenesis reports whether a peer has recently reported a genesis that is neither the chain's nor its predecessor's.
func (c *Client) HasOtherGenesis(id peer.ID) bool { return c.ranks.isForeign(id, time.Now()) }

// responseError returns the error for a response that is not of the requested kind.
func responseError(kind any, code ledgerv1.SyncCode) error {
	switch code {
	case ledgerv1.SyncCode_SYNC_CODE_BUSY:
		return ErrBusy
	case ledgerv1.SyncCode_SYNC_CODE_NOT_FOUND, ledgerv1.SyncCode_SYNC_CODE_PRUNED:
		return fmt.Errorf("%w: %s", ErrNotThere, code)
	}
	return fmt.Errorf("%w: unexpected response %T with code %s", ErrLiar, kind, code)
}
