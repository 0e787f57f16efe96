package mesh

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Orchestrator describes a live orchestrator. Peer, Key and Validator are verified and Seen is
// measured locally. The other fields are self-reported.
type Orchestrator struct {
	Peer      string            `json:"peer"`
	Key       ed25519.PublicKey `json:"key"`
	Validator bool              `json:"validator"`
	Node      string            `json:"node"`
	Version   string            `json:"version"`
	Height    uint64            `json:"height"`
	Capacity  Capacity          `json:"capacity"`
	Addresses []string          `json:"addresses"`
	Sequence  uint64            `json:"sequence"`
	At        time.Time         `json:"at"`   // send time, by the sender's clock
	Seen      time.Time         `json:"seen"` // arrival time, by the local clock

	Offer *ledgerv1.WorkOffer `json:"offer,omitempty"` // signed by Key; nil if it does not look for workers
}

// presenceTable holds the live orchestrators. An entry expires Config.PresenceExpiry after its last
// presence message.
type presenceTable struct {
	cfg         Config
	isValidator func(peer.ID) bool

	mu      sync.Mutex
	entries map[peer.ID]*presenceEntry
}

type presenceEntry struct {
	o    Orchestrator
	rate *rate.Limiter
}

func newPresenceTable(c Config, isValidator func(peer.ID) bool) *presenceTable {
	return &presenceTable{cfg: c, isValidator: isValidator, entries: map[peer.ID]*presenceEntry{}}
}

// record stores a presence message. It returns ErrNotNow if the message is outdated, is from the
// future or exceeds its author's rate limit, or if the table is full.
func (t *presenceTable) record(author peer.ID, p *ledgerv1.Presence) error {
	now := time.Now()
	at := time.UnixMicro(p.AtUs)
	if d := now.Sub(at); d > t.cfg.PresenceSkew || d < -t.cfg.PresenceSkew {
		return fmt.Errorf("%w: presence of %s differs from the local clock by %v", ErrNotNow, author, d)
	}
	isValidator := t.isValidator(author)
	verified := verifiedOffer(t.cfg.Chain, p)
	t.mu.Lock()
	defer t.mu.Unlock()
	entry, ok := t.entries[author]
	switch {
	case ok && p.Sequence <= entry.o.Sequence:
		return fmt.Errorf("%w: presence %d of %s is not newer than %d", ErrNotNow, p.Sequence, author, entry.o.Sequence)
	case ok && !entry.rate.AllowN(now, 1):
		return fmt.Errorf("%w: %s publishes its presence too often", ErrNotNow, author)
	case !ok && len(t.entries) >= t.cfg.MaxOrchestrators && !isValidator:
		t.prune(now)
		if len(t.entries) >= t.cfg.MaxOrchestrators {
			return fmt.Errorf("%w: presence table is full; cannot add %s", ErrNotNow, author)
		}
	}
	if !ok {
		entry = &presenceEntry{rate: rate.NewLimiter(rate.Every(t.cfg.PresenceEvery/4), 8)}
		t.entries[author] = entry
	}
	entry.o = Orchestrator{
		Peer: author.String(), Key: p.Key, Validator: isValidator, Node: p.Node, Version: p.Version, Height: p.Height,
		Capacity: Capacity{FreeCredits: p.FreeCredits}, Addresses: p.Addresses, Sequence: p.Sequence, At: at, Seen: now,
		Offer: verified,
	}
	copy(entry.o.Capacity.Idle[:], p.Idle)
	return nil
}

// verifiedOffer returns the offer in a presence, or nil. An invalid offer does not make the message invalid, because
// honest peers of a release without offers forward it, and must not lose score.
func verifiedOffer(chain string, p *ledgerv1.Presence) *ledgerv1.WorkOffer {
	if !bytes.Equal(p.Offer.GetKey(), p.Key) || offer.Verify(chain, p.Offer) != nil {
		return nil
	}
	return p.Offer
}

func (t *presenceTable) prune(now time.Time) {
	for id, entry := range t.entries {
		if now.Sub(entry.o.Seen) > t.cfg.PresenceExpiry {
			delete(t.entries, id)
		}
	}
}

// list returns the live orchestrators, sorted by peer ID.
func (t *presenceTable) list() []Orchestrator {
	t.mu.Lock()
	t.prune(time.Now())
	out := make([]Orchestrator, 0, len(t.entries))
	for _, entry := range t.entries {
		out = append(out, entry.o)
	}
	t.mu.Unlock()
	slices.SortFunc(out, func(a, b Orchestrator) int { return strings.Compare(a.Peer, b.Peer) })
	return out
}

func (t *presenceTable) find(id peer.ID) (Orchestrator, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	entry, ok := t.entries[id]
	if !ok || time.Since(entry.o.Seen) > t.cfg.PresenceExpiry {
		return Orchestrator{}, false
	}
	return entry.o, true
}

// presenceLoop publishes this orchestrator's presence every Config.PresenceEvery, and also when a
// peer joins the topic.
func (m *Mesh) presenceLoop(ctx context.Context) {
	tick := time.NewTicker(m.cfg.PresenceEvery)
	defer tick.Stop()
	for {
		if err := m.PublishPresence(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, ErrNotNow) {
			m.cfg.Logger.Warn("failed to publish presence", "error", err)
		}
		// Peers accept presence messages no more often than this.
		if ctxtime.Sleep(ctx, m.cfg.PresenceEvery/4) != nil {
			return
		}
		select {
		case <-tick.C:
		case <-m.joined:
		case <-ctx.Done():
			return
		}
	}
}

// PublishPresence publishes this orchestrator's presence immediately. The Mesh also does so every
// Config.PresenceEvery.
func (m *Mesh) PublishPresence(ctx context.Context) error {
	now := time.Now().UnixMicro()
	p := &ledgerv1.Presence{
		Node:     m.cfg.Node,
		Sequence: m.nextSequence(now),
		AtUs:     now,
		Height:   m.cfg.Ports.Height(),
		Key:      m.key,
		Version:  m.cfg.Version,
	}
	if m.cfg.Ports.Offer != nil {
		p.Offer = m.cfg.Ports.Offer()
	}
	c := m.cfg.Ports.Capacity()
	p.Idle = c.Idle[:]
	p.FreeCredits = c.FreeCredits
	for _, a := range m.host.Addrs() {
		if s := a.String(); len(p.Addresses) < maxAddresses && len(s) <= maxAddress {
			p.Addresses = append(p.Addresses, s)
		}
	}
	b, err := proto.Marshal(p)
	if err != nil {
		return fmt.Errorf("mesh: presence: %w", err)
	}
	return m.gossip.publish(ctx, PresenceTopic, b)
}

// nextSequence returns the next presence sequence number. It is derived from the time, so it also
// increases across restarts unless the clock goes back.
func (m *Mesh) nextSequence(now int64) uint64 {
	for {
		last := m.lastSequence.Load()
		next := max(last+1, uint64(max(now, 1)))
		if m.lastSequence.CompareAndSwap(last, next) {
			return next
		}
	}
}
