package transport

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/multiformats/go-multiaddr"

	"github.com/shardy-network/orchestrator/events/soaktest"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

func TestMain(m *testing.M) {
	if runChild() {
		return
	}
	soaktest.MainWithLeakCheck(m)
}

const loopback = "/ip4/127.0.0.1/tcp/0"

// testTimeout is generous so that tests pass on a busy machine.
const testTimeout = 2 * time.Minute

var testNetworkKey = [32]byte{1, 2, 3}

type process struct {
	*Transport
	system *actor.ActorSystem
	logged *logBuffer
}

// logBuffer collects log output for a test to inspect.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *logBuffer) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.b.String(), text)
}

func quietSystem() *actor.ActorSystem {
	return actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger {
		return slog.New(slog.DiscardHandler)
	}))
}

func open(t testing.TB, cfg Config) *process {
	t.Helper()
	p := &process{system: quietSystem(), logged: &logBuffer{}}
	cfg.System, cfg.Listen, cfg.Logger = p.system, []string{loopback}, slog.New(slog.NewTextHandler(p.logged, nil))
	if cfg.Network == [32]byte{} {
		cfg.Network = testNetworkKey
	}
	if cfg.Dial == 0 {
		cfg.Dial = testTimeout
	}
	var err error
	if p.Transport, err = Open(cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return p
}

// pair returns two processes. Only the first knows the address of the other.
func pair(t testing.TB) (a, b *process) {
	t.Helper()
	a, b = open(t, Config{}), open(t, Config{})
	a.know(t, b)
	return a, b
}

func (p *process) know(t testing.TB, other *process) {
	t.Helper()
	if err := p.Know(other.ID(), other.Addresses()); err != nil {
		t.Fatal(err)
	}
}

// delivery is a received message and its sender.
type delivery struct {
	message any
	sender  *actor.PID
}

// listen starts an actor that forwards the messages it receives to the returned channel.
func (p *process) listen(t testing.TB, name string) (*actor.PID, <-chan delivery) {
	t.Helper()
	out := make(chan delivery, 1<<16)
	pid, err := p.system.Root.SpawnNamed(actor.PropsFromFunc(func(c actor.Context) {
		switch m := c.Message().(type) {
		case *actor.Started, *actor.Stopping, *actor.Stopped:
		case *actor.PID: // A PID is the test's request to watch it.
			c.Watch(m)
		case stopWatching:
			c.Unwatch(m.pid)
		default:
			out <- delivery{m, c.Sender()}
		}
	}), name)
	if err != nil {
		t.Fatal(err)
	}
	return pid, out
}

type stopWatching struct{ pid *actor.PID }

func next[T any](t testing.TB, c <-chan delivery) (T, *actor.PID) {
	t.Helper()
	select {
	case h := <-c:
		m, ok := h.message.(T)
		if !ok {
			t.Fatalf("received unexpected %T %v", h.message, h.message)
		}
		return m, h.sender
	case <-time.After(testTimeout):
		t.Fatal("timed out waiting for a message")
	}
	panic("unreachable")
}

func await(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(testTimeout); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out after %s waiting for: %s", testTimeout, what)
		}
	}
}

func TestRequestAndReply(t *testing.T) {
	a, b := pair(t)
	_, shard := b.listen(t, "shard-17")
	asker, answers := a.listen(t, "asker")
	order := &clusterv1.Order{Room: "job", Id: "j1", CommandId: []byte("0123456789abcdef")}
	a.system.Root.RequestWithCustomSender(actor.NewPID(b.ID(), "shard-17"), order, asker)
	order.Id = "changed after it was sent"
	got, sender := next[*clusterv1.Order](t, shard)
	if got.Id != "j1" || got.Room != "job" || sender == nil || sender.Address != a.ID() || sender.Id != "asker" {
		t.Fatalf("%v from %v", got, sender)
	}
	b.system.Root.Send(sender, &clusterv1.Answer{CommandId: got.CommandId, Elsewhere: true})
	if answer, from := next[*clusterv1.Answer](t, answers); !answer.Elsewhere || !bytes.Equal(answer.CommandId, order.CommandId) || from != nil {
		t.Errorf("%v from %v", answer, from)
	}
}

func TestMessagesArriveInOrder(t *testing.T) {
	a, b := pair(t)
	_, all := b.listen(t, "all")
	n := soaktest.Size(3_000, 30_000, 30_000)
	go func() {
		for i := range n {
			a.system.Root.Send(actor.NewPID(b.ID(), "all"), &clusterv1.Beat{LogAwayMs: uint64(i)})
		}
	}()
	for i := range n {
		if m, _ := next[*clusterv1.Beat](t, all); m.LogAwayMs != uint64(i) {
			t.Fatalf("message %d arrived at position %d", m.LogAwayMs, i)
		}
	}
	if s := a.Stats(); s.Sent != uint64(n) || s.Dropped != 0 {
		t.Errorf("%+v", s)
	}
}

// TestUnknownActor checks that a message for an unknown or internal actor becomes a dead letter in
// the receiving process.
func TestUnknownActor(t *testing.T) {
	a, b := pair(t)
	dead := b.deadLetters()
	asker, _ := a.listen(t, "asker")
	for _, name := range []string{"nobody", "guardian$1", "eventstream", "deadletter"} {
		a.system.Root.RequestWithCustomSender(actor.NewPID(b.ID(), name), &clusterv1.Order{Id: name}, asker)
		select {
		case d := <-dead:
			if m, ok := d.Message.(*clusterv1.Order); !ok || m.Id != name || d.PID.Id != name {
				t.Errorf("%s: %v", name, d)
			}
		case <-time.After(testTimeout):
			t.Fatalf("%s: no dead letter", name)
		}
	}
}

func (p *process) deadLetters() <-chan *actor.DeadLetterEvent {
	out := make(chan *actor.DeadLetterEvent, 1<<16)
	p.system.EventStream.Subscribe(func(m any) {
		if d, ok := m.(*actor.DeadLetterEvent); ok {
			select {
			case out <- d:
			default:
			}
		}
	})
	return out
}

func TestTooLarge(t *testing.T) {
	soaktest.SkipShort(t)
	a, b := pair(t)
	dead := a.deadLetters()
	_, shard := b.listen(t, "shard-1")
	to := actor.NewPID(b.ID(), "shard-1")
	a.system.Root.Send(to, &clusterv1.Order{CommandId: make([]byte, maxMessage)})
	a.system.Root.Send(to, &clusterv1.Order{CommandId: make([]byte, maxMessage-100)})
	if m, _ := next[*clusterv1.Order](t, shard); len(m.CommandId) != maxMessage-100 {
		t.Errorf("%d bytes arrived", len(m.CommandId))
	}
	if len(dead) != 1 || a.Stats().Dropped != 1 {
		t.Errorf("%d dead letters, %+v", len(dead), a.Stats())
	}
}

// TestFullBuffer checks that messages to an unresponsive process are dropped instead of blocking
// the sender.
func TestFullBuffer(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections but never responds
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	const limit = 1 << 20
	a, b := open(t, Config{Buffer: limit}), open(t, Config{})
	address := strings.Replace(loopback, "tcp/0", "tcp/"+strings.Split(silent.Addr().String(), ":")[1], 1)
	if err := a.Know(b.ID(), []string{address}); err != nil {
		t.Fatal(err)
	}
	dead := a.deadLetters()
	began := time.Now()
	for range 300 {
		a.system.Root.Send(actor.NewPID(b.ID(), "shard-1"), &clusterv1.Order{CommandId: make([]byte, 10_000)})
	}
	took := time.Since(began)
	if took >= testTimeout {
		t.Errorf("sending took %s", took)
	}
	if n := len(dead); n < 300-limit/10_000 || n > 300-limit/11_000 {
		t.Errorf("%d of 300 are dead letters", n)
	}
	if n := a.logged.count("send buffer is full; dropping messages to a process"); n != 1 {
		t.Errorf("logged %d times, want once", n)
	}
	if err := silent.Close(); err != nil { // This also closes its pending connections.
		t.Fatal(err)
	}
	await(t, "queued messages are counted as dropped after the dial fails", func() bool { return a.Stats().Dropped == 300 })
}

// TestUnsendableMessages checks that only cluster messages are sent, that each refused type is
// logged once, and that an actor cannot be stopped remotely.
func TestUnsendableMessages(t *testing.T) {
	a, b := pair(t)
	_, shard := b.listen(t, "shard-1")
	to := actor.NewPID(b.ID(), "shard-1")
	stranger := actor.NewPID(b.ID(), "asker")
	for range 3 {
		a.system.Root.Poison(to)
		a.system.Root.Stop(to)
		a.system.Root.Send(to, "text")
		a.system.Root.Send(to, nil)
		a.system.Root.Send(to, &clusterv1.Watch{})
		a.system.Root.Send(to, (*clusterv1.Order)(nil))
		a.system.Root.Send(to, &clusterv1.Refusal{Text: "valid only inside another message"})
		a.system.Root.Send(to, &clusterv1.Recall{Reason: "invalid UTF-8: \xff"})
		a.system.Root.RequestWithCustomSender(to, &clusterv1.Lend{}, stranger)
	}
	a.system.Root.Send(to, &clusterv1.Released{Shards: []uint32{1}})
	next[*clusterv1.Released](t, shard)
	if n := a.logged.count("cannot send a message to another process"); n != 9 {
		t.Errorf("%d lines for 9 types", n)
	}
	if s := a.Stats(); s.Sent != 1 {
		t.Errorf("%+v", s)
	}
}

func TestOtherNetwork(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	a, b := open(t, Config{Dial: 2 * time.Second}), open(t, Config{Network: [32]byte{9}})
	a.know(t, b)
	_, shard := b.listen(t, "shard-1")
	watcher, inbox := a.listen(t, "watcher")
	to := actor.NewPID(b.ID(), "shard-1")
	a.system.Root.Send(to, &clusterv1.Order{})
	a.system.Root.Send(watcher, to)
	if m, _ := next[*actor.Terminated](t, inbox); m.Why != actor.TerminatedReason_AddressTerminated {
		t.Error(m)
	}
	if len(shard) > 0 || b.Stats().Received != 0 {
		t.Error("a message crossed between different networks")
	}
}

func TestCloseUnderLoad(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	a, b := pair(t)
	b.know(t, a)
	a.sink(t)
	b.sink(t)
	stop := make(chan struct{})
	var senders sync.WaitGroup
	for _, way := range [][2]*process{{a, b}, {a, b}, {b, a}} {
		senders.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					way[0].system.Root.Send(actor.NewPID(way[1].ID(), "sink"), &clusterv1.Order{CommandId: make([]byte, 100)})
				}
			}
		})
	}
	await(t, "messages both ways", func() bool { return a.Stats().Received > 100 && b.Stats().Received > 100 })
	for _, p := range []*process{a, b} {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	}
	close(stop)
	senders.Wait()
	watcher, inbox := a.listen(t, "watcher") // A watch after Close must be answered immediately.
	a.system.Root.Send(watcher, actor.NewPID(b.ID(), "sink"))
	next[*actor.Terminated](t, inbox)
}

func TestBadConfig(t *testing.T) {
	good := Config{System: quietSystem(), Network: testNetworkKey, Listen: []string{loopback}}
	for want, change := range map[error]func(*Config){
		ErrSystem:  func(c *Config) { c.System = nil },
		ErrNetwork: func(c *Config) { c.Network = [32]byte{} },
		ErrAddress: func(c *Config) { c.Listen = nil },
	} {
		c := good
		change(&c)
		if _, err := Open(c); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
	if good.System.Address() != "nonhost" {
		t.Error("a failed Open changed the actor system's address")
	}
}

func TestKnow(t *testing.T) {
	a, b := open(t, Config{Announce: []string{"/dns4/one.example/tcp/7440"}}), open(t, Config{})
	if got := a.Addresses(); len(got) != 1 || got[0] != "/dns4/one.example/tcp/7440" {
		t.Errorf("announces %v", got)
	}
	for _, bad := range []string{"", "127.0.0.1:7440", "/ip4/127.0.0.1/udp/1/quic-v1", "/ip4/127.0.0.1", "/ip4/127.0.0.1/tcp/80/ws"} {
		if err := a.Know(b.ID(), []string{bad}); !errors.Is(err, ErrAddress) {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if err := a.Know("shard-17", nil); !errors.Is(err, ErrID) {
		t.Error(err)
	}
	for _, known := range []string{"/ip4/192.0.2.1/tcp/1", "/ip4/192.0.2.2/tcp/2"} {
		if err := a.Know(b.ID(), []string{known}); err != nil {
			t.Fatal(err)
		}
		if got := a.host.Peerstore().Addrs(b.host.ID()); len(got) != 1 || !got[0].Equal(multiaddr.StringCast(known)) {
			t.Errorf("stored addresses are %v, want only %s", got, known)
		}
	}
}
