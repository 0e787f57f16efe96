package socket

import (
	"bytes"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestMarksConfirmALongMessage(t *testing.T) {
	a, b := pair(t, Options{}, Options{}, nil)
	long := bytes.Repeat([]byte("0123456789"), 30_001)
	if err := a.Send(long, []byte("last")); err != nil {
		t.Fatal(err)
	}
	if d := a.Delivery(); d != (Delivery{Sent: 300_014, Marked: 300_010}) {
		t.Fatalf("before the peer reads: %+v", d)
	}
	if !bytes.Equal(readOne(t, b), long) || string(readOne(t, b)) != "last" {
		t.Fatal("the messages changed")
	}
	if err := b.Send([]byte("follows the pongs")); err != nil {
		t.Fatal(err)
	}
	readOne(t, a)
	if d := a.Delivery(); d.Confirmed != 300_010 || d.Rate == 0 {
		t.Fatalf("after the peer has read: %+v", d)
	}
}

func TestRateExcludesTheRoundTripAndFalseMarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, rtt = 250_000, 100 * time.Millisecond
		var d deliveryTracker
		d.advance(size, d.begin(size))
		if d.confirm(size+1, rtt) {
			t.Fatal("more bytes were confirmed than sent")
		}
		time.Sleep(2*time.Second + rtt)
		if !d.confirm(size, rtt) || d.Rate != size/2 {
			t.Fatalf("the rate is %d, want %d", d.Rate, size/2)
		}
		if d.confirm(size, rtt) {
			t.Fatal("a repeated answer counts as progress")
		}
	})
}

func TestLargestMessageLeavesRoomForOthers(t *testing.T) {
	a, _ := pair(t, Options{MaxQueue: 1 << 20}, Options{}, nil)
	for _, size := range []int{10, 32 << 20, 10} {
		if err := a.Send(make([]byte, size)); err != nil {
			t.Fatalf("%d bytes: %v", size, err)
		}
	}
}

func TestLargestMessageIsRememberedIfTheFlusherEndsBeforeItIsWritten(t *testing.T) {
	const limit, large = 1 << 10, 1 << 20
	near, far := net.Pipe()
	defer near.Close()
	defer far.Close()
	var flusher func() // Only the test runs it.
	bc := newBufferedConn(near, Options{Gather: func() {}, Go: func(f func()) { flusher = f }})
	bc.kick()
	if err := bc.admit(large, limit); err != nil {
		t.Fatal(err)
	}
	flusher()
	if _, err := bc.Write(make([]byte, large)); err != nil {
		t.Fatal(err)
	}
	if err := bc.admit(10, limit); err != nil || bc.isFull(limit) {
		t.Fatalf("a small message after the large one: %v; the queue is full: %t", err, bc.isFull(limit))
	}
	if err := bc.admit(large, limit); err != ErrQueueFull {
		t.Fatalf("a second large message: %v, want %v", err, ErrQueueFull)
	}
}
