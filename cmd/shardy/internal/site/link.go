package site

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// A BreakingLink forwards connections to the orchestrator, and breaks each one after some bytes in either direction.
type BreakingLink struct {
	Addr     string
	Up, Down atomic.Int64 // the bytes to and from the orchestrator
	Breaks   atomic.Int64
}

// NewBreakingLink starts a link whose connections break after limit bytes.
func (s *Site) NewBreakingLink(limit int64) *BreakingLink {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	s.Must(err)
	s.Cleanup(func() { _ = listener.Close() })
	l := &BreakingLink{Addr: listener.Addr().String()}
	target := s.Addr
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			go l.forward(near, target, limit)
		}
	}()
	return l
}

func (l *BreakingLink) forward(near net.Conn, target string, limit int64) {
	defer near.Close()
	far, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	var directions sync.WaitGroup
	carry := func(to, from net.Conn, total *atomic.Int64) {
		if _, err := io.CopyN(countingWriter{to, total}, from, limit); err == nil {
			l.Breaks.Add(1)
		}
		_ = near.Close()
		_ = far.Close()
	}
	directions.Go(func() { carry(far, near, &l.Up) })
	carry(near, far, &l.Down)
	directions.Wait()
}

type countingWriter struct {
	w     io.Writer
	total *atomic.Int64
}

func (c countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.total.Add(int64(n))
	return n, err
}
