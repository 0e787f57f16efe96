package rogue

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	mathrand "math/rand/v2"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-msgio/pbio"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

// targets returns the other validators.
func (w *faultyTransport) targets() []consensus.Key {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]consensus.Key(nil), w.others...)
}

// randomFrame returns a recorded frame, or nil if there is none.
func (w *faultyTransport) randomFrame() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.recorded) == 0 {
		return nil
	}
	return w.recorded[mathrand.IntN(len(w.recorded))]
}

// replayLoop resends recorded frames as this validator while Repeat is enabled.
func (r *Rogue) replayLoop(ctx context.Context) {
	for ctxtime.Sleep(ctx, 5*time.Millisecond) == nil {
		if !r.enabled(Repeat) {
			continue
		}
		for _, to := range r.transport.targets() {
			for range 8 {
				frame := r.transport.randomFrame()
				if frame == nil || !r.transport.Transport.Send(to, frame) {
					continue
				}
				r.count(repeated)
			}
		}
	}
}

// garbageLoop sends random bytes and corrupted messages on the consensus streams while Flood is
// enabled.
func (r *Rogue) garbageLoop(ctx context.Context) {
	for ctxtime.Sleep(ctx, 10*time.Millisecond) == nil {
		if !r.enabled(Flood) {
			continue
		}
		for _, to := range r.transport.targets() {
			var frame []byte
			switch old := r.transport.randomFrame(); {
			case old != nil && mathrand.IntN(2) == 0:
				frame = append([]byte(nil), old...)
				frame[1+mathrand.IntN(len(frame)-1)] ^= byte(1 << mathrand.IntN(8))
			case mathrand.IntN(2) == 0:
				frame = append([]byte{frameComet}, randomBytes(60_000)...)
			default:
				frame = append([]byte{byte(mathrand.IntN(8))}, randomBytes(1+mathrand.IntN(2000))...)
			}
			if r.transport.Transport.Send(to, frame) {
				r.count(garbageFrames)
			}
		}
	}
}

// connectedPeers returns all connected peers.
func (r *Rogue) connectedPeers() []peer.ID { return r.mesh.Host().Network().Peers() }

// streamFloodLoop opens streams of every protocol, writes garbage and leaves them open while Flood
// is enabled.
func (r *Rogue) streamFloodLoop(ctx context.Context) {
	var open []network.Stream
	closeExcess := func(most int) {
		for len(open) > most {
			_ = open[0].Reset()
			open = open[1:]
		}
	}
	defer closeExcess(0)
	for ctxtime.Sleep(ctx, 20*time.Millisecond) == nil {
		if !r.enabled(Flood) {
			closeExcess(0) // Otherwise its own resource limits would block the streams that it needs.
			continue
		}
		for _, id := range r.connectedPeers() {
			for _, p := range []protocol.ID{mesh.ConsensusProtocol, mesh.BlockSyncProtocol, mesh.SnapshotProtocol} {
				s := r.openStream(ctx, id, p)
				if s == nil {
					continue
				}
				r.count(streamsOpened)
				if p == mesh.ConsensusProtocol { // Send a length prefix far above the limit.
					_, _ = s.Write(binary.AppendUvarint(nil, 1<<40))
				} else {
					_, _ = s.Write(randomBytes(3))
				}
				open = append(open, s)
			}
		}
		closeExcess(100)
	}
}

func (r *Rogue) openStream(ctx context.Context, id peer.ID, p protocol.ID) network.Stream {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	s, err := r.mesh.Host().NewStream(ctx, id, p)
	if err != nil {
		return nil
	}
	_ = s.SetDeadline(time.Now().Add(2 * time.Second))
	return s
}

// requestFloodLoop requests the maximum number of blocks, without reading the responses, while
// Flood is enabled.
func (r *Rogue) requestFloodLoop(ctx context.Context) {
	for ctxtime.Sleep(ctx, 10*time.Millisecond) == nil {
		if !r.enabled(Flood) {
			continue
		}
		for _, id := range r.connectedPeers() {
			s := r.openStream(ctx, id, mesh.BlockSyncProtocol)
			if s == nil {
				continue
			}
			_ = pbio.NewDelimitedWriter(s).WriteMsg(&ledgerv1.BlockRequest{Kind: &ledgerv1.BlockRequest_Range{
				Range: &ledgerv1.RangeRequest{From: 1, Count: 128, MaxBytes: 4 << 20},
			}})
			_ = s.CloseWrite()
			r.count(blockRequests)
			if mathrand.IntN(2) == 0 {
				_ = s.Reset()
			}
		}
	}
}

// gossipFloodLoop publishes invalid transactions and far too many presence messages (heartbeats)
// while Flood is enabled.
func (r *Rogue) gossipFloodLoop(ctx context.Context) {
	for n := uint64(0); ctxtime.Sleep(ctx, 5*time.Millisecond) == nil; n++ {
		if !r.enabled(Flood) {
			continue
		}
		var txs [][]byte
		for range mesh.MaxBatch {
			txs = append(txs, r.invalidTransaction())
		}
		if r.mesh.PublishTransactions(ctx, txs) == nil {
			r.count(gossipMessages)
		}
		if n%10 == 0 && r.mesh.Host().Network() != nil {
			_ = r.mesh.PublishPresence(ctx)
		}
	}
}

// invalidTransaction returns a transfer that may be forged, for another chain, expired or valid for
// too long.
func (r *Rogue) invalidTransaction() []byte {
	t := &ledgerv1.Transaction{
		ChainId: r.chain.ID(), Sender: r.cfg.Key[32:], Salt: randomBytes(16), ValidUntil: r.chain.Height() + 10,
		Actions: []*ledgerv1.Action{{Kind: &ledgerv1.Action_Transfer{Transfer: &ledgerv1.Transfer{To: randomBytes(32), Amount: 1}}}},
	}
	switch mathrand.IntN(4) {
	case 0:
		t.ChainId = "another"
	case 1:
		t.ValidUntil = 1
	case 2:
		t.ValidUntil += 1 << 40
	}
	b := ledger.Sign(t, r.cfg.Key)
	if mathrand.IntN(2) == 0 {
		s := new(ledgerv1.SignedTransaction)
		if proto.Unmarshal(b, s) == nil {
			s.Signature[5] ^= 1
			b, _ = proto.Marshal(s)
		}
	}
	return b
}
