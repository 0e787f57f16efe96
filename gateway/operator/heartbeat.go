package operator

import (
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// heartbeatFunc returns the message that an idle stream sends so that proxies do not close its
// connection. The message must carry no new information. last is the last message sent, or nil. The
// result is nil if no heartbeat can be sent yet.
type heartbeatFunc func(last proto.Message) proto.Message

// repeatLast repeats the last message, for streams whose readers expect the full state in every
// message.
func repeatLast(last proto.Message) proto.Message { return last }

func constantHeartbeat(message proto.Message) heartbeatFunc {
	return func(proto.Message) proto.Message { return message }
}

func jobsHeartbeat(last proto.Message) proto.Message {
	m, _ := last.(*operatorv1.WatchJobsResponse)
	return &operatorv1.WatchJobsResponse{Position: m.GetPosition()}
}

func resultsHeartbeat(last proto.Message) proto.Message {
	m, ok := last.(*operatorv1.WatchResultsResponse)
	if !ok {
		return nil
	}
	return &operatorv1.WatchResultsResponse{Cursor: m.Cursor}
}

func eventsHeartbeat(last proto.Message) proto.Message {
	m, _ := last.(*operatorv1.ReadEventsResponse)
	return &operatorv1.ReadEventsResponse{Live: m.GetLive()}
}

// outputHeartbeat returns an empty part of the chunk that is being sent.
func outputHeartbeat(last proto.Message) proto.Message {
	m, ok := last.(*operatorv1.DownloadOutputResponse)
	if !ok {
		return nil
	}
	return &operatorv1.DownloadOutputResponse{Chunk: m.Chunk}
}

// heartbeatConn is a stream that sends a heartbeat whenever it has been idle for an interval. The
// handler MUST call stop before it returns.
type heartbeatConn struct {
	connect.StreamingHandlerConn
	heartbeat heartbeatFunc
	interval  time.Duration

	mu    sync.Mutex // guards writes to the stream and the fields below
	timer *time.Timer
	last  proto.Message
	sent  time.Time
	ended bool
}

func newHeartbeatConn(conn connect.StreamingHandlerConn, heartbeat heartbeatFunc, every time.Duration) *heartbeatConn {
	c := &heartbeatConn{StreamingHandlerConn: conn, heartbeat: heartbeat, interval: every, sent: time.Now()}
	conn.ResponseHeader().Set("X-Accel-Buffering", "no") // Otherwise nginx buffers small messages.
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

// tick sends a heartbeat if the stream has been idle for an interval, and restarts the timer. After
// a failed write the timer stays off, and the stream ends with its request.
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
