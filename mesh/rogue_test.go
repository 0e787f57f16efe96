package mesh

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/mesh/endpoint"
)

// rogue is a peer that writes gossip RPCs directly, so that it can send invalid messages.
type rogue struct {
	t   *testing.T
	h   host.Host
	key crypto.PrivKey
	out network.Stream
	seq atomic.Uint64
}

func newBareHost(t *testing.T, n int) host.Host {
	t.Helper()
	key, err := privateKey(keyOf(n))
	if err != nil {
		t.Fatal(err)
	}
	h, err := endpoint.New(endpoint.Config{Key: key})
	if err == nil {
		err = endpoint.Listen(h, multiaddr.StringCast("/ip4/127.0.0.1/tcp/0"))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := h.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return h
}

func infoOf(m *Mesh) peer.AddrInfo { return peer.AddrInfo{ID: m.self, Addrs: m.host.Addrs()} }

// newRogue connects to victim, subscribes to all topics, and waits until victim has opened its own
// gossip stream.
func newRogue(t *testing.T, n int, victim *Mesh) *rogue {
	t.Helper()
	r := &rogue{t: t, h: newBareHost(t, n)}
	r.key = r.h.Peerstore().PrivKey(r.h.ID())
	greeted := make(chan struct{}) // Once this is closed, victim tracks the rogue's score.
	greet := sync.OnceFunc(func() { close(greeted) })
	for _, id := range gossipProtocols {
		r.h.SetStreamHandler(id, func(s network.Stream) {
			if _, err := s.Read(make([]byte, 1)); err == nil {
				greet()
			}
			_, _ = io.Copy(io.Discard, s)
		})
	}
	if err := r.h.Connect(context.Background(), infoOf(victim)); err != nil {
		t.Fatal(err)
	}
	var err error
	if r.out, err = r.h.NewStream(context.Background(), victim.self, pubsub.GossipSubID_v12); err != nil {
		t.Fatal(err)
	}
	hello := &pb.RPC{}
	for _, topic := range []string{PresenceTopic, TransactionsTopic, AnnounceTopic} {
		hello.Subscriptions = append(hello.Subscriptions, &pb.RPC_SubOpts{Topicid: new(topic), Subscribe: new(true)})
	}
	r.mustWrite(hello)
	eventually(t, "the victim sees the rogue's subscription", func() bool {
		for _, id := range victim.gossip.topics[PresenceTopic].ListPeers() {
			if id == r.h.ID() {
				return true
			}
		}
		return false
	})
	select {
	case <-greeted:
	case <-time.After(testTimeout):
		t.Fatal("the victim did not open a gossip stream to the rogue")
	}
	return r
}

func (r *rogue) mustWrite(m *pb.RPC) {
	r.t.Helper()
	if err := r.write(m); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rogue) write(m *pb.RPC) error {
	b, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	_, err = r.out.Write(append(binary.AppendUvarint(nil, uint64(len(b))), b...))
	return err
}

// message returns a message that is correctly signed by the rogue. The edits are applied after
// signing.
func (r *rogue) message(topic string, data []byte, edits ...func(*pb.Message)) *pb.Message {
	m := &pb.Message{
		From: []byte(r.h.ID()), Data: data, Topic: new(topic), Seqno: binary.BigEndian.AppendUint64(nil, r.seq.Add(1)),
	}
	b, err := proto.Marshal(m)
	if err != nil {
		r.t.Fatal(err)
	}
	if m.Signature, err = r.key.Sign(append([]byte(pubsub.SignPrefix), b...)); err != nil {
		r.t.Fatal(err)
	}
	for _, edit := range edits {
		edit(m)
	}
	return m
}

func (r *rogue) publish(topic string, data []byte, edits ...func(*pb.Message)) {
	r.t.Helper()
	r.mustWrite(&pb.RPC{Publish: []*pb.Message{r.message(topic, data, edits...)}})
}

// TestRogueCanPublish checks that a rogue's valid message is delivered, so that refusals in other
// tests are not caused by the test harness.
func TestRogueCanPublish(t *testing.T) {
	victim := open(t, 0)
	r := newRogue(t, 90, victim.Mesh)
	r.publish(TransactionsTopic, encoded(t, batchOf(transaction(t, 50, 1))))
	eventually(t, "the transaction", func() bool { return len(victim.transactions()) == 1 })
	if !bytes.Equal(victim.transactions()[0], transaction(t, 50, 1)) {
		t.Fatal("received a different transaction")
	}
}
