package kurrent

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // the codec for answers
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/serverfeatures"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// The log link as a server of this product announces it, and as it is called.
const (
	linkFeature  = "shardy.log.v1.link"
	linkMethod   = "/shardy.log.v1.Link/Append"
	blobMethod   = "/shardy.log.v1.Link/Staged"
	filterMethod = "/shardy.log.v1.Link/ReadFiltered"
)

// linked is a log on a server of this product, which has powers that EventStoreDB has not.
type linkedLog struct{ *Log }

var (
	_ events.Backward = linkedLog{}
	_ events.Atomic   = linkedLog{}
	_ events.Stager   = linkedLog{}
)

// offersLink asks the server whether it has the log link.
func (l *Log) offersLink(ctx context.Context) (bool, error) {
	ctx, cancel := l.callContext(ctx)
	defer cancel()
	cc, err := l.writes.conn(ctx)
	if err != nil {
		return false, err
	}
	all, err := serverfeatures.NewServerFeaturesClient(cc).GetSupportedMethods(ctx, &shared.Empty{})
	if err = translateError(err, nil, ""); errors.Is(err, events.ErrUnavailable) {
		return false, err
	}
	for _, m := range all.GetMethods() {
		if m.GetServiceName() == linkFeature && m.GetMethodName() == "append" {
			return true, nil
		}
	}
	return false, nil // old servers do not know the question
}

// logLink is one long call that carries the appends of the whole process, many in a message. A call that breaks fails
// what is on it; the next append opens another.
type logLink struct {
	cc     *grpc.ClientConn
	call   grpc.ClientStream
	ctx    context.Context // of the call; ends with it
	cancel context.CancelFunc
	pendingCalls[*linkAppend]

	sendBudget *semaphore.Weighted // bytes that may wait to be sent
	ready      chan struct{}       // has a token when there is something to send
	queueMu    sync.Mutex          // guards queue
	queue      []queuedMessage     // who appends adds to the last one
}

// unsent is a message with whole appends, or a part of a large one.
type queuedMessage struct {
	bytes    []byte
	reserved int64 // that it gives back
}

// order is an append under way.
type linkAppend struct {
	parts  []events.Batch
	result chan linkResult // has room for the one answer
}

type linkResult struct {
	at  []events.Appended // of each part
	err error
}

// unsentBytes bounds what waits to be sent. The largest append is larger, and waits alone.
const maxQueuedBytes = 4 << 20

// logLinks are the call of now, and the blobs that every call begins with.
type logLinks struct {
	mu      sync.Mutex // guards what follows
	current *logLink
	blobs   pendingBlobs
}

// linkTo returns a call over this connection, and the number of the last blob that goes before what is queued on it now.
func (l *Log) openLink(cc *grpc.ClientConn) (*logLink, uint64, error) {
	l.links.mu.Lock()
	defer l.links.mu.Unlock()
	if k := l.links.current; k != nil && k.cc == cc && k.ctx.Err() == nil {
		return k, l.links.blobs.last, nil
	}
	ctx, cancel := context.WithCancel(l.lifetime)
	call, err := cc.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, linkMethod, grpc.ForceCodecV2(linkCodec{encoding.GetCodecV2("proto")}))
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

// linkCodec sends bytes that are encoded already.
type linkCodec struct{ encoding.CodecV2 }

func (c linkCodec) Marshal(v any) (mem.BufferSlice, error) {
	if b, ok := v.([]byte); ok {
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	return c.CodecV2.Marshal(v)
}

// push queues the messages of an append.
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
			return unavailable("too much waits to be sent")
		}
	}
	k.enqueue(weight, messages...)
	return nil
}

// enqueue leaves messages to the one goroutine that may send, in this order. They give back room when they are sent.
func (k *logLink) enqueue(reserved int64, messages ...[]byte) {
	k.queueMu.Lock()
	for _, m := range messages {
		if last := len(k.queue) - 1; last >= 0 && len(k.queue[last].bytes)+len(m) <= messageBytes {
			k.queue[last].bytes = append(k.queue[last].bytes, m...)
		} else {
			k.queue = append(k.queue, queuedMessage{bytes: m})
		}
	}
	k.queue[len(k.queue)-1].reserved += reserved
	k.queueMu.Unlock()
	select {
	case k.ready <- struct{}{}:
	default: // it has been told
	}
}

func (k *logLink) send() {
	for {
		select {
		case <-k.ready:
		case <-k.ctx.Done():
			return
		}
		runtime.Gosched() // lets those append who are about to
		k.queueMu.Lock()
		all := k.queue
		k.queue = nil
		k.queueMu.Unlock()
		for _, m := range all {
			if k.call.SendMsg(m.bytes) != nil {
				return // the reason comes to the receiver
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
			k.cancel() // nobody else may come onto it
			err = translateError(err, k.call.Trailer(), "")
			for _, o := range k.close(err) {
				o.result <- linkResult{err: err}
			}
			return
		}
		k.noteResponse()
		for _, a := range m.GetAnswers() {
			if o, ok := k.remove(a.GetNumber()); ok {
				at, err := o.parseAnswer(a)
				o.result <- linkResult{at, err}
			}
		}
	}
}

// read is the answer in the words of the log.
func (o *linkAppend) parseAnswer(a *esdbv1.LinkAnswer) ([]events.Appended, error) {
	if r := a.GetRefusal(); r != nil {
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
		return nil, unavailable("the server did not say where the events are")
	}
	at := make([]events.Appended, len(o.parts))
	for i, p := range a.GetPlaces() {
		if p.GetRevision() > maxRev || p.GetPosition() > maxRev {
			return nil, unavailable("the server did not say where the events are")
		}
		at[i] = events.Appended{Rev: p.GetRevision(), Pos: events.Position(p.GetPosition())}
	}
	return at, nil
}

// stateOf reads where a stream is from the number that a refusal names.
func expectFromNumber(n int64) events.Expect {
	if n < 0 {
		return events.Absent
	}
	return events.At(uint64(n))
}

// over makes one append over the link.
func (l *Log) appendOverLink(ctx context.Context, cc *grpc.ClientConn, parts []events.Batch) ([]events.Appended, error) {
	o := &linkAppend{parts: parts, result: make(chan linkResult, 1)}
	var k *logLink
	var n, blob uint64
	for attempt := 0; ; attempt++ {
		var err error
		if k, blob, err = l.openLink(cc); err != nil {
			return nil, err
		}
		if n, err = k.add(o); err == nil {
			break
		}
		if attempt == 2 {
			return nil, err
		}
	}
	timeout := time.Duration(0)
	if end, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(end), time.Millisecond)
	}
	messages, err := linkMessages(n, timeout, parts)
	if err == nil {
		err = k.push(ctx, messages)
	}
	if err != nil {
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
		return nil, unavailable("no answer to an append in time")
	}
}
