package relay_test

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/relay"
)

// timeout limits the wait for expected events. It is generous to allow for a busy machine; a
// passing test never waits that long.
const timeout = 2 * time.Minute

// echo starts an echo server and returns a relay in front of it.
func echo(t *testing.T) *relay.Relay {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	r, err := relay.Start(ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func dial(t *testing.T, r *relay.Relay) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", r.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func send(t *testing.T, c net.Conn, text string) {
	t.Helper()
	if _, err := c.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

func expectRead(t *testing.T, c net.Conn, text string) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(timeout))
	got := make([]byte, len(text))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != text {
		t.Fatalf("read %q, %v, want %q", got, err, text)
	}
}

func expectSilence(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, err := c.Read(make([]byte, 1)); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("read %d bytes, %v, want a timeout", n, err)
	}
}

func awaitHeld(t *testing.T, r *relay.Relay, want int64) {
	t.Helper()
	for end := time.Now().Add(timeout); r.Held() != want; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("Held() = %d, want %d", r.Held(), want)
		}
	}
}

func TestRelayForwardsUntilCut(t *testing.T) {
	r := echo(t)
	c := dial(t, r)
	send(t, c, "echo")
	expectRead(t, c, "echo")
	if r.Oldest(time.Hour) != nil {
		t.Error("Oldest returned a connection that is too young")
	}
	r.Oldest(0).Cut()
	_ = c.SetReadDeadline(time.Now().Add(timeout))
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection is still open after Cut: %v", err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}

func TestFreezeDelaysDataWithoutLoss(t *testing.T) {
	r := echo(t)
	defer r.Close()
	c := dial(t, r)
	send(t, c, "before")
	expectRead(t, c, "before")
	r.Freeze()
	r.Freeze()
	send(t, c, "during")
	awaitHeld(t, r, 6)
	late := dial(t, r)
	send(t, late, "late")
	expectSilence(t, c)
	expectSilence(t, late)
	r.Thaw()
	r.Thaw()
	expectRead(t, c, "during")
	expectRead(t, late, "late")
	awaitHeld(t, r, 0)
}

func TestFreezeDelaysEOF(t *testing.T) {
	r := echo(t)
	defer r.Close()
	c := dial(t, r)
	send(t, c, "x")
	expectRead(t, c, "x")
	r.Freeze()
	if err := c.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	expectSilence(t, c)
	r.Thaw()
	_ = c.SetReadDeadline(time.Now().Add(timeout))
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want the EOF that the freeze delayed", err)
	}
}

func TestCloseWhileFrozen(t *testing.T) {
	r := echo(t)
	c := dial(t, r)
	send(t, c, "x")
	expectRead(t, c, "x")
	r.Freeze()
	send(t, c, "y")
	awaitHeld(t, r, 1)
	waiting := dial(t, r)
	send(t, waiting, "z")
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	for _, c := range []net.Conn{c, waiting} {
		_ = c.SetReadDeadline(time.Now().Add(timeout))
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a connection is still open after Close: %v", err)
		}
	}
}
