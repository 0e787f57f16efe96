package operator

import (
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// beat makes the message that a quiet stream sends so that no proxy takes its connection for dead: one that says nothing
// new. The last one sent may be nil. It answers nil when there is nothing to say yet.
type beat func(last proto.Message) proto.Message

// again repeats a state, for streams whose readers expect one in every message.
func again(last proto.Message) proto.Message { return last }

func empty(made proto.Message) beat {
	return func(proto.Message) proto.Message { return made }
}

// beats has every procedure that streams; a test looks.
var beats = map[string]beat{
	op.JobServiceWatchJobsProcedure:              beatOfJobs,
	op.JobStreamServiceRunJobsProcedure:          empty(&operatorv1.RunJobsResponse{}),
	op.JobServiceDownloadResultProcedure:         empty(&operatorv1.DownloadResultResponse{}),
	op.PipelineServiceWatchPipelineProcedure:     again,
	op.PipelineServiceDownloadOutputProcedure:    beatOfOutput,
	op.DeadLetterServiceDownloadPayloadProcedure: empty(&operatorv1.DownloadPayloadResponse{}),
	op.EventServiceReadEventsProcedure:           beatOfEvents,
	op.AuditServiceGetBundleProcedure:            empty(&operatorv1.GetBundleResponse{}),
}

func beatOfJobs(last proto.Message) proto.Message {
	m, _ := last.(*operatorv1.WatchJobsResponse)
	return &operatorv1.WatchJobsResponse{Position: m.GetPosition()}
}

func beatOfEvents(last proto.Message) proto.Message {
	m, _ := last.(*operatorv1.ReadEventsResponse)
	return &operatorv1.ReadEventsResponse{Live: m.GetLive()}
}

// beatOfOutput adds nothing to the chunk that is being sent.
func beatOfOutput(last proto.Message) proto.Message {
	m, ok := last.(*operatorv1.DownloadOutputResponse)
	if !ok {
		return nil
	}
	return &operatorv1.DownloadOutputResponse{Chunk: m.Chunk}
}

// beatingConn is a stream that is never quiet for long. End MUST be called before the handler returns.
type beatingConn struct {
	connect.StreamingHandlerConn
	make  beat
	every time.Duration

	mu    sync.Mutex // guards the stream's writing side, and what follows
	timer *time.Timer
	last  proto.Message
	sent  time.Time
	ended bool
}

func newBeatingConn(conn connect.StreamingHandlerConn, make beat, every time.Duration) *beatingConn {
	c := &beatingConn{StreamingHandlerConn: conn, make: make, every: every, sent: time.Now()}
	conn.ResponseHeader().Set("X-Accel-Buffering", "no") // nginx would keep small messages back
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer = time.AfterFunc(every, c.tick)
	return c
}

func (c *beatingConn) Send(message any) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last, _ = message.(proto.Message)
	err := c.StreamingHandlerConn.Send(message)
	c.sent = time.Now()
	return err
}

// tick sends a beat if nothing was sent for long enough. A stream that cannot be written to ends with its request.
func (c *beatingConn) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return
	}
	left := c.every - time.Since(c.sent)
	if left <= 0 {
		if m := c.make(c.last); m != nil && c.StreamingHandlerConn.Send(m) != nil {
			return
		}
		c.sent = time.Now()
		left = c.every
	}
	c.timer.Reset(left)
}

func (c *beatingConn) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	c.timer.Stop()
}
