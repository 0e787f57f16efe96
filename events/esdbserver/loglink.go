package esdbserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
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
	budget *semaphore.Weighted
	ahead  sequencer // nil if the log is not a sequencer

	// Only receiveLoop uses the following fields.
	open           *linkAppend          // an append that has arrived only in part
	unsynced       []*esdbv1.LinkAnswer // answers that may be sent once the log has synced
	unsyncedWeight int64                // the budget that those appends hold
	broken         map[uint64]bool      // the chains of the current message in which an append has failed

	mu       sync.Mutex // guards the following fields
	finished bool       // whether new appends are rejected
	answers  []*esdbv1.LinkAnswer
	weight   int64 // the budget held by the appends in answers
	sending  bool  // whether a goroutine is sending answers
	sendErr  error // the first error from sending

	work sync.WaitGroup // appends in flight; Add is called only with mu held and before finished is set
}

// A sequencer is a log that can accept an append without waiting for its sync. The appends of one
// message then need one goroutine instead of one each.
type sequencer interface {
	// TryAppendAll is like AppendAll of events.Atomic, but returns as soon as the events have
	// positions. It may decline by reporting false and writing nothing, and MUST do so if
	// AppendAll would fail or one of the streams is deleted.
	TryAppendAll(ctx context.Context, parts ...events.Batch) ([]events.Appended, bool)
	// Synced returns when all events that had a position before the call are durable.
	Synced(ctx context.Context) error
}

// linkAppend is one append, which may arrive in several messages.
type linkAppend struct {
	number   uint64
	chain    uint64 // 0 if the append depends on no other
	parts    []events.Batch
	size     payload // the totals of all parts; the drafts themselves are in parts
	detached int     // the number of events that detach has copied
	deadline time.Time
	err      error // the reason why the append will be rejected
}

func (s *Server) linkAppends(ss *linkStream) error {
	ctx, cancel := s.withShutdown(ss.Context())
	defer cancel()
	k := &logLink{s: s, ss: ss, ctx: ctx, budget: semaphore.NewWeighted(batchBytes + batchWeight)}
	k.ahead, _ = s.log.(sequencer)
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
		var b encoded
		err := k.ss.RecvMsg(&b)
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = k.handleMessage(b)
		}
		if err == nil {
			err = k.failure()
		}
		if err != nil {
			return err
		}
	}
}

func (k *logLink) handleMessage(b []byte) error {
	m, err := linkwire.ParseRequest(b)
	if err != nil {
		return invalid("%v", err)
	}
	for _, b := range m.Blobs {
		if err := k.s.stage(k.ctx, b); err != nil {
			return err
		}
	}
	defer k.answerWhenSynced()
	k.broken = map[uint64]bool{}
	now := time.Now()
	for i := range m.Appends {
		if err := k.handleRequest(&m.Appends[i], now); err != nil {
			return err
		}
	}
	return nil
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
func (k *logLink) handleRequest(m *linkwire.Append, now time.Time) error {
	a := k.open
	if a == nil {
		a = &linkAppend{
			number:   m.Number,
			chain:    m.Chain,
			parts:    make([]events.Batch, 0, min(len(m.Parts), events.MaxAppendParts)),
			deadline: now.Add(k.s.cfg.CallTimeout),
		}
		if d := time.Duration(m.PatienceMs) * time.Millisecond; d > 0 && d < k.s.cfg.CallTimeout {
			a.deadline = now.Add(d)
		}
	}
	if a.number != m.Number {
		return invalid("another append began before append %d was complete", a.number)
	}
	for i := 0; i < len(m.Parts) && a.err == nil; i++ {
		a.err = a.add(&m.Parts[i])
	}
	if a.err != nil { // The events of a rejected append are no longer needed.
		a.parts = nil
		a.size = payload{}
	}
	if m.More && a.chain != 0 {
		return invalid("append %d belongs to a chain, but is not complete", a.number)
	}
	k.open = nil
	if m.More {
		a.detach()
		k.open = a
		return nil
	}
	return k.start(a)
}

// add adds a new part or, if m has no stream name, more events to the last part.
func (a *linkAppend) add(m *linkwire.Part) error {
	if m.InvalidID {
		return invalid("an event ID does not have 16 bytes")
	}
	for i := range m.Events {
		if m.Events[i].Type == typeTombstone {
			return invalid("the event type %s is reserved for the server", typeTombstone)
		}
		if err := a.size.account(&m.Events[i]); err != nil {
			return err
		}
	}
	if m.Stream == "" {
		if len(a.parts) == 0 {
			return invalid("the first part of the append has no stream name")
		}
		p := &a.parts[len(a.parts)-1]
		p.Events = append(p.Events, m.Events...)
		return nil
	}
	if len(a.parts) == events.MaxAppendParts {
		return invalid("an atomic append may name at most %d streams", events.MaxAppendParts)
	}
	want, err := expectFromNumber(m.Expected)
	if err == nil {
		a.parts = append(a.parts, events.Batch{Stream: m.Stream, Want: want, Events: m.Events})
	}
	return err
}

// detach copies the events that still refer to their message. An append that outlives the handling
// of a message would otherwise keep all of it in memory, which the budget does not account for.
func (a *linkAppend) detach() {
	skip := a.detached
	for _, p := range a.parts {
		n := min(skip, len(p.Events))
		skip -= n
		for i := n; i < len(p.Events); i++ {
			d := &p.Events[i]
			d.Data = slices.Clone(d.Data)
			d.Meta = slices.Clone(d.Meta)
			a.detached++
		}
	}
}

// start executes a complete append. It waits for space in the call's memory budget, which applies
// backpressure to a client that does not read its responses.
func (k *logLink) start(a *linkAppend) error {
	weight := int64(min(a.size.weight(), batchBytes) + batchWeight)
	if !k.budget.TryAcquire(weight) {
		k.answerWhenSynced() // Those appends may hold the budget.
		if err := k.budget.Acquire(k.ctx, weight); err != nil {
			return err
		}
	}
	answer := &esdbv1.LinkAnswer{Number: a.number}
	if k.broken[a.chain] {
		answer.Refusal = &esdbv1.LinkRefusal{Code: int32(codes.Aborted), Text: events.ErrSkipped.Error(), Skipped: true}
	} else if got, ok := k.trySequence(a); ok {
		answer.Places = placesOf(got)
	} else if a.chain == 0 {
		a.detach()
		return k.spawn(func() {
			k.execute(a, answer)
			k.respond(weight, answer)
		})
	} else { // The later appends of the chain must wait for the outcome.
		k.execute(a, answer)
		k.broken[a.chain] = answer.Refusal != nil
	}
	k.unsynced = append(k.unsynced, answer)
	k.unsyncedWeight += weight
	return nil
}

// execute makes an append, waits until it is durable, and stores its outcome in answer.
func (k *logLink) execute(a *linkAppend, answer *esdbv1.LinkAnswer) {
	var err error
	answer.Places, err = k.append(a)
	if err != nil {
		answer.Refusal = k.refusal(a, err)
	}
}

// spawn runs f on a new goroutine, unless the call has finished.
func (k *logLink) spawn(f func()) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.finished {
		return context.Canceled
	}
	k.work.Go(f)
	return nil
}

// trySequence hands an ordinary append of an orchestrator to the log, without waiting for its sync.
// It reports false, having written nothing, for an append that fails or that involves one of
// EventStoreDB's features: ACLs, system streams, deleted streams, and retries without a revision.
func (k *logLink) trySequence(a *linkAppend) ([]events.Appended, bool) {
	if k.ahead == nil || a.err != nil || k.s.cfg.ReadOnly || callerOf(k.ctx).role != RoleCluster {
		return nil, false
	}
	special := func(p events.Batch) bool {
		return anyRevision(p.Want) || strings.HasPrefix(p.Stream, "$") ||
			len(p.Events) > 0 && k.s.streams.deletedEmpty.mayContain(p.Stream)
	}
	if slices.ContainsFunc(a.parts, special) || !time.Now().Before(a.deadline) {
		return nil, false
	}
	return k.ahead.TryAppendAll(k.ctx, a.parts...)
}

// answerWhenSynced sends the answers in k.unsynced once their appends are durable.
func (k *logLink) answerWhenSynced() {
	answers, weight := k.unsynced, k.unsyncedWeight
	if len(answers) == 0 {
		return
	}
	k.unsynced = nil
	k.unsyncedWeight = 0
	_ = k.spawn(func() { // If the call has finished, the client treats the outcomes as unknown.
		if err := k.sync(); err != nil {
			refusal := k.refusal(new(linkAppend), err)
			for _, a := range answers {
				a.Places = nil
				a.Refusal = refusal
			}
		}
		k.respond(weight, answers...)
	})
}

// sync waits until the appends that trySequence has accepted are durable.
func (k *logLink) sync() error {
	if k.ahead == nil {
		return nil
	}
	ctx, cancel := k.s.streams.detachedContext()
	defer cancel()
	if err := k.ahead.Synced(ctx); err != nil {
		return fmt.Errorf("%w: %v", events.ErrUnavailable, err) // The appends may have been written.
	}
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
		got, err := k.s.streams.write(k.ctx, p.Stream, p.Want, p.Events)
		if err != nil {
			return nil, err
		}
		return []*esdbv1.LinkPlace{{Revision: got.GetCurrentRevision(), Position: got.GetPosition().GetCommitPosition()}}, nil
	}
	if _, ok := k.s.log.(events.Atomic); !ok {
		return nil, events.ErrUnsupported
	}
	got, err := k.s.streams.appendAll(k.ctx, a.parts)
	if err != nil {
		return nil, err
	}
	return placesOf(got), nil
}

func placesOf(got []events.Appended) []*esdbv1.LinkPlace {
	places := make([]*esdbv1.LinkPlace, len(got))
	for i, at := range got {
		places[i] = &esdbv1.LinkPlace{Revision: at.Rev, Position: uint64(at.Pos)}
	}
	return places
}

func (k *logLink) refusal(a *linkAppend, err error) *esdbv1.LinkRefusal {
	if conflict, ok := errors.AsType[*events.Conflict](err); ok {
		return &esdbv1.LinkRefusal{
			Code: int32(codes.FailedPrecondition),
			Text: conflict.Error(),
			Conflict: &esdbv1.LinkConflict{
				Stream: conflict.Stream, Expected: conflict.Want.Number(), Actual: conflict.Got.Number(),
			},
		}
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

// respond sends answers, or leaves them to the goroutine that is already sending. The appends of
// one commit complete together, so their answers usually share one message.
func (k *logLink) respond(weight int64, answers ...*esdbv1.LinkAnswer) {
	k.mu.Lock()
	k.answers = append(k.answers, answers...)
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
		k.answers = nil
		k.weight = 0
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
