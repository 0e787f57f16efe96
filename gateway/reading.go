package gateway

import (
	"errors"
	"io"
	"time"

	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// read takes messages until the session rests, or the connection or the protocol breaks. Its frame is all of ours that
// stays on the stack of a session that waits, so it is kept small: everything else is behind step.
func (s *session) readUntilParked() error {
	for {
		if s.conn.Await() {
			binary, body, err := s.conn.Next()
			if err == nil {
				err = s.processFrame(binary, body)
			}
			if err != nil {
				return err
			}
		} else if s.working.Load() {
			s.markInactive()
		}
		if !s.working.Load() && s.conn.Rest(s.readLoop) {
			return errParked
		}
	}
}

// calm lets a session rest that has no tasks, and from which nothing but answers to pings has come for a while.
func (s *session) markInactive() {
	const while = 2 // seconds
	if s.conn.Heard().Unix()-s.window.second < while {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.tasks)+len(s.settling) == 0 {
		s.tasks, s.settling = nil, nil // they stay as large as they ever were
		s.working.Store(false)
	}
}

// step acts on one WebSocket message.
//
//go:noinline
func (s *session) processFrame(binary bool, body io.Reader) error {
	in, buf, done, err := s.take(binary, body)
	switch {
	case err != nil:
		s.rejectBadPayload(in, err)
		return err
	case !done:
		return nil
	}
	if s.ackDeadline.Load() != 0 {
		s.markResponsive()
	}
	if err := wire.Phase(s.phase.Load()).Check(in.Message); err != nil {
		releaseBuffer(buf)
		return err
	}
	return s.handle(in, buf)
}

// take reads one WebSocket message. done says that in is whole; then buf holds the payload, if it carries one, and
// belongs to the caller.
func (s *session) take(binary bool, body io.Reader) (in wire.Incoming[*workerv1.FromWorker], buf *buffer, done bool, err error) {
	if !s.window.allow(s.conn.Heard(), s.gw.cfg.MessagesPerSecond) {
		return in, nil, false, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE, "more than %d messages a second", s.gw.cfg.MessagesPerSecond)
	}
	s.reader.SetMaxPayload(max(s.maxFrame.Load(), s.maxOutput.Load()))
	size, payload := s.reader.Pending()
	limit := wire.MaxMeta
	if payload {
		limit = int(size)
	}
	data, buf, err := s.body(body, limit, payload)
	switch {
	case errors.Is(err, socket.ErrTooLong) && !payload:
		return in, nil, false, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_TOO_LARGE, "message above %d bytes", wire.MaxMeta)
	case errors.Is(err, socket.ErrTooLong):
		// What is longer than any meta cannot be one: the reader sees a byte too many and calls it what it is.
		data = make([]byte, size+1)
	case err != nil:
		return in, nil, false, err
	}
	in, done, err = s.reader.Feed(binary, data)
	if done && err == nil {
		begin := s.awaiting.Swap(0)
		if in.Carries {
			s.upload += uploadTime(time.Duration(socket.Clock()-begin), len(in.Payload))
			return in, buf, true, nil
		}
	} else if err == nil {
		s.awaiting.Store(socket.Clock())
	}
	releaseBuffer(buf)
	return in, nil, done, err
}

// slowLine is the slowest line, in bytes a second, that a payload is excused by.
const minUploadRate = 64 << 10

// uploadTime is how much of the time that a payload took counts as its upload: whoever dawdles with a small one gains
// nothing by it.
func uploadTime(took time.Duration, size int) time.Duration {
	return min(max(took, 0), time.Duration(size)*time.Second/minUploadRate)
}

func (s *session) body(body io.Reader, limit int, payload bool) ([]byte, *buffer, error) {
	first := limit
	if !payload {
		first = metaBuffer
	}
	buf := getBuffer(first)
	n, next, err := s.conn.Read(body, buf.b[:first])
	if err == nil {
		return buf.b[:n], buf, nil
	}
	defer releaseBuffer(buf)
	if !errors.Is(err, socket.ErrTooLong) || limit >= wire.MaxMeta && payload {
		return nil, nil, err
	}
	limit = wire.MaxMeta
	long := getBuffer(limit) // a rare long meta, or something else than the announced payload
	copy(long.b, buf.b[:n])
	long.b[n] = next
	k, _, err := s.conn.Read(body, long.b[n+1:limit])
	if err != nil {
		releaseBuffer(long)
		return nil, nil, err
	}
	return long.b[:n+1+k], long, nil
}

// handle acts on one message of the phases from PhaseProfile on.
func (s *session) handle(in wire.Incoming[*workerv1.FromWorker], buf *buffer) error {
	switch m := in.Message.GetKind().(type) {
	case *workerv1.FromWorker_TaskResult:
		return s.handleResult(m.TaskResult, in, buf)
	case *workerv1.FromWorker_TaskAck:
		s.handleAck(m.TaskAck.GetTokens())
	case *workerv1.FromWorker_TaskProgress:
		s.handleProgress(m.TaskProgress)
	case *workerv1.FromWorker_TaskFailed:
		s.handleTaskFailed(m.TaskFailed)
	case *workerv1.FromWorker_Credits:
		s.setCredits(m.Credits.GetCredits())
	case *workerv1.FromWorker_Drain:
		s.handleDrain()
	case *workerv1.FromWorker_BenchmarkAnswer:
		s.handleAnswer(m.BenchmarkAnswer)
	case *workerv1.FromWorker_ProfileV2:
		s.profile = m.ProfileV2.GetProfile()
	}
	return nil
}
