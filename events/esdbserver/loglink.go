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

// linkService is how processes of this product write to their log: it costs less than what EventStoreDB has, and an
// append can hang on conditions.
const linkService = "shardy.log.v1.Link"

type linkStream = grpc.GenericServerStream[esdbv1.LinkRequest, esdbv1.LinkResponse]

// logLink is one call of the link: all appends of a process. It holds as much at a time as a call of BatchAppend.
type logLink struct {
	s      *Server
	ss     *linkStream
	ctx    context.Context
	open   *linkAppend // has come in part; only the one who listens touches it
	budget *semaphore.Weighted

	mu       sync.Mutex // guards what follows
	finished bool       // no more appends begin
	answers  []*esdbv1.LinkAnswer
	weight   int64 // of the appends that have these answers
	sending  bool  // somebody sends answers
	sendErr  error // why sending failed

	work sync.WaitGroup // appends under way; Add only under mu and while not finished
}

// linkAppend is one append as it comes in.
type linkAppend struct {
	number   uint64
	parts    []events.Batch
	size     payload // of all parts; its drafts lie in parts
	deadline time.Time
	err      error // why it will not be appended
}

func (s *Server) linkAppends(ss *linkStream) error {
	ctx, cancel := s.withShutdown(ss.Context())
	defer cancel()
	k := &logLink{s: s, ss: ss, ctx: ctx, budget: semaphore.NewWeighted(batchBytes + batchWeight)}
	defer k.finish()
	received := make(chan error, 1)
	s.work.Go(func() { received <- k.receiveLoop() }) // ends with the call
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

// finish begins no more appends and waits for those under way.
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

// take adds what came to its append, and begins that when it is complete.
func (k *logLink) handleRequest(m *esdbv1.LinkAppend) error {
	a := k.open
	if a == nil {
		a = &linkAppend{number: m.GetNumber(), parts: make([]events.Batch, 0, len(m.GetParts())), deadline: time.Now().Add(k.s.cfg.CallTimeout)}
		if d := time.Duration(m.GetPatienceMs()) * time.Millisecond; d > 0 && d < k.s.cfg.CallTimeout {
			a.deadline = time.Now().Add(d)
		}
	}
	if a.number != m.GetNumber() {
		return invalid("append %d has no end", a.number)
	}
	for _, p := range m.GetParts() {
		if a.err == nil {
			a.err = a.add(p)
		}
	}
	if a.err != nil { // its bytes are not needed any more
		a.parts, a.size = nil, payload{}
	}
	if k.open = nil; m.GetMore() {
		k.open = a
		return nil
	}
	return k.start(a)
}

// add takes one part, or more events of the last one.
func (a *linkAppend) add(m *esdbv1.LinkPart) error {
	if m.GetStream() != "" {
		if len(a.parts) == events.MaxAppendParts {
			return invalid("more than %d streams", events.MaxAppendParts)
		}
		want, err := expectFromNumber(m.GetExpected())
		if err != nil {
			return err
		}
		a.parts = append(a.parts, events.Batch{Stream: m.GetStream(), Want: want, Events: make([]events.Draft, 0, len(m.GetEvents()))})
	}
	if len(a.parts) == 0 {
		return invalid("events without a stream")
	}
	p := &a.parts[len(a.parts)-1]
	for _, e := range m.GetEvents() {
		if len(e.GetId()) != len(events.ID{}) {
			return invalid("an id of %d bytes", len(e.GetId()))
		}
		if e.GetType() == typeTombstone {
			return invalid("events of type %s are the server's own", typeTombstone)
		}
		d := events.Draft{ID: events.ID(e.GetId()), Type: e.GetType(), JSON: e.GetJson(), Data: e.GetData(), Meta: e.GetMeta()}
		if err := a.size.account(&d); err != nil {
			return err
		}
		p.Events = append(p.Events, d)
	}
	return nil
}

// start makes a complete append. It waits for room, so that a client that does not read its answers is not read either.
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
		} else { // its refusal tells how the stream is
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
		return &esdbv1.LinkRefusal{Code: int32(codes.DeadlineExceeded), Text: "the append took too long"}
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

// answer sends an answer, or leaves it to the one who is sending: those of one commit come together, and so they leave.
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
		runtime.Gosched() // others have their answer at the same time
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
