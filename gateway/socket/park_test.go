//go:build linux

package socket

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// parkingReader reads a connection like a session does, and parks whenever no data is available.
type parkingReader struct {
	conn       *Conn
	got        chan string
	goroutines atomic.Int64 // number of reader goroutines started
	ended      chan error
}

func startParkingReader(c *Conn) *parkingReader {
	s := &parkingReader{conn: c, got: make(chan string, 1024), ended: make(chan error, 1)}
	if !c.Rest(s.read) {
		go s.read()
	}
	return s
}

func (s *parkingReader) read() {
	s.goroutines.Add(1)
	for {
		if s.conn.Await() {
			_, body, err := s.conn.Next()
			if err != nil {
				s.ended <- err
				return
			}
			b, err := io.ReadAll(body)
			if err != nil {
				s.ended <- err
				return
			}
			s.got <- string(b)
		}
		if s.conn.Rest(s.read) {
			return
		}
	}
}

func (l *Lobby) size() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.parked)
}

func until(t *testing.T, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(testTimeout); !f(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("timed out waiting for: " + what)
		}
	}
}

func newLobby(t *testing.T) *Lobby {
	l := NewLobby()
	t.Cleanup(func() {
		if n := l.size(); n != 0 {
			t.Errorf("%d closed connections are still watched", n)
		}
		l.Close()
	})
	return l
}

func TestParkedConnectionWakesForMessages(t *testing.T) {
	l := newLobby(t)
	a, b := pair(t, Options{Lobby: l}, Options{}, nil)
	s := startParkingReader(a)
	for i := range 100 {
		until(t, "parked", func() bool { return l.size() == 1 })
		if err := b.Send(fmt.Appendf(nil, "%d", i), make([]byte, i*1000)); err != nil {
			t.Fatal(err)
		}
		if got := <-s.got; got != fmt.Sprint(i) {
			t.Fatalf("got %q, want %d", got, i)
		}
		if got := <-s.got; len(got) != i*1000 {
			t.Fatalf("got %d bytes, want %d", len(got), i*1000)
		}
	}
}

// A pong wakes the reader, which consumes it and parks again without seeing a message.
func TestAwaitConsumesPongs(t *testing.T) {
	l := newLobby(t)
	a, b := pair(t, Options{Lobby: l}, Options{}, nil)
	s := startParkingReader(a)
	var peer sync.WaitGroup
	peer.Go(func() { _, _, _ = b.Next() }) // Reading makes the peer answer pings.
	for i := range int64(10) {
		a.Ping()
		until(t, "answered", func() bool { return a.Pongs() == i+1 })
		until(t, "parked again", func() bool { return l.size() == 1 })
	}
	if a.RTT() <= 0 {
		t.Error("no round trip was measured")
	}
	if err := b.Send([]byte("after")); err != nil {
		t.Fatal(err)
	}
	if got := <-s.got; got != "after" {
		t.Fatalf("got %q", got)
	}
	_, _ = a.Close(), b.Close()
	peer.Wait()
}

// masked returns a client frame whose mask changes every byte.
func masked(head byte, data []byte) []byte {
	frame := []byte{head, 0x80 | byte(len(data)), 1, 2, 3, 4}
	for i, x := range data {
		frame = append(frame, x^byte(1+i%4))
	}
	return frame
}

// Messages arrive intact when they are interleaved with all kinds of pongs, wherever the byte
// stream is split.
func TestPongsWithAnySegmentation(t *testing.T) {
	var nonce [8]byte
	binary.BigEndian.PutUint64(nonce[:], 0x7edcba9876543210)
	var stream []byte
	want, pongs := 0, 0
	for _, part := range []struct {
		head byte
		data []byte
	}{
		{0x8A, nonce[:]},
		{0x82, []byte("message 0")},
		{0x8A, nonce[:]},
		{0x8A, nonce[:]},
		{0x8A, nil},
		{0x8A, []byte("unasked")},
		{0x82, []byte("message 1")},
		{0x02, []byte("mess")}, // This message has two fragments, with a pong between them.
		{0x8A, nonce[:]},
		{0x80, []byte("age 2")},
		{0x82, []byte("message 3")},
	} {
		stream = append(stream, masked(part.head, part.data)...)
		if part.head == 0x8A {
			pongs++
		} else if part.head&0x80 != 0 {
			want++
		}
	}
	l := newLobby(t)
	for cut := 1; cut < len(stream); cut += 3 {
		a, b := pair(t, Options{Lobby: l}, Options{}, nil)
		a.lastPing.Store(0x7edcba9876543210) // This equals nonce.
		s := startParkingReader(a)
		raw := b.buffered.raw
		for at := 0; at < len(stream); at += cut {
			if _, err := raw.Write(stream[at:min(at+cut, len(stream))]); err != nil {
				t.Fatal(err)
			}
		}
		for i := range want {
			if got := <-s.got; got != fmt.Sprintf("message %d", i) {
				t.Fatalf("cut at %d: got %q, want message %d", cut, got, i)
			}
		}
		until(t, "every pong is counted", func() bool { return a.Pongs() == int64(pongs) })
		if a.RTT() <= 0 {
			t.Fatalf("cut at %d: the pong was not unmasked", cut)
		}
		_, _ = a.Close(), b.Close()
		<-s.ended
	}
}

func TestClosingWakesParkedReader(t *testing.T) {
	for name, end := range map[string]func(a, b *Conn){
		"peer closes":              func(_, b *Conn) { _ = b.Close() },
		"peer sends a close frame": func(_, b *Conn) { b.End(1000, "", time.Second) },
		"Close":                    func(a, _ *Conn) { _ = a.Close() },
		"End":                      func(a, _ *Conn) { a.End(1000, "", 10*time.Millisecond) },
		"End and Close":            func(a, _ *Conn) { a.End(1000, "", time.Second); _ = a.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLobby(t)
			a, b := pair(t, Options{Lobby: l}, Options{}, nil)
			s := startParkingReader(a)
			until(t, "parked", func() bool { return l.size() == 1 })
			end(a, b)
			select {
			case <-s.ended:
			case <-time.After(testTimeout):
				t.Fatal("the reader is still parked")
			}
			_ = a.Close()
			if a.Rest(func() { t.Error("wake was called after Close") }) {
				t.Error("a closed connection was parked")
			}
		})
	}
}

// Many connections concurrently open, send, park and close, so descriptor numbers are constantly
// reused.
func TestConcurrentParkAndClose(t *testing.T) {
	l := newLobby(t)
	var all sync.WaitGroup
	for client := range 8 {
		all.Go(func() {
			for i := range 12 {
				a, b := pair(t, Options{Lobby: l}, Options{}, nil)
				s := startParkingReader(a)
				for m := range i {
					if err := b.Send(fmt.Append(nil, m)); err != nil {
						t.Error(err)
					}
					if m%2 == 0 {
						a.Ping()
					}
				}
				for m := range i {
					select {
					case got := <-s.got:
						if got != fmt.Sprint(m) {
							t.Errorf("got %q, want %d", got, m)
						}
					case err := <-s.ended:
						t.Errorf("ended with %v", err)
						return
					}
				}
				switch (client + i) % 3 {
				case 0:
					go func() { _ = b.Close() }()
					_ = a.Close()
				case 1:
					_ = b.Close()
				default:
					go a.End(1000, "", 10*time.Millisecond)
					a.End(1000, "", 10*time.Millisecond)
				}
				<-s.ended
				_, _ = a.Close(), b.Close()
			}
		})
	}
	all.Wait()
}

func TestConnectionIsNotParkedWithoutPollerOrDescriptor(t *testing.T) {
	l := newLobby(t)
	wrap := func(inner net.Listener) net.Listener { return countedListener{inner, new(atomic.Int64)} }
	for name, opt := range map[string]struct {
		options Options
		wrap    func(net.Listener) net.Listener
	}{
		"no poller":                   {Options{}, nil},
		"no descriptor":               {Options{Lobby: l}, wrap},
		"no poller and no descriptor": {Options{}, wrap},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := pair(t, opt.options, Options{}, opt.wrap)
			s := startParkingReader(a)
			for i := range 10 {
				a.Ping()
				if err := b.Send(fmt.Append(nil, i)); err != nil {
					t.Fatal(err)
				}
				if got := <-s.got; got != fmt.Sprint(i) {
					t.Fatalf("got %q", got)
				}
			}
			if n := s.goroutines.Load(); n != 1 {
				t.Errorf("%d reader goroutines were started, want 1", n)
			}
			_ = a.Close()
			<-s.ended
		})
	}
}

func TestClosedPollerRefusesToPark(t *testing.T) {
	l := NewLobby()
	a, _ := pair(t, Options{Lobby: l}, Options{}, nil)
	l.Close()
	if a.Rest(func() { t.Error("woken") }) {
		t.Error("a connection was parked with a closed poller")
	}
	l.Close()
}
