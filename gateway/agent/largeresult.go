package agent

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// A large result is sent without its output, and the orchestrator requests the blocks that it lacks. It collects one
// such output at a time. Other messages and results pass between the blocks.

// maxRequestedBlocks limits the requests that wait for the connection. An orchestrator has only a few open.
const maxRequestedBlocks = 256

const (
	// maxUploadWait is how long tasks wait for an upload whose output keeps them from starting.
	maxUploadWait = 5 * time.Second
	uploadHold    = "a large result is being uploaded"
)

// largeResults is the state of a session's results in blocks. taskTable.mu guards it.
type largeResults struct {
	waiting   []*heldTask // oldest first
	current   *heldTask   // the task whose result has been sent and is not settled; may be nil or cancelled
	requested []uint32    // the blocks of current that have yet to be sent
}

// listBlocks returns the hashes of an output's blocks, or nil if the output is always sent whole.
func (a *Agent) listBlocks(m *workerv1.TaskAssign, output []byte) blocks.Hashes {
	if !a.cfg.Blocks || len(output) <= blocks.Threshold || m.GetProof() != nil {
		return nil
	}
	return blocks.HashesOf(output)
}

// add queues a result. If it is the current one, the orchestrator has lost it.
func (l *largeResults) add(it *heldTask) {
	if l.current == it {
		l.current = nil
	}
	l.waiting = append(l.waiting, it)
}

// next returns the next result to send, or nil if there is none or the current one is not settled.
func (l *largeResults) next(now time.Time) *workerv1.TaskResult {
	for (l.current == nil || l.current.cancelled) && len(l.waiting) > 0 {
		it := l.waiting[0]
		l.waiting[0] = nil
		l.waiting = l.waiting[1:]
		l.current = it
		l.requested = nil
		if !it.cancelled {
			it.queued = false
			it.sentAt = now
			m := proto.CloneOf(it.result)
			m.BlockSha256 = it.blockHashes
			return m
		}
	}
	return nil
}

// holdForUpload stops asking for tasks if none can start until a result is settled, which may take hours. checkPace then
// hands back those that wait.
func (tt *taskTable) holdForUpload(it *heldTask) {
	tt.changePause(func(p *pauseState) {
		if !it.cancelled && tt.outputs > maxSpareBytes {
			p.holds[uploadHold] = uploadHold
		}
	})
}

// waitsForUpload reports whether that hold keeps a task from starting. The caller holds mu.
func (tt *taskTable) waitsForUpload(it *heldTask) bool {
	return tt.pause.holds[uploadHold] != "" && !it.running() && !it.saved()
}

// endUploadHold ends that hold once tasks can start. The caller holds mu.
func (tt *taskTable) endUploadHold() {
	if tt.outputs <= maxSpareBytes && tt.pause.holds[uploadHold] != "" {
		delete(tt.pause.holds, uploadHold)
		if s := tt.session; s != nil && s.offer.limit > 0 {
			tt.sendCredits(s, tt.wantedCredits(s))
		}
	}
}

// handleBlockRequest queues a block, unless the request has crossed the end of its task.
func (s *session) handleBlockRequest(m *workerv1.BlockRequest) error {
	tt := s.agent.tasks
	tt.mu.Lock()
	defer tt.mu.Unlock()
	switch it := s.large.current; {
	case it == nil || it.cancelled || it.assign.GetToken() != m.GetToken():
		return nil
	case blocks.Len(uint64(len(it.output)), m.GetIndex()) == 0:
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_MALFORMED, "the output has no block %d", m.GetIndex())
	case len(s.large.requested) == maxRequestedBlocks:
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE, "the orchestrator requested too many blocks at once")
	}
	s.large.requested = append(s.large.requested, m.GetIndex())
	s.writeNow()
	return nil
}

// sendBlock passes the next requested block to the connection, if that has space for it.
func (s *session) sendBlock() {
	m, block := s.takeBlock()
	if m == nil {
		return
	}
	coded := blocks.Pad(blocks.Encode(nil, block), len(block))
	m.Size = uint32(len(coded))
	s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_ResultBlock{ResultBlock: m}}, coded)
}

func (s *session) takeBlock() (*workerv1.ResultBlock, []byte) {
	tt := s.agent.tasks
	tt.mu.Lock()
	defer tt.mu.Unlock()
	l := &s.large
	if len(l.requested) == 0 || l.current == nil || l.current.cancelled || s.conn.Queued() >= resultWindow {
		return nil, nil
	}
	index := l.requested[0]
	l.requested = l.requested[1:]
	return &workerv1.ResultBlock{Token: l.current.assign.GetToken(), Index: index}, blocks.At(l.current.output, index)
}
