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
type heartbeatFunc func(last proto.Message) proto.Message

// again repeats a state, for streams whose readers expect one in every message.
func repeatLast(last proto.Message) proto.Message { return last }

func constantHeartbeat(message proto.Message) heartbeatFunc {
	return func(proto.Message) proto.Message { return message }
}

// beats has every procedure that streams; a test looks.
var heartbeats = map[string]heartbeatFunc{
	op.JobServiceWatchJobsProcedure:              jobsHeartbeat,
	op.JobStreamServiceRunJobsProcedure:          constantHeartbeat(&operatorv1.RunJobsResponse{}),
	op.JobServiceDownloadResultProcedure:         constantHeartbeat(&operatorv1.DownloadResultResponse{}),
	op.PipelineServiceWatchPipelineProcedure:     repeatLast,
	op.PipelineServiceDownloadOutputProcedure:    outputHeartbeat,
	op.DeadLetterServiceDownloadPayloadProcedure: constantHeartbeat(&operatorv1.DownloadPayloadResponse{}),
	op.EventServiceReadEventsProcedure:           eventsHeartbeat,
	op.AuditServiceGetBundleProcedure:            constantHeartbeat(&operatorv1.GetBundleResponse{}),
}

func jobsHeartbeat(last proto.Message) proto.Message {
	m, _ := last.(*operatorv1.WatchJobsResponse)
	return &operatorv1.WatchJobsResponse{Position: m.GetPosition()}
}

func eventsHeartbeat(last proto.Message) proto.Message {
	m, _ := last.(*operatorv1.ReadEventsResponse)
	return &operatorv1.ReadEventsResponse{Live: m.GetLive()}
}

// beatOfOutput adds nothing to the chunk that is being sent.
func outputHeartbeat(last proto.Message) proto.Message {
	m, ok := last.(*operatorv1.DownloadOutputResponse)
	if !ok {
		return nil
	}
	return &operatorv1.DownloadOutputResponse{Chunk: m.Chunk}
}

// beatingConn is a stream that is never quiet for long. End MUST be called before the handler returns.
type heartbeatConn struct {
	connect.StreamingHandlerConn
	heartbeat heartbeatFunc
	interval  time.Duration

	mu    sync.Mutex // guards the stream's writing side, and what follows
	timer *time.Timer
	last  proto.Message
	sent  time.Time
	ended bool
}

func newHeartbeatConn(conn connect.StreamingHandlerConn, heartbeat heartbeatFunc, every time.Duration) *heartbeatConn {
	c := &heartbeatConn{StreamingHandlerConn: conn, heartbeat: heartbeat, interval: every, sent: time.Now()}
	conn.ResponseHeader().Set("X-Accel-Buffering", "no") // nginx would keep small messages back
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer = time.AfterFunc(every, c.tick)
	return c
}

func (c *heartbeatConn) Send(message any) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last, _ = message.(proto.Message)
	err := c.StreamingHandlerConn.Send(message)
	c.sent = time.Now()
	return err
}

// tick sends a beat if nothing was sent for long enough. A stream that cannot be written to ends with its request.
func (c *heartbeatConn) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return
	}
	left := c.interval - time.Since(c.sent)
	if left <= 0 {
		if m := c.heartbeat(c.last); m != nil && c.StreamingHandlerConn.Send(m) != nil {
			return
		}
		c.sent = time.Now()
		left = c.interval
	}
	c.timer.Reset(left)
}

func (c *heartbeatConn) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	c.timer.Stop()
}
