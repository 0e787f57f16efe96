package socket

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"
)

func streamOf(t *testing.T, data []byte) Stream {
	return Stream{
		Size:   len(data),
		Open:   func(context.Context) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil },
		Failed: func(err error) { t.Error(err) },
	}
}

// awaitCount waits until a counter has a value.
func awaitCount(t *testing.T, counter *atomic.Int64, want int64) {
	t.Helper()
	for end := time.Now().Add(testTimeout); counter.Load() != want; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d bytes are still counted", counter.Load())
		}
	}
}

func TestStreamsKeepTheirPlaceAmongMessages(t *testing.T) {
	var memory atomic.Int64
	server, client := pair(t, Options{Memory: &memory}, Options{}, nil)
	rng := rand.New(rand.NewPCG(1, 1))
	sizes := []int{0, 1, 5000, pieceSize - 1, pieceSize, pieceSize + 1, 3*pieceSize + 9000, 300_000}
	var want [][]byte
	var total uint64
	for i := range 200 {
		first, data := []byte{byte(i)}, bytes.Repeat([]byte{byte(i), 1, 2}, 100_000)[:sizes[rng.IntN(len(sizes))]]
		want = append(want, first, data)
		total += uint64(1 + len(data))
		var err error
		if rng.IntN(2) == 0 {
			err = server.Send(first, data)
		} else {
			err = server.SendStream(first, streamOf(t, data))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	server.End(4000, "done", testTimeout, []byte("last"))
	for i, data := range append(want, []byte("last")) {
		if got := readOne(t, client); !bytes.Equal(got, data) {
			t.Fatalf("message %d has %d bytes instead of %d, or other ones", i, len(got), len(data))
		}
	}
	_, _, err := client.Next()
	if code, _, _ := CloseCode(err); code != 4000 || server.Admitted() != total || server.Delivery().Sent < total {
		t.Errorf("the end is %v, after %d of %d bytes", err, server.Delivery().Sent, total)
	}
	awaitCount(t, &memory, 0)
}

// blockedBody returns zeros and then blocks until its context ends.
type blockedBody struct {
	ctx             context.Context
	left            int
	blocked, closed chan struct{}
}

func (b *blockedBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		close(b.blocked)
		<-b.ctx.Done()
		return 0, b.ctx.Err()
	}
	n := min(len(p), b.left)
	b.left -= n
	return n, nil
}

func (b *blockedBody) Close() error {
	close(b.closed)
	return nil
}

func TestStreamTakesNoMemoryAndEndsWithItsConnection(t *testing.T) {
	for name, end := range map[string]func(*Conn){
		"close": func(c *Conn) { _ = c.Close() },
		"end":   func(c *Conn) { c.End(1000, "", time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			var memory atomic.Int64
			server, _ := pair(t, Options{Memory: &memory}, Options{}, nil)
			body := &blockedBody{left: pieceSize, blocked: make(chan struct{}), closed: make(chan struct{})}
			s := streamOf(t, nil)
			s.Size = 1 << 30
			s.Open = func(ctx context.Context) (io.ReadCloser, error) {
				body.ctx = ctx
				return body, nil
			}
			if err := errors.Join(server.SendStream(nil, s), server.Send([]byte("later"))); err != nil {
				t.Fatal(err)
			}
			<-body.blocked
			awaitCount(t, &memory, 5)
			if server.Queued() != s.Size-pieceSize+5 {
				t.Errorf("%d bytes are queued", server.Queued())
			}
			end(server)
			<-body.closed
			awaitCount(t, &memory, 0)
		})
	}
}

func TestFailedStreamNeverArrivesAsAMessage(t *testing.T) {
	server, client := pair(t, Options{}, Options{}, nil)
	cause := errors.New("damaged")
	err := server.SendStream([]byte("first"), Stream{
		Size: 3 * pieceSize,
		Open: func(context.Context) (io.ReadCloser, error) {
			return io.NopCloser(io.MultiReader(bytes.NewReader(make([]byte, 2*pieceSize)), iotest.ErrReader(cause))), nil
		},
		Failed: func(err error) {
			if later := server.Send([]byte("later")); !errors.Is(err, cause) || !errors.Is(later, ErrIncomplete) {
				t.Errorf("the failure is %v, and that of a later message %v", err, later)
			}
			server.End(4001, "", testTimeout, []byte("last"))
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	readOne(t, client)
	_, body, err := client.Next()
	if err == nil {
		_, err = io.ReadAll(body)
	}
	if !Broke(err) {
		t.Errorf("the message ends with %v", err)
	}
}

func TestBlockedStreamHoldsUpNoPing(t *testing.T) {
	server, client := pair(t, Options{}, Options{}, nil)
	opened := make(chan struct{})
	s := streamOf(t, []byte{1})
	s.Open = func(ctx context.Context) (io.ReadCloser, error) {
		close(opened)
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if err := server.SendStream([]byte("first"), s); err != nil {
		t.Fatal(err)
	}
	<-opened
	readOne(t, client)
	go func() { _, _, _ = client.Next() }() // These calls answer pings and count pongs, until the connection is closed.
	go func() { _, _, _ = server.Next() }()
	server.Ping()
	awaitCount(t, &server.pongs, 1)
}

func TestPingsDoNotFillTheQueue(t *testing.T) {
	var writing sync.RWMutex
	gather := func() {
		writing.RLock()
		defer writing.RUnlock()
	}
	server, client := pair(t, Options{Gather: gather}, Options{}, nil)
	writing.Lock() // Nothing is written any more, as for a peer that does not read.
	defer writing.Unlock()
	for range 10_000 {
		client.Ping()
	}
	if err := client.Send([]byte("after the pings")); err != nil {
		t.Fatal(err)
	}
	readOne(t, server)
	if n := server.Queued(); n > 1000 {
		t.Errorf("%d bytes are queued", n)
	}
}

func TestBacklogIsBounded(t *testing.T) {
	server, _ := pair(t, Options{}, Options{}, nil)
	s := streamOf(t, []byte{1})
	s.Open = func(ctx context.Context) (io.ReadCloser, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	err := server.SendStream(nil, s)
	for i := 0; i < maxBacklog && err == nil; i++ {
		err = server.Send([]byte{1})
	}
	if !errors.Is(err, ErrQueueFull) {
		t.Errorf("got %v", err)
	}
}
