package federation

import (
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/mesh"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// rawPeer is a mesh peer that can violate the mesh protocols. Its own validation accepts every
// transaction.
type rawPeer struct {
	*mesh.Mesh
	fed *federation
	key ed25519.PrivateKey
}

// connectRawPeer creates a rawPeer and connects it to the given operators.
func (f *federation) connectRawPeer(key ed25519.PrivateKey, to ...*operator) *rawPeer {
	f.Helper()
	own := &ledgerv1.ValidatorSet{Version: 1, Validators: []*ledgerv1.Validator{{Key: public(key)}}}
	m, err := mesh.New(mesh.Config{
		Key: key, Chain: f.chain, Node: "rogue", NoDHT: true, Logger: slog.New(slog.DiscardHandler),
		Ports: mesh.Ports{
			CheckTransaction: func([]byte) error { return nil }, Transactions: func([][]byte) {},
			Validators: func() *ledgerv1.ValidatorSet { return own }, Announced: func(mesh.Announcement) {}, Height: func() uint64 { return 0 },
		},
	})
	f.must(err)
	f.Cleanup(func() { _ = m.Close() })
	r := &rawPeer{m, f, key}
	r.dial(to...)
	// Wait for a subscriber, because a message published before there is one is lost and is not
	// resent.
	if len(to) > 0 {
		to[0].Poll("the raw peer has a subscriber", func() bool {
			return slices.ContainsFunc(r.Status().Topics, func(t mesh.TopicStatus) bool { return t.Name == mesh.TransactionsTopic && t.Peers > 0 })
		})
	}
	return r
}

// dial connects to the operators. Call it again to reconnect after an operator has cut the peer
// off.
func (r *rawPeer) dial(to ...*operator) {
	for _, o := range to {
		ctx, cancel := context.WithTimeout(r.fed.Context(), site.Scale(5*time.Second))
		_ = r.Connect(ctx, o.address()) // An operator may refuse the peer by now.
		cancel()
	}
}

// publish gossips arbitrary bytes as transactions.
func (r *rawPeer) publish(txs ...[]byte) {
	r.fed.Helper()
	ctx, cancel := context.WithTimeout(r.fed.Context(), site.Scale(5*time.Second))
	defer cancel()
	_ = r.PublishTransactions(ctx, txs) // The peer's own validation may reject invalid messages, which is fine.
}

// writeStream opens a stream to an operator, writes data, and waits briefly for the stream to
// close. It returns the number of bytes written.
func (r *rawPeer) writeStream(to *operator, protocol string, data []byte) (written int) {
	ctx, cancel := context.WithTimeout(r.fed.Context(), site.Scale(2*time.Second))
	defer cancel()
	id, err := mesh.PeerOf(to.public())
	r.fed.must(err)
	// Look the protocol up in the peer store to get a value of libp2p's protocol ID type.
	protocols, err := r.Host().Peerstore().GetProtocols(id)
	if err != nil {
		return 0
	}
	for _, p := range protocols {
		if string(p) != protocol {
			continue
		}
		s, err := r.Host().NewStream(ctx, id, p)
		if err != nil {
			return 0
		}
		defer s.Reset()
		_ = s.SetDeadline(time.Now().Add(site.Scale(500 * time.Millisecond)))
		written, _ = s.Write(data) // The operator may reset the stream.
		_ = s.CloseWrite()
		_, _ = io.Copy(io.Discard, io.LimitReader(s, 1<<20))
		return written
	}
	return 0
}

// gossipFrame returns a length-prefixed GossipSub frame that publishes arbitrary data with a valid
// author signature.
func (r *rawPeer) gossipFrame(topic string, data []byte) []byte {
	id, err := mesh.PeerOf(public(r.key))
	r.fed.must(err)
	var m []byte
	m = protowire.AppendTag(m, 1, protowire.BytesType) // from
	m = protowire.AppendBytes(m, []byte(id))
	m = protowire.AppendTag(m, 2, protowire.BytesType) // data
	m = protowire.AppendBytes(m, data)
	m = protowire.AppendTag(m, 3, protowire.BytesType) // sequence number
	m = protowire.AppendBytes(m, binary.BigEndian.AppendUint64(nil, uint64(gossipSequence.Add(1))))
	m = protowire.AppendTag(m, 4, protowire.BytesType) // topic
	m = protowire.AppendString(m, topic)
	signature := ed25519.Sign(r.key, append([]byte("libp2p-pubsub:"), m...))
	m = protowire.AppendTag(m, 5, protowire.BytesType)
	m = protowire.AppendBytes(m, signature)
	rpc := protowire.AppendTag(nil, 2, protowire.BytesType) // publish
	rpc = protowire.AppendBytes(rpc, m)
	return protowire.AppendBytes(nil, rpc)
}

// gossipSequence provides sequence numbers for gossipFrame. It starts above the numbers that libp2p
// assigns.
var gossipSequence atomic.Int64

func init() { gossipSequence.Store(time.Now().Add(time.Hour).UnixNano()) }
