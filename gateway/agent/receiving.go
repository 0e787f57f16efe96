package agent

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// partialInputTTL is how long after its connection broke an input is still worth resuming.
const partialInputTTL = time.Minute

// partialInput is the start of an input whose connection broke. The zero value is none.
type partialInput struct {
	sum     []byte // SHA-256 of the whole input
	data    []byte // its capacity is the size of the whole input
	brokeAt time.Time
}

// describe returns the input for Proof, or nil. It drops an input that is too old.
func (p *partialInput) describe() *workerv1.Partial {
	if len(p.data) == 0 || time.Since(p.brokeAt) > partialInputTTL {
		*p = partialInput{}
		return nil
	}
	return &workerv1.Partial{Sha256: p.sum, Size: uint64(len(p.data))}
}

// readMessage reads one message, together with its payload if it has one.
func (s *session) readMessage() (wire.Incoming[*workerv1.FromOrchestrator], error) {
	var announced time.Time
	for {
		binary, body, err := s.conn.Next()
		if err != nil {
			return wire.Incoming[*workerv1.FromOrchestrator]{}, s.explainReadError(err)
		}
		var data []byte
		if m := s.reader.Announcement().GetTaskAssign(); m != nil {
			data, err = s.readInput(m, body)
			s.download = time.Since(announced)
		} else {
			s.meta.Reset()
			_, err = s.meta.ReadFrom(io.LimitReader(body, wire.MaxMeta+1))
			data = s.meta.Bytes()
		}
		if err != nil {
			return wire.Incoming[*workerv1.FromOrchestrator]{}, s.explainReadError(err)
		}
		in, done, err := s.reader.Feed(binary, data)
		if err != nil || done {
			return in, err
		}
		announced = time.Now()
	}
}

// readInput reads a task's payload and returns the whole input. If the connection breaks, it keeps
// the part that has arrived for the next session.
func (s *session) readInput(m *workerv1.TaskAssign, body io.Reader) ([]byte, error) {
	size, _ := s.reader.Pending()
	offset := m.GetInputOffset()
	partial := &s.agent.partial
	var data []byte
	switch {
	case offset == 0:
		data = make([]byte, 0, size) // Feed has checked that size is at most MaxPayload.
	case bytes.Equal(partial.sum, m.GetInputSha256()) && uint64(len(partial.data)) == offset &&
		uint64(cap(partial.data)) == size:
		data, *partial = partial.data, partialInput{}
	default:
		return nil, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_MALFORMED,
			"the task omits %d bytes of its input, which this worker does not have", offset)
	}
	if pool := s.agent.pool; pool != nil {
		pool.member.SetReceiving(true)
		defer pool.member.SetReceiving(false)
	}
	n, _, err := s.conn.Read(body, data[offset:size])
	data = data[:int(offset)+n]
	switch {
	case errors.Is(err, socket.ErrTooLong):
		return make([]byte, size+1), nil // This makes Feed report the oversized payload.
	case err != nil:
		*partial = partialInput{sum: m.GetInputSha256(), data: data, brokeAt: time.Now()}
	}
	return data, err
}

// explainReadError returns a more specific error for a failed read, from the protocol reader's
// state or the close frame.
func (s *session) explainReadError(err error) error {
	code, reason, closed := socket.CloseCode(err)
	_, violation := wire.CodeOf(err)
	// A connection that is lost within a payload is no violation of the protocol.
	if end := s.reader.End(); end != nil && !violation && !socket.Broke(err) {
		return end
	}
	if closed {
		return fmt.Errorf("connection closed with code %d %s: %w", code, reason, err)
	}
	return err
}
