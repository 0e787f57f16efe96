package kurrent

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/serverfeatures"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // the codec for answers
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// linkFeature is the name under which Shardy's log server announces the log link, its own gRPC
// service for appends, staged blobs, filtered reads and subscriptions. The other constants name the
// service's methods.
const (
	linkFeature   = "shardy.log.v1.link"
	linkMethod    = "/shardy.log.v1.Link/Append"
	blobMethod    = "/shardy.log.v1.Link/Staged"
	diskMethod    = "/shardy.log.v1.Link/Disk"
	dropMethod    = "/shardy.log.v1.Link/Drop"
	eraseMethod   = "/shardy.log.v1.Link/Erase"
	filterMethod  = "/shardy.log.v1.Link/ReadFiltered"
	streamsMethod = "/shardy.log.v1.Link/ReadStreams"
	followMethod  = "/shardy.log.v1.Link/Follow"
)

// chainFeature is the feature of linkMethod that lets appends depend on each other.
const chainFeature = "chains"

// linkedLog is a Log on Shardy's own log server, which supports optional interfaces that
// EventStoreDB does not.
type linkedLog struct{ *Log }

var (
	_ events.Backward = linkedLog{}
	_ events.Atomic   = linkedLog{}
	_ events.Stager   = linkedLog{}
	_ events.Chainer  = linkedLog{}

	_ events.Dropper   = linkedLog{}
	_ events.Eraser    = linkedLog{}
	_ events.Purger    = linkedLog{}
	_ events.Forgetter = linkedLog{}
)

// offersLink asks the server whether it supports the log link.
func (l *Log) offersLink(ctx context.Context) (bool, error) {
	ctx, cancel := l.callContext(ctx)
	defer cancel()
	cc, err := l.writes.conn(ctx)
	if err != nil {
		return false, err
	}
	_, offered, err := linkFeatures(ctx, cc.ClientConn, "append")
	return offered, err
}

// linkFeatures asks the server whether the log link has a method, and with which features.
func linkFeatures(ctx context.Context, cc *grpc.ClientConn, method string) (features []string, offered bool, err error) {
	all, err := serverfeatures.NewServerFeaturesClient(cc).GetSupportedMethods(ctx, &shared.Empty{})
	if err = translateError(err, nil, ""); errors.Is(err, events.ErrUnavailable) {
		return nil, false, err
	}
	for _, m := range all.GetMethods() {
		if m.GetServiceName() == linkFeature && m.GetMethodName() == method {
			return m.GetFeatures(), true, nil
		}
	}
	return nil, false, nil // This includes old servers that do not implement GetSupportedMethods.
}

// logLink is one long-lived call that carries all appends of the Log, many per message. If it
// breaks, its pending appends fail and the next append opens a new one.
type logLink struct {
	cc     *grpc.ClientConn
	call   grpc.ClientStream
	ctx    context.Context // the context of the call; cancelled when the call ends
	cancel context.CancelFunc
	chains atomic.Pointer[bool] // whether the server has chainFeature; nil until it has been asked
	pendingCalls[*linkAppend]

	sendBudget *semaphore.Weighted // limits the bytes that wait to be sent
	ready      chan struct{}       // capacity 1; signalled when queue is not empty
	queueMu    sync.Mutex          // guards queue
	queue      []queuedMessage     // new appends are merged into the last message if they fit
}

// queuedMessage is a message that holds complete appends, or a part of one large append.
type queuedMessage struct {
	pieces   [][]byte // encoded messages, which form one when they are concatenated
	size     int
	reserved int64 // the amount of sendBudget to release after sending
}

// linkAppend is an append in flight on a logLink.
type linkAppend struct {
	parts  []events.Batch
	index  int             // identifies the append among those that share result
	result chan linkResult // has space for all results
}

type linkResult struct {
	at        []events.Appended // one entry per part
	err       error
	index     int
	linkEnded bool // err is that of the whole call, so the outcome is unknown
}

// maxQueuedBytes limits the bytes that wait to be sent. The largest possible append exceeds it;
// such an append takes the whole budget.
const maxQueuedBytes = 4 << 20

// logLinks holds the current logLink, and the staged blobs that each new logLink must send first
// because they may not be durable yet.
type logLinks struct {
	mu      sync.Mutex // guards the following fields
	current *logLink
	blobs   pendingBlobs
}

// openLink returns the current link if it is alive and uses cc, and otherwise opens a new one. It
// also returns the sequence number of the last staged blob. All blobs up to that number reach the
// server before anything that the caller queues on the link.
func (l *Log) openLink(cc *grpc.ClientConn) (*logLink, uint64, error) {
	l.links.mu.Lock()
	defer l.links.mu.Unlock()
	if k := l.links.current; k != nil && k.cc == cc && k.ctx.Err() == nil {
		return k, l.links.blobs.last, nil
	}
	ctx, cancel := context.WithCancel(l.lifetime)
	call, err := cc.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, linkMethod, withLinkCodec())
	if err != nil {
		cancel()
		return nil, 0, translateError(err, nil, "")
	}
	if l.links.current != nil {
		l.links.current.cancel()
	}
	k := &logLink{cc: cc, call: call, ctx: ctx, cancel: cancel, sendBudget: semaphore.NewWeighted(maxQueuedBytes), ready: make(chan struct{}, 1)}
	k.init()
	for _, b := range l.links.blobs.queue {
		k.enqueue(0, b.message())
	}
	l.links.current = k
	l.batches.work.Go(k.send)
	l.batches.work.Go(k.receive)
	return k, l.links.blobs.last, nil
}

// linkCodec is a codec that sends a [][]byte and receives a *[]byte as an encoded message, for package
// linkwire.
type linkCodec struct{ encoding.CodecV2 }

func withLinkCodec() grpc.CallOption {
	return grpc.ForceCodecV2(linkCodec{encoding.GetCodecV2("proto")})
}

func (c linkCodec) Unmarshal(data mem.BufferSlice, v any) error {
	if b, ok := v.(*[]byte); ok {
		*b = data.Materialize()
		return nil
	}
	return c.CodecV2.Unmarshal(data, v)
}

func (c linkCodec) Marshal(v any) (mem.BufferSlice, error) {
	pieces, ok := v.([][]byte)
	if !ok {
		return c.CodecV2.Marshal(v)
	}
	all := make(mem.BufferSlice, len(pieces))
	for i, b := range pieces {
		all[i] = mem.SliceBuffer(b)
	}
	return all, nil
}

// push waits for space in the send budget, and queues the messages of an append.
func (k *logLink) push(ctx context.Context, messages [][]byte) error {
	size := 0
	for _, m := range messages {
		size += len(m)
	}
	weight := int64(min(size, maxQueuedBytes))
	if !k.sendBudget.TryAcquire(weight) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(k.ctx, cancel)()
		if k.sendBudget.Acquire(ctx, weight) != nil {
			return unavailable("the queue of appends to the server is full")
		}
	}
	k.enqueue(weight, messages...)
	return nil
}

// enqueue queues messages, in order, for the only goroutine that may send. That goroutine releases
// reserved from the send budget once it has sent them.
func (k *logLink) enqueue(reserved int64, messages ...[]byte) {
	k.queueMu.Lock()
	for _, m := range messages {
		last := len(k.queue) - 1
		if last < 0 || k.queue[last].size+len(m) > messageBytes {
			k.queue, last = append(k.queue, queuedMessage{}), last+1
		}
		q := &k.queue[last]
		q.pieces, q.size = append(q.pieces, m), q.size+len(m)
	}
	k.queue[len(k.queue)-1].reserved += reserved
	k.queueMu.Unlock()
	select {
	case k.ready <- struct{}{}:
	default: // A signal is already pending.
	}
}

func (k *logLink) send() {
	for {
		select {
		case <-k.ready:
		case <-k.ctx.Done():
			return
		}
		runtime.Gosched() // Let goroutines that are about to append join this message.
		k.queueMu.Lock()
		all := k.queue
		k.queue = nil
		k.queueMu.Unlock()
		for _, m := range all {
			if k.call.SendMsg(m.pieces) != nil {
				return // The receive goroutine gets the cause from RecvMsg and fails the pending appends.
			}
			k.sendBudget.Release(m.reserved)
		}
	}
}

func (k *logLink) receive() {
	for {
		m := new(esdbv1.LinkResponse)
		err := k.call.RecvMsg(m)
		if err != nil {
			k.cancel() // Prevent new appends from using this link.
			err = translateError(err, k.call.Trailer(), "")
			for _, o := range k.close(err) {
				o.result <- linkResult{err: err, index: o.index, linkEnded: true}
			}
			return
		}
		k.noteResponse()
		for _, a := range m.GetAnswers() {
			if o, ok := k.remove(a.GetNumber()); ok {
				at, err := o.parseAnswer(a)
				o.result <- linkResult{at: at, err: err, index: o.index}
			}
		}
	}
}

// parseAnswer converts the server's response into results or an error of package events.
func (o *linkAppend) parseAnswer(a *esdbv1.LinkAnswer) ([]events.Appended, error) {
	if r := a.GetRefusal(); r != nil {
		if r.GetSkipped() {
			return nil, events.ErrSkipped
		}
		if c := r.GetConflict(); c != nil {
			for _, p := range o.parts {
				if p.Stream == c.GetStream() {
					return nil, &events.Conflict{Stream: p.Stream, Want: p.Want, Got: expectFromNumber(c.GetActual())}
				}
			}
		}
		stream := ""
		if len(o.parts) == 1 {
			stream = o.parts[0].Stream
		}
		return nil, translateError(status.Error(codes.Code(r.GetCode()), r.GetText()), metadata.Pairs("exception", r.GetException()), stream)
	}
	if len(a.GetPlaces()) != len(o.parts) {
		return nil, unavailable("the server's response has a revision or position that is out of range")
	}
	at := make([]events.Appended, len(o.parts))
	for i, p := range a.GetPlaces() {
		if p.GetRevision() > maxRev || p.GetPosition() > maxRev {
			return nil, unavailable("the server's response has a revision or position that is out of range")
		}
		at[i] = events.Appended{Rev: p.GetRevision(), Pos: events.Position(p.GetPosition())}
	}
	return at, nil
}

// expectFromNumber converts the actual revision in a conflict response into the state of the
// stream.
func expectFromNumber(n int64) events.Expect {
	if n < 0 {
		return events.Absent
	}
	return events.At(uint64(n))
}

// appendOverLink makes one append over the log link.
func (l *Log) appendOverLink(ctx context.Context, cc *grpc.ClientConn, parts []events.Batch) ([]events.Appended, error) {
	o := &linkAppend{parts: parts, result: make(chan linkResult, 1)}
	var blob uint64
	k, n, err := register(func() (k *logLink, err error) {
		k, blob, err = l.openLink(cc)
		return k, err
	}, o)
	if err != nil {
		return nil, err
	}
	timeout := time.Duration(0)
	if end, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(end), time.Millisecond)
	}
	if err := k.push(ctx, linkMessages(n, timeout, parts)); err != nil {
		k.remove(n)
		return nil, err
	}
	select {
	case a := <-o.result:
		if a.err == nil && allSafeToRetry(parts) {
			l.links.confirmBlobs(blob)
		}
		return a.at, a.err
	case <-ctx.Done():
		if k.remove(n); k.silentFor(l.opts.Patience) {
			k.cancel()
		}
		return nil, unavailable("timed out waiting for the response to an append")
	}
}
