package transport

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"io"
	"testing"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/endpoint"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// rogue connects a bare host that has the network key, and returns a function that opens raw
// streams from it.
func rogue(t *testing.T, to *process) func() network.Stream {
	t.Helper()
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	h, err := endpoint.New(endpoint.Config{Key: key, Network: &testNetworkKey})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Close() })
	if err := h.Connect(t.Context(), peer.AddrInfo{ID: to.host.ID(), Addrs: to.host.Addrs()}); err != nil {
		t.Fatal(err)
	}
	return func() network.Stream {
		s, err := h.NewStream(t.Context(), to.host.ID(), clusterProtocol)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
}

func frame(t testing.TB, p *clusterv1.Parcel) []byte {
	t.Helper()
	b, err := appendParcel(nil, p, proto.Size(p))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestGarbage(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	a := open(t, Config{})
	stream := rogue(t, a)
	for _, bad := range [][]byte{
		[]byte("GET / HTTP/1.1\r\n\r\n" + string(make([]byte, 100))),
		bytes.Repeat([]byte{0xff}, 20),
		{0x80, 0x80, 0x80, 0x80, 0x10}, // 4 GiB
		{0},
	} {
		s := stream()
		if _, err := s.Write(bad); err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, s); err == nil {
			t.Errorf("%q: the stream was not reset", bad)
		}
	}
	if n := a.logged.count("a process sent invalid data"); n != 1 {
		t.Errorf("logged %d times, want once", n)
	}
}

// TestSenderCannotBeForged checks that a parcel's sender always has the address of the sending
// process, and that Terminated is ignored for an actor that is not watched.
func TestSenderCannotBeForged(t *testing.T) {
	a := open(t, Config{})
	_, inbox := a.listen(t, "inbox")
	s := rogue(t, a)()
	for _, p := range []*clusterv1.Parcel{
		{To: "inbox", From: "x", Message: &clusterv1.Parcel_Terminated{Terminated: &clusterv1.Terminated{}}},
		{To: "inbox", From: a.ID() + "/inbox", Message: &clusterv1.Parcel_Order{Order: &clusterv1.Order{Id: "j1"}}},
	} {
		if _, err := s.Write(frame(t, p)); err != nil {
			t.Fatal(err)
		}
	}
	if m, sender := next[*clusterv1.Order](t, inbox); m.Id != "j1" || sender.Address != s.Conn().LocalPeer().String() {
		t.Errorf("%v from %v", m, sender)
	}
}

// FuzzParcel checks that any input yields either an error or a parcel that survives a round trip.
func FuzzParcel(f *testing.F) {
	f.Add(frame(f, &clusterv1.Parcel{To: "shard-1", From: "asker", Message: &clusterv1.Parcel_Order{
		Order: &clusterv1.Order{Room: "job", Id: "j1", CommandId: make([]byte, 16)},
	}}))
	f.Add(frame(f, &clusterv1.Parcel{To: "shard-1", From: "w", Message: &clusterv1.Parcel_Watch{Watch: &clusterv1.Watch{}}}))
	f.Add([]byte{0})
	f.Add([]byte{3, 0x9a, 0x06, 0})
	f.Add(bytes.Repeat([]byte{0xff}, 12))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bufio.NewReader(bytes.NewReader(b))
		for {
			p, err := readParcel(r)
			if err != nil {
				return
			}
			if m := unpack(p); m == nil && p.Message != nil {
				t.Fatalf("%v has no message", p)
			}
			again, err := readParcel(bufio.NewReader(bytes.NewReader(frame(t, p))))
			if err != nil || !proto.Equal(p, again) {
				t.Fatalf("%v became %v, %v", p, again, err)
			}
		}
	})
}
