package esdbserver

import (
	"context"
	"errors"
	"io"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// linkService is the log link, the service through which Shardy's own processes write to the log.
// It is cheaper than EventStoreDB's methods, and an append can depend on conditions on other
// streams.
const linkService = "shardy.log.v1.Link"

type linkStream = grpc.GenericServerStream[esdbv1.LinkRequest, esdbv1.LinkResponse]

// logLink is one call of the Append method of linkService, which carries all appends of a client
// process. It has the same memory budget as a BatchAppend call.
type logLink struct {
	s      *Server
	ss     *linkStream
	ctx    context.Context
	open   *linkAppend // an append that has arrived only in part; used only by receiveLoop
	budget *semaphore.Weighted

	mu       sync.Mutex // guards the following fields
	finished bool       // whether new appends are rejected
	answers  []*esdbv1.LinkAnswer
	weight   int64 // the budget held by the appends in answers
	sending  bool  // whether a goroutine is sending answers
	sendErr  error // the first error from sending

	work sync.WaitGroup // appends in flight; Add is called only with mu held and before finished is set
}

// linkAppend is one append, which may arrive in several messages.
type linkAppend struct {
	number   uint64
	parts    []events.Batch
	size     payload // the totals of all parts; the drafts themselves are in parts
	deadline time.Time
	err      error // the reason why the append will be rejected
}

func (s *Server) linkAppends(ss *linkStream) error {
	ctx, cancel := s.withShutdown(ss.Context())
	defer cancel()
	k := &logLink{s: s, ss: ss, ctx: ctx, budget: semaphore.NewWeighted(batchBytes + batchWeight)}
	defer k.finish()
	received := make(chan error, 1)
	s.work.Go(func() { received <- k.receiveLoop() }) // The goroutine exits when the call ends.
	select {
	case err := <-received:
		k.finish()
		if err == nil {
			err = k.failure()
		}
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (k *logLink) receiveLoop() error {
	for {
		m, err := k.ss.Recv()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		for _, b := range m.GetBlobs() {
			if err := k.s.stage(k.ctx, b); err != nil {
				return err
			}
		}
		for _, a := range m.GetAppends() {
			if err := k.handleRequest(a); err != nil {
				return err
			}
		}
		if err := k.failure(); err != nil {
			return err
		}
	}
}

// finish rejects new appends and waits for those in flight.
func (k *logLink) finish() {
	k.mu.Lock()
	k.finished = true
	k.mu.Unlock()
	k.work.Wait()
}

func (k *logLink) failure() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.sendErr
}

// handleRequest adds a message to its append, and starts the append if it is complete.
func (k *logLink) handleRequest(m *esdbv1.LinkAppend) error {
	a := k.open
	if a == nil {
		a = &linkAppend{number: m.GetNumber(), parts: make([]events.Batch, 0, len(m.GetParts())), deadline: time.Now().Add(k.s.cfg.CallTimeout)}
		if d := time.Duration(m.GetPatienceMs()) * time.Millisecond; d > 0 && d < k.s.cfg.CallTimeout {
			a.deadline = time.Now().Add(d)
		}
	}
	if a.number != m.GetNumber() {
		return invalid("another append began before append %d was complete", a.number)
	}
	for _, p := range m.GetParts() {
		if a.err == nil {
			a.err = a.add(p)
		}
	}
	if a.err != nil { // The events of a rejected append are no longer needed.
		a.parts, a.size = nil, payload{}
	}
	if k.open = nil; m.GetMore() {
		k.open = a
		return nil
	}
	return k.start(a)
}

// add adds a new part or, if m has no stream name, more events to the last part.
func (a *linkAppend) add(m *esdbv1.LinkPart) error {
	if m.GetStream() != "" {
		if len(a.parts) == events.MaxAppendParts {
			return invalid("an atomic append may name at most %d streams", events.MaxAppendParts)
		}
		want, err := expectFromNumber(m.GetExpected())
		if err != nil {
			return err
		}
		a.parts = append(a.parts, events.Batch{Stream: m.GetStream(), Want: want, Events: make([]events.Draft, 0, len(m.GetEvents()))})
	}
	if len(a.parts) == 0 {
		return invalid("the first part of the append has no stream name")
	}
	p := &a.parts[len(a.parts)-1]
	for _, e := range m.GetEvents() {
		if len(e.GetId()) != len(events.ID{}) {
			return invalid("an event ID has %d bytes, want 16", len(e.GetId()))
		}
		if e.GetType() == typeTombstone {
			return invalid("the event type %s is reserved for the server", typeTombstone)
		}
		d := events.Draft{ID: events.ID(e.GetId()), Type: e.GetType(), JSON: e.GetJson(), Data: e.GetData(), Meta: e.GetMeta()}
		if err := a.size.account(&d); err != nil {
			return err
		}
		p.Events = append(p.Events, d)
	}
	return nil
}

// start executes a complete append. It waits for space in the call's memory budget, which applies
// backpressure to a client that does not read its responses.
func (k *logLink) start(a *linkAppend) error {
	weight := int64(min(a.size.weight(), batchBytes) + batchWeight)
	if err := k.budget.Acquire(k.ctx, weight); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.finished {
		return context.Canceled
	}
	k.work.Go(func() {
		answer := &esdbv1.LinkAnswer{Number: a.number}
		var err error
		if answer.Places, err = k.append(a); err != nil {
			answer.Refusal = k.refusal(a, err)
		}
		k.respond(answer, weight)
	})
	return nil
}

func (k *logLink) append(a *linkAppend) ([]*esdbv1.LinkPlace, error) {
	if a.err != nil {
		return nil, a.err
	}
	if !time.Now().Before(a.deadline) {
		return nil, context.DeadlineExceeded
	}
	for _, p := range a.parts {
		err := error(nil)
		if len(p.Events) > 0 {
			err = k.s.authorizeWrite(k.ctx, p.Stream, permWrite)
		} else {
			// A part without events only checks an expectation. A failed check reveals the state of
			// the stream, so it needs read permission.
			err = k.s.authorizeRead(k.ctx, p.Stream)
		}
		if err != nil {
			return nil, err
		}
	}
	if len(a.parts) == 1 && len(a.parts[0].Events) > 0 {
		p := &a.parts[0]
		got, err := k.s.write(k.ctx, p.Stream, p.Want, p.Events)
		if err != nil {
			return nil, err
		}
		return []*esdbv1.LinkPlace{{Revision: got.GetCurrentRevision(), Position: got.GetPosition().GetCommitPosition()}}, nil
	}
	if _, ok := k.s.log.(events.Atomic); !ok {
		return nil, events.ErrUnsupported
	}
	got, err := k.s.appendAll(k.ctx, a.parts)
	if err != nil {
		return nil, err
	}
	places := make([]*esdbv1.LinkPlace, len(got))
	for i, at := range got {
		places[i] = &esdbv1.LinkPlace{Revision: at.Rev, Position: uint64(at.Pos)}
	}
	return places, nil
}

func (k *logLink) refusal(a *linkAppend, err error) *esdbv1.LinkRefusal {
	var conflict *events.Conflict
	if errors.As(err, &conflict) {
		return &esdbv1.LinkRefusal{Code: int32(codes.FailedPrecondition), Text: conflict.Error(), Conflict: &esdbv1.LinkConflict{
			Stream: conflict.Stream, Expected: conflict.Want.Number(), Actual: conflict.Got.Number(),
		}}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return &esdbv1.LinkRefusal{Code: int32(codes.DeadlineExceeded), Text: "the append timed out"}
	}
	stream := ""
	if len(a.parts) == 1 {
		stream = a.parts[0].Stream
	}
	st, trailers := k.s.toStatus(k.ctx, linkService, stream, err)
	r := &esdbv1.LinkRefusal{Code: int32(st.Code()), Text: st.Message()}
	if e := trailers.Get("exception"); len(e) > 0 {
		r.Exception = e[0]
	}
	return r
}

// respond sends an answer, or leaves it to the goroutine that is already sending. The appends of
// one commit complete together, so their answers usually share one message.
func (k *logLink) respond(a *esdbv1.LinkAnswer, weight int64) {
	k.mu.Lock()
	k.answers = append(k.answers, a)
	k.weight += weight
	if k.sending {
		k.mu.Unlock()
		return
	}
	k.sending = true
	for len(k.answers) > 0 {
		k.mu.Unlock()
		runtime.Gosched() // Let the other appends of the same commit add their answers.
		k.mu.Lock()
		all, weight := k.answers, k.weight
		k.answers, k.weight = nil, 0
		k.mu.Unlock()
		err := k.ss.Send(&esdbv1.LinkResponse{Answers: all})
		k.budget.Release(weight)
		k.mu.Lock()
		if k.sendErr == nil {
			k.sendErr = err
		}
	}
	k.sending = false
	k.mu.Unlock()
}
