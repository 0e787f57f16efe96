package esdbserver

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

type batchStream = grpc.GenericServerStream[esdbv1.BatchAppendRequest, esdbv1.BatchAppendResponse]

// These are the limits of one BatchAppend call.
const (
	openBatches = 64       // the number of batches that have begun but are not yet final
	batchBytes  = 16 << 20 // the bytes in open batches, and separately the bytes in batches being appended
	batchWeight = 1 << 10  // the bytes that each batch counts for in addition to its events
)

// batchCall is one BatchAppend call. It carries many appends and responds to each when it
// completes. Appends to the same stream run in the order of their arrival.
type batchCall struct {
	s      *Server
	ss     *batchStream
	ctx    context.Context
	open   map[events.ID]*batch
	held   int // the bytes in open batches
	budget *semaphore.Weighted

	work sync.WaitGroup
	idle chan func() // passes an append to a goroutine that has finished one; closed by finish
	// for each stream with appends in flight, a channel that is closed when the last one completes
	last map[string]chan struct{}

	mu       sync.Mutex // guards last and the following fields, and serialises sends
	sendErr  error      // the first error from sending
	finished bool       // whether new appends are rejected
}

// batch is one append, which may arrive in several messages.
type batch struct {
	stream   string
	options  *esdbv1.BatchAppendRequest_Options
	want     events.Expect
	payload  payload
	err      error // the reason why the batch will be rejected
	deadline time.Time
}

func (s *Server) batchAppend(ss *batchStream) error {
	ctx, cancel := s.withShutdown(ss.Context())
	defer cancel()
	b := &batchCall{
		s:      s,
		ss:     ss,
		ctx:    ctx,
		open:   make(map[events.ID]*batch),
		budget: semaphore.NewWeighted(batchBytes + batchWeight),
		last:   make(map[string]chan struct{}),
		idle:   make(chan func()),
	}
	defer b.finish()
	received := make(chan error, 1)
	s.work.Go(func() { received <- b.receiveLoop() }) // The goroutine exits when the call ends.
	select {
	case err := <-received:
		b.finish()
		if err == nil {
			err = b.failure()
		}
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// receiveLoop handles requests until the client closes its side of the call or an error occurs.
func (b *batchCall) receiveLoop() error {
	for {
		m, err := b.ss.Recv()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if err := b.handleRequest(m); err != nil {
			return err
		}
		if err := b.failure(); err != nil {
			return err
		}
	}
}

// finish rejects new appends and waits for those in flight.
func (b *batchCall) finish() {
	b.mu.Lock()
	if !b.finished {
		b.finished = true
		close(b.idle)
	}
	b.mu.Unlock()
	b.work.Wait()
}

// handleRequest adds a message to its batch, and starts the append if the batch is complete.
func (b *batchCall) handleRequest(m *esdbv1.BatchAppendRequest) error {
	id, err := uuidOf(m.GetCorrelationId())
	if err != nil {
		return err
	}
	t := b.open[id]
	if t == nil {
		if len(b.open) >= openBatches {
			return refuse(codes.ResourceExhausted, "too many batches are waiting for their final message")
		}
		t = b.begin(m.GetOptions())
		b.open[id] = t
	}
	b.held -= t.payload.weight()
	for _, p := range m.GetProposedMessages() {
		if t.err == nil {
			t.err = t.payload.add(p)
		}
	}
	if t.err == nil && b.held+t.payload.weight() > batchBytes {
		t.err = tooLarge()
	}
	if t.err != nil { // The events of a rejected batch are no longer needed.
		t.payload = payload{}
	}
	if !m.GetIsFinal() {
		b.held += t.payload.weight()
		return nil
	}
	delete(b.open, id)
	return b.start(m.GetCorrelationId(), t)
}

func (b *batchCall) begin(o *esdbv1.BatchAppendRequest_Options) *batch {
	t := &batch{stream: nameOf(o.GetStreamIdentifier()), options: o}
	switch v := o.GetExpected().(type) {
	case *esdbv1.BatchAppendRequest_Options_StreamPosition:
		t.want = events.At(v.StreamPosition)
	case *esdbv1.BatchAppendRequest_Options_NoStream:
		t.want = events.Absent
	case *esdbv1.BatchAppendRequest_Options_StreamExists:
		t.want = events.Exists
	case *esdbv1.BatchAppendRequest_Options_Any:
		t.want = events.Any
	default:
		t.err = invalid("the request has no expected revision")
		return t
	}
	t.deadline = time.Now().Add(b.s.cfg.CallTimeout)
	if d := o.GetDeadline(); d.IsValid() && d.AsDuration() < b.s.cfg.CallTimeout {
		t.deadline = time.Now().Add(d.AsDuration())
	} else if at := o.GetDeadlineAt(); at.IsValid() && at.AsTime().Before(t.deadline) {
		t.deadline = at.AsTime()
	}
	t.err = b.s.authorizeWrite(b.ctx, t.stream, permWrite)
	return t
}

// start appends a complete batch after the previous one for the same stream. It waits for space in
// the call's memory budget, which applies backpressure to a client that does not read its
// responses.
func (b *batchCall) start(id *esdbv1.UUID, t *batch) error {
	weight := int64(min(t.payload.weight(), batchBytes) + batchWeight)
	if err := b.budget.Acquire(b.ctx, weight); err != nil {
		return err
	}
	done := make(chan struct{})
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.finished {
		return context.Canceled
	}
	before := b.last[t.stream]
	b.last[t.stream] = done
	b.run(func() {
		defer b.budget.Release(weight)
		if before != nil {
			<-before
		}
		a := b.append(t)
		b.mu.Lock()
		if b.last[t.stream] == done {
			delete(b.last, t.stream)
		}
		b.mu.Unlock()
		close(done)
		a.CorrelationId = id
		b.respond(a)
	})
	return nil
}

// run calls f on another goroutine. Goroutines are kept until the call ends, because growing the stack of a new one
// would take a sixth of an append's CPU time. The call's budget bounds their number. The caller holds mu.
func (b *batchCall) run(f func()) {
	select {
	case b.idle <- f:
	default:
		b.work.Go(func() {
			for ; f != nil; f = <-b.idle {
				f()
			}
		})
	}
}

func (b *batchCall) append(t *batch) *esdbv1.BatchAppendResponse {
	a := &esdbv1.BatchAppendResponse{StreamIdentifier: identifier(t.stream)}
	switch v := t.options.GetExpected().(type) {
	case *esdbv1.BatchAppendRequest_Options_StreamPosition:
		a.Expected = &esdbv1.BatchAppendResponse_StreamPosition{StreamPosition: v.StreamPosition}
	case *esdbv1.BatchAppendRequest_Options_NoStream:
		a.Expected = &esdbv1.BatchAppendResponse_NoStream{NoStream: v.NoStream}
	case *esdbv1.BatchAppendRequest_Options_StreamExists:
		a.Expected = &esdbv1.BatchAppendResponse_StreamExists{StreamExists: v.StreamExists}
	case *esdbv1.BatchAppendRequest_Options_Any:
		a.Expected = &esdbv1.BatchAppendResponse_Any{Any: v.Any}
	}
	err := t.err
	if err == nil && !time.Now().Before(t.deadline) {
		err = context.DeadlineExceeded
	}
	if err == nil {
		var got *esdbv1.AppendResponse_Success
		if got, err = b.s.streams.write(b.ctx, t.stream, t.want, t.payload.drafts); err == nil {
			a.Result = &esdbv1.BatchAppendResponse_Success{Success: got}
			return a
		}
	}
	a.Result = &esdbv1.BatchAppendResponse_Error{Error: b.s.batchStatus(b.ctx, t, err)}
	return a
}

// respond sends the result of a batch.
func (b *batchCall) respond(a *esdbv1.BatchAppendResponse) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.sendErr == nil {
		b.sendErr = b.ss.Send(a)
	}
}

func (b *batchCall) failure() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sendErr
}

// batchStatus converts an error into a status. BatchAppend clients identify the error by the type
// of the status's detail.
func (s *Server) batchStatus(ctx context.Context, t *batch, err error) *esdbv1.Status {
	if conflict, ok := errors.AsType[*events.Conflict](err); ok {
		return withDetail(codes.FailedPrecondition, "WrongExpectedVersion", "WrongExpectedVersion", conflictDetail(conflict))
	}
	if errors.Is(err, events.ErrDeleted) {
		return withDetail(codes.FailedPrecondition, "StreamDeleted", "StreamDeleted", &esdbv1.StreamDeleted{
			StreamIdentifier: identifier(t.stream),
		})
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return withDetail(codes.DeadlineExceeded, "Timeout", "Timeout", &esdbv1.Empty{})
	}
	st, trailers := s.toStatus(ctx, "BatchAppend", t.stream, err)
	exception := ""
	if e := trailers.Get("exception"); len(e) > 0 {
		exception = e[0]
	}
	switch {
	case exception == "maximum-append-size-exceeded":
		return withDetail(st.Code(), st.Message(), "MaximumAppendSizeExceeded", &esdbv1.MaximumAppendSizeExceeded{
			MaxAppendSize: events.MaxAppendBytes,
		})
	case exception == "access-denied":
		return withDetail(st.Code(), st.Message(), "AccessDenied", &esdbv1.Empty{})
	case st.Code() == codes.InvalidArgument:
		return withDetail(st.Code(), st.Message(), "BadRequest", &esdbv1.BadRequest{Message: st.Message()})
	default:
		return withDetail(st.Code(), st.Message(), "Unknown", &esdbv1.Empty{})
	}
}

func withDetail(code codes.Code, text, name string, m proto.Message) *esdbv1.Status {
	b, err := proto.Marshal(m)
	if err != nil { // This cannot happen, because the server builds these messages itself.
		b = nil
	}
	return &esdbv1.Status{Code: int32(code), Message: text, Details: []*esdbv1.Status_Detail{
		{TypeUrl: "type.googleapis.com/event_store.client." + name, Value: b},
	}}
}

func conflictDetail(c *events.Conflict) *esdbv1.WrongExpectedVersion {
	d := &esdbv1.WrongExpectedVersion{
		Current: &esdbv1.WrongExpectedVersion_CurrentNoStream{CurrentNoStream: &esdbv1.Empty{}},
	}
	if rev, ok := c.Got.Rev(); ok {
		d.Current = &esdbv1.WrongExpectedVersion_CurrentStreamRevision{CurrentStreamRevision: rev}
	}
	rev, ok := c.Want.Rev()
	switch {
	case ok:
		d.Expected = &esdbv1.WrongExpectedVersion_ExpectedStreamPosition{ExpectedStreamPosition: rev}
	case c.Want == events.Absent:
		d.Expected = &esdbv1.WrongExpectedVersion_ExpectedNoStream{ExpectedNoStream: &esdbv1.Empty{}}
	case c.Want == events.Exists:
		d.Expected = &esdbv1.WrongExpectedVersion_ExpectedStreamExists{ExpectedStreamExists: &esdbv1.Empty{}}
	default:
		d.Expected = &esdbv1.WrongExpectedVersion_ExpectedAny{ExpectedAny: &esdbv1.Empty{}}
	}
	return d
}
