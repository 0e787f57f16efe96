package transport

import (
	"bufio"
	"errors"
	"io"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/libp2p/go-libp2p/core/network"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// serve reads an inbound stream from another process until it ends.
func (t *Transport) serve(s network.Stream) {
	l := t.attach(s)
	if l == nil {
		_ = s.Reset()
		return
	}
	defer l.wg.Done()
	l.resetAtEnd(s)
	<-l.prevDone
	l.end(errors.Join(errClosedByPeer, l.read(s)))
	l.releaseAll()
}

// attach makes s the inbound stream of the link to its peer. It returns nil if the transport is
// closed.
func (t *Transport) attach(s network.Stream) *link {
	for {
		l, err := t.link(s.Conn().RemotePeer().String())
		if err != nil {
			return nil
		}
		l.mu.Lock()
		switch {
		case l.ctx.Err() != nil:
			l.mu.Unlock()
		case l.in != nil: // The peer has already abandoned this link, but this side has not noticed yet.
			l.mu.Unlock()
			l.end(errReplaced)
		default:
			l.in = s
			l.wg.Add(1)
			l.mu.Unlock()
			return l
		}
	}
}

// errorTrackingReader records whether the stream itself failed, to distinguish that from invalid
// data.
type errorTrackingReader struct {
	io.Reader
	failed bool
}

func (s *errorTrackingReader) Read(b []byte) (int, error) {
	n, err := s.Reader.Read(b)
	s.failed = s.failed || err != nil
	return n, err
}

func (l *link) read(s network.Stream) error {
	from := &errorTrackingReader{Reader: s}
	r := bufio.NewReaderSize(from, 64<<10)
	for {
		p, err := readParcel(r)
		if err == nil {
			err = l.deliver(p)
		}
		if err == nil {
			continue
		}
		if from.failed {
			return err
		}
		if _, logged := l.t.logged.LoadOrStore(l.address, true); !logged {
			l.t.log.Warn("a process sent invalid data", "process", l.address, "err", err)
		}
		return err
	}
}

// deliver passes a message to its target actor. The sender's address is always that of the link's
// peer, regardless of the parcel's contents.
func (l *link) deliver(p *clusterv1.Parcel) error {
	t := l.t
	switch m := p.Message.(type) {
	case *clusterv1.Parcel_Watch:
		return l.handleWatch(watch{watched: p.To, watcher: p.From})
	case *clusterv1.Parcel_Unwatch:
		l.handleUnwatch(watch{watched: p.To, watcher: p.From})
		return nil
	case *clusterv1.Parcel_Terminated:
		l.handleTerminated(watch{watched: p.From, watcher: p.To}, m.Terminated.GetUnknown())
		return nil
	}
	m := unpack(p)
	if m == nil {
		return nil // Ignore a message type that only a newer release knows.
	}
	t.received.Add(1)
	var message any = m
	if p.From != "" {
		message = &actor.MessageEnvelope{Message: m, Sender: actor.NewPID(l.address, p.From)}
	}
	pid := actor.NewPID(t.id, p.To)
	if process, ok := t.local(p.To); ok {
		process.SendUserMessage(pid, message)
		return nil
	}
	t.system.DeadLetter.SendUserMessage(pid, message)
	return nil
}

// handleTerminated notifies the local watcher, if it is still watching.
func (l *link) handleTerminated(w watch, unknown bool) {
	l.mu.Lock()
	watching := removeWatch(l.localWatches, w)
	l.mu.Unlock()
	if !watching {
		return
	}
	why := actor.TerminatedReason_Stopped
	if unknown {
		why = actor.TerminatedReason_NotFound
	}
	l.t.notifyWatcher(l.address, w, why)
}
