package gateway

import (
	"io"

	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// readUntilParked handles messages until the session parks (goes idle and leaves waiting to the
// poller), the connection fails, or the worker violates the protocol. Its stack frame stays
// allocated while it waits for data, so all work is done in processFrame to keep that frame small.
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
		} else if s.work.active.Load() {
			s.deactivateIfIdle()
		}
		if !s.work.active.Load() && s.conn.Rest(s.readLoop) {
			return errParked
		}
	}
}

// deactivateIfIdle allows the session to give up its reader goroutine again if it has no tasks and
// has received only pongs for two seconds.
func (s *session) deactivateIfIdle() {
	const idleSeconds = 2
	if s.in.secondsSinceMessage() < idleSeconds {
		return
	}
	s.work.withTable(func(w *workerEntry) {
		if w.table.Busy() == 0 {
			s.work.active.Store(false)
			s.watch.inputs = nil
		}
	})
}

// processFrame handles one WebSocket message.
//
//go:noinline
func (s *session) processFrame(binary bool, body io.Reader) error {
	in, p, done, err := s.in.read(binary, body)
	switch {
	case err != nil:
		s.rejectBadPayload(in, err)
		return err
	case !done:
		m := s.in.announced()
		if block := s.in.decoder.Announcement().GetResultBlock(); block != nil {
			s.watch.watchBlock(block)
		} else if m.GetOutputSize() >= minWatchedUpload {
			s.watch.watchUpload(m)
		}
		if isSpooled(m) {
			return s.beginSpooling(m)
		}
		return nil
	}
	if s.work.status.ackDeadline.Load() != 0 {
		s.work.markResponsive()
	}
	if err := wire.Phase(s.phase.Load()).Check(in.Message); err != nil {
		p.release()
		return err
	}
	return s.handle(in, p)
}

// handle dispatches one message that arrived in PhaseProfile or later.
func (s *session) handle(in incoming, p payload) error {
	switch m := in.Message.GetKind().(type) {
	case *workerv1.FromWorker_TaskResult:
		if len(m.TaskResult.GetBlockSha256()) > 0 {
			p.release()
			return s.collectResult(m.TaskResult)
		}
		return s.handleResult(m.TaskResult, p)
	case *workerv1.FromWorker_ResultBlock:
		s.watch.currentCollector().receive(m.ResultBlock, in.Payload, p)
	case *workerv1.FromWorker_TaskAck:
		s.work.step(tasktable.Acked{Tokens: m.TaskAck.GetTokens()})
	case *workerv1.FromWorker_TaskProgress:
		s.handleProgress(m.TaskProgress)
	case *workerv1.FromWorker_TaskFailed:
		s.work.handleTaskFailed(m.TaskFailed)
	case *workerv1.FromWorker_Credits:
		s.handleCredits(m.Credits)
	case *workerv1.FromWorker_Drain:
		s.work.handleDrain()
	case *workerv1.FromWorker_ReceiptRequest:
		return s.handleReceiptRequest(m.ReceiptRequest)
	case *workerv1.FromWorker_BenchmarkAnswer:
		s.qualifier.bench.handleAnswer(m.BenchmarkAnswer)
	case *workerv1.FromWorker_ProfileV2:
		s.profile = m.ProfileV2.GetProfile()
	}
	return nil
}

// handleCredits stores the worker's credits. The dispatcher learns of them before any task is given back.
func (s *session) handleCredits(m *workerv1.Credits) {
	s.work.withTable(func(entry *workerEntry) {
		w := &s.work.status
		w.credits = min(m.GetCredits(), s.gw.cfg.MaxCredits)
		if m.GetCpuShare() != w.cpuShare {
			w.cpuShare = m.GetCpuShare()
			w.published.worker = false
		}
		s.work.publishLocked()
		entry.step(tasktable.Credits{Credits: int(w.credits)})
	})
}
