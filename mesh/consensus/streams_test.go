package consensus

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"sync"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/multiformats/go-multiaddr"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/endpoint"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func testHost(t *testing.T, i int) host.Host {
	t.Helper()
	k, err := crypto.UnmarshalEd25519PrivateKey(testKey(i))
	if err != nil {
		t.Fatal(err)
	}
	h, err := endpoint.New(endpoint.Config{Key: k})
	if err == nil {
		err = endpoint.Listen(h, multiaddr.StringCast("/ip4/127.0.0.1/tcp/0"))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := h.Close(); err != nil {
			t.Error(err)
		}
	})
	return h
}

// testHosts creates hosts for n validators and adds their addresses to set.
func testHosts(t *testing.T, set *ledgerv1.ValidatorSet, n int) []host.Host {
	t.Helper()
	var hosts []host.Host
	for i := range n {
		h := testHost(t, i)
		hosts = append(hosts, h)
		for _, v := range set.Validators {
			if k, _ := KeyOf(v.Key); k == testID(i) {
				for _, a := range h.Addrs() {
					v.Addresses = append(v.Addresses, a.String())
				}
			}
		}
	}
	return hosts
}

func TestOverLibp2p(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, nil)
	hosts := testHosts(t, net.genesis, 4)
	net.tune = func(c *Config) {
		for i := range hosts {
			if testKey(i).Equal(c.Key) {
				c.Transport = NewStreams(hosts[i], c.Log)
			}
		}
	}
	nodes := net.startAll()
	txs := toyTxs(0, 3000)
	net.submit(nodes, txs...)
	net.awaitTxs(nodes, txs)
	net.checkAgreement(nodes)

	leader := net.leader()
	net.stop(leader)
	rest := without(nodes, leader)
	more := toyTxs(10000, 500)
	net.submit(rest, more...)
	net.awaitTxs(rest, more)
	back := net.start(leader.index)
	net.awaitRole(back, Validator)
	last := toyTxs(20000, 200)
	all := append(rest, back)
	net.submit(all, last...)
	net.awaitTxs(all, last)
	net.checkAgreement(all)
}

// testTransportContract checks the behaviour that every Transport must have.
func testTransportContract(t *testing.T, newTransport func(i int) Transport, set *ledgerv1.ValidatorSet) {
	type got struct {
		from  Key
		frame string
	}
	var ends []Transport
	in := make([]chan got, 3)
	var once sync.Once
	gate := make(chan struct{})
	for i := range 3 {
		in[i] = make(chan got, 100000)
		ends = append(ends, newTransport(i))
		ends[i].Receive(func(from Key, frame []byte) error {
			if string(frame) == "wait" {
				<-gate
			}
			in[i] <- got{from, string(frame)}
			return nil
		})
		ends[i].Peers(set.Validators, 1<<20)
	}
	t.Cleanup(func() {
		once.Do(func() { close(gate) })
		for _, e := range ends {
			if err := e.Close(); err != nil {
				t.Error(err)
			}
		}
	})
	expect := func(at, from int, frame string) {
		t.Helper()
		deadline := time.After(testTimeout)
		for {
			select {
			case g := <-in[at]:
				if g.frame == "hello" && frame != "hello" {
					continue
				}
				if g.from != testID(from) || g.frame != frame {
					t.Fatalf("node %d got %q from %s, want %q from node %d", at, g.frame, g.from, frame, from)
				}
				return
			case <-deadline:
				t.Fatalf("node %d did not get %q from node %d", at, frame, from)
			}
		}
	}
	// Frames may be lost until the streams are open.
	awaitLink := func(from, to int) {
		deadline := time.After(testTimeout)
		for {
			ends[from].Send(testID(to), []byte("hello"))
			select {
			case g := <-in[to]:
				if g.from == testID(from) {
					return
				}
			case <-time.After(20 * time.Millisecond):
			case <-deadline:
				t.Fatalf("node %d received nothing from node %d", to, from)
			}
		}
	}
	awaitLink(0, 1)
	awaitLink(2, 1)
	awaitLink(1, 0)

	for i := range 500 {
		if !ends[0].Send(testID(1), binary.BigEndian.AppendUint32(nil, uint32(i))) {
			t.Fatal("Send failed although the queue is short")
		}
	}
	for i := range 500 {
		expect(1, 0, string(binary.BigEndian.AppendUint32(nil, uint32(i))))
	}
	big := bytes.Repeat([]byte{7}, 1<<20)
	ends[0].Send(testID(1), big)
	expect(1, 0, string(big))

	if ends[0].Send(testID(7), []byte("who")) {
		t.Error("Send to an unknown peer succeeded")
	}
	// A blocked callback for one peer does not delay other peers, and that peer's queue eventually
	// drops frames.
	ends[0].Send(testID(1), []byte("wait"))
	dropped := false
	for range 5000 {
		dropped = !ends[0].Send(testID(1), big) || dropped
	}
	if !dropped {
		t.Error("5,000 MiB were queued without a drop")
	}
	awaitLink(2, 1)
	once.Do(func() { close(gate) })
	// Queued frames may arrive after "wait", or before it if its stream was reopened in the
	// meantime.
	for g := range in[1] {
		if g == (got{testID(0), "wait"}) {
			break
		}
	}

	// A removed validator is no longer a valid destination.
	ends[1].Peers(testSet(2, 1, 2).Validators, 1<<20)
	if ends[1].Send(testID(0), []byte("gone")) {
		t.Error("Send to a removed validator succeeded")
	}
}

func TestTransports(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	t.Run("exchange", func(t *testing.T) {
		x := NewExchange()
		testTransportContract(t, func(i int) Transport { return x.Join(testID(i)) }, testSet(1, 0, 1, 2))
	})
	t.Run("streams", func(t *testing.T) {
		set := testSet(1, 0, 1, 2)
		hosts := testHosts(t, set, 3)
		testTransportContract(t, func(i int) Transport { return NewStreams(hosts[i], nil) }, set)
	})
}

// TestObserverOpensNoStreams checks that a host opens no stream until it is a validator.
func TestObserverOpensNoStreams(t *testing.T) {
	hosts := testHosts(t, testSet(1, 0, 1, 2), 3)
	s := NewStreams(hosts[2], nil)
	s.Receive(func(Key, []byte) error { return nil })
	defer s.Close()
	s.Peers(testSet(1, 0, 1).Validators, 100)
	if s.Send(testID(0), []byte("hello")) || len(s.senders) > 0 {
		t.Error("an observer sends to a validator")
	}
	s.Peers(testSet(2, 0, 1, 2).Validators, 100)
	if !s.Send(testID(0), []byte("hello")) {
		t.Error("a new validator cannot send")
	}
}

// TestStreamsRefuseUnknownAndMisbehavingPeers checks that only validators' streams are accepted,
// and that a validator that sends garbage loses its stream and is banned for a while.
func TestStreamsRefuseUnknownAndMisbehavingPeers(t *testing.T) {
	set := testSet(1, 0, 1)
	hosts := testHosts(t, set, 3)
	s := NewStreams(hosts[0], nil)
	received := make(chan string, 10)
	s.Receive(func(_ Key, frame []byte) error {
		received <- string(frame)
		if string(frame) == "garbage" {
			return ErrFrame
		}
		return nil
	})
	s.Peers(set.Validators, 100)
	defer s.Close()
	send := func(from int, bytes []byte) error {
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		hosts[from].Peerstore().AddAddrs(hosts[0].ID(), hosts[0].Addrs(), time.Hour)
		st, err := hosts[from].NewStream(ctx, hosts[0].ID(), Protocol)
		if err != nil {
			return err
		}
		defer st.Reset()
		if _, err := st.Write(bytes); err != nil {
			return err
		}
		if err := st.SetReadDeadline(time.Now().Add(testTimeout)); err != nil {
			return err
		}
		_, err = st.Read(make([]byte, 1))
		return err
	}
	if err := send(2, append([]byte{5}, "hello"...)); err == nil {
		t.Error("a non-validator's stream was not reset")
	}
	if err := send(1, append([]byte{7}, "garbage"...)); err == nil {
		t.Error("the stream was not reset after garbage")
	}
	if f := <-received; f != "garbage" {
		t.Errorf("received %q", f)
	}
	s.mu.Lock()
	for key, until := range s.penalty {
		// Extend the ban, because the machine may stall for longer than it lasts.
		s.penalty[key] = until.Add(testTimeout)
	}
	s.mu.Unlock()
	if err := send(1, append([]byte{5}, "hello"...)); err == nil {
		t.Error("a banned peer's stream was not reset")
	}
	select {
	case f := <-received:
		t.Errorf("received %q", f)
	default:
	}
}

func FuzzReadFrame(f *testing.F) {
	f.Add([]byte{3, 1, 2, 3, 1, 9}, 10)
	f.Add(binary.AppendUvarint(nil, 1<<40), 1<<20)
	f.Fuzz(func(t *testing.T, b []byte, limit int) {
		limit = max(1, min(limit, 1<<20))
		r := bufio.NewReader(bytes.NewReader(b))
		for {
			frame, err := readFrame(r, limit)
			if err != nil {
				return
			}
			if len(frame) == 0 || len(frame) > limit || !bytes.Contains(b, frame) {
				t.Fatalf("frame of %d bytes out of %d", len(frame), len(b))
			}
		}
	})
}

func FuzzPayload(f *testing.F) {
	f.Add(encodePayload(toyTxs(0, 3)))
	f.Add([]byte{0x81, 0x00, 'x'})
	f.Fuzz(func(t *testing.T, b []byte) {
		txs, err := decodePayload(b)
		if err == nil && !bytes.Equal(encodePayload(txs), b) {
			t.Fatalf("%x is a second encoding of %q", b, txs)
		}
	})
}
