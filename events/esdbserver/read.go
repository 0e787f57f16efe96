package esdbserver

import (
	"context"
	"math"
	"slices"

	"google.golang.org/grpc"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

type readStream = grpc.GenericServerStream[esdbv1.ReadRequest, esdbv1.ReadResponse]

// reader is the state of one Read call.
type reader struct {
	s             *Server
	ss            *readStream
	o             *esdbv1.ReadOptions
	text          bool // whether to send IDs as text
	filter        *filter
	back          bool
	remaining     uint64          // the number of events that may still be sent
	sendPositions bool            // whether the client understands messages with a stream's first and last position
	access        readAccessCache // used when reading the whole log
	witness       *events.Record  // when reading one stream, a record that was read before the current page
}

// read handles the Read method. It reads one stream or the whole log, forwards or backwards, either
// once or as a subscription.
func (s *Server) read(q *esdbv1.ReadRequest, ss *readStream) error {
	o := q.GetOptions()
	if o.GetUuidOption().GetContent() == nil {
		return invalid("the request has no UUID format option")
	}
	f, err := filterOf(o.GetFilter())
	if err != nil {
		return err
	}
	r := &reader{
		s: s, ss: ss, o: o, filter: f, text: o.GetUuidOption().GetText() != nil,
		back: o.GetDirection() == esdbv1.Direction_DIRECTION_BACKWARDS, remaining: o.GetCount(),
		sendPositions: o.GetControlOption().GetCompatibility() >= 1,
		access:        readAccessCache{s: s, principal: callerOf(ss.Context())},
	}
	stream := ""
	switch from := o.GetSource().(type) {
	case *esdbv1.ReadOptions_Stream:
		stream = nameOf(from.Stream.GetStreamIdentifier())
		if err := events.CheckStream(stream); err != nil {
			return invalid("%v", err)
		}
	case *esdbv1.ReadOptions_All:
	default:
		return invalid("the request names neither a stream nor $all")
	}
	if !readsHorizon(o) {
		if err := s.authorizeRead(ss.Context(), stream); err != nil {
			return err
		}
	}
	switch o.GetAmount().(type) {
	case *esdbv1.ReadOptions_Subscription:
		if r.back {
			return invalid("a subscription cannot read backwards")
		}
		return withStream(stream, r.follow(stream))
	case *esdbv1.ReadOptions_Count:
	default:
		return invalid("the request has neither a count nor a subscription option")
	}
	if stream == "" {
		return r.all()
	}
	return withStream(stream, r.stream(stream))
}

// send sends one event. If it is a link and the client asked to resolve links, the target is sent
// with it.
func (r *reader) send(e *events.Record) error {
	if _, _, ok := parseLink(e); ok && r.o.GetResolveLinks() {
		to, err := r.s.resolveFor(r.ss.Context(), r.access.principal, e)
		if err != nil {
			return err
		}
		return r.ss.SendMsg(linkResponse(to, e, r.text))
	}
	return r.ss.SendMsg(&frame{r: e, text: r.text})
}

// all reads the whole log once. The start position is inclusive for a forward read and exclusive
// for a backward read.
func (r *reader) all() error {
	from := uint64(0)
	switch v := r.o.GetAll().GetFrom().(type) {
	case *esdbv1.AllFrom_Position:
		from = v.Position.GetCommitPosition()
	case *esdbv1.AllFrom_End:
		from = math.MaxUint64
	}
	if r.back {
		return r.allBack(events.Position(from))
	}
	ctx := r.ss.Context()
	after := events.Position(max(from, 1) - 1)
	head, err := r.s.log.Head(ctx)
	if err != nil {
		return err
	}
	var p page
	for r.remaining > 0 && after < head {
		seen, err := r.s.pageAll(ctx, &p, after)
		if err != nil {
			return err
		}
		for _, e := range p.records {
			coversHead := e.IsGap() && after < head
			if e.Pos > head && !coversHead {
				return nil // The event was appended after the read began.
			}
			after = e.Pos
			if err := r.sendCounted(e); err != nil {
				return err
			}
		}
		after = seen
	}
	return nil
}

// passes reports whether e matches the filter and the client may read it. For a read of one stream,
// access has already been checked.
func (r *reader) passes(e *events.Record) (bool, error) {
	if !r.filter.passes(e) {
		return false, nil
	}
	if r.o.GetAll() == nil {
		return true, nil
	}
	return r.access.canRead(r.ss.Context(), e.Stream)
}

// sendCounted sends an event and counts it, unless r.passes rejects it or the client has received
// as many events as it requested.
func (r *reader) sendCounted(e *events.Record) error {
	if r.remaining == 0 {
		return nil
	}
	if ok, err := r.passes(e); !ok || err != nil {
		return err
	}
	r.remaining--
	return r.send(e)
}

func (r *reader) allBack(before events.Position) error {
	back, ok := r.s.log.(events.Backward)
	if !ok {
		return events.ErrUnsupported
	}
	var p page
	for r.remaining > 0 && before > 0 {
		p.reset()
		atEnd, err := p.fill(back.ReadAllBack(r.ss.Context(), before, r.filter.pushdown()))
		if err != nil {
			return err
		}
		for _, e := range p.records {
			before = e.Pos
			if err := r.sendCounted(e); err != nil {
				return err
			}
		}
		if atEnd {
			return nil
		}
	}
	return nil
}

// stream reads one stream once.
func (r *reader) stream(stream string) error {
	ctx := r.ss.Context()
	newest, ok, err := logread.Optional(r.s.log, stream).Last(ctx)
	if err != nil {
		return err
	}
	last := newest.Rev
	r.witness = &newest
	var w visibleRange
	if ok {
		if w, err = r.s.streams.visibleRange(ctx, stream); err != nil {
			return err
		}
	}
	if !ok || w.deleted {
		return r.ss.SendMsg(&esdbv1.ReadResponse{Content: &esdbv1.ReadResponse_StreamNotFound_{
			StreamNotFound: &esdbv1.ReadResponse_StreamNotFound{StreamIdentifier: identifier(stream)},
		}})
	}
	from, fromEnd := uint64(0), false
	switch v := r.o.GetStream().GetFrom().(type) {
	case *esdbv1.StreamFrom_Revision:
		from = v.Revision
	case *esdbv1.StreamFrom_End:
		fromEnd = true
	}
	switch {
	case r.back && fromEnd:
		return r.streamBackward(ctx, stream, w, last)
	case r.back:
		return r.streamBackward(ctx, stream, w, min(from, last))
	case fromEnd:
		from = last + 1
	}
	return r.streamForward(ctx, stream, w, from, last)
}

func (r *reader) streamForward(ctx context.Context, stream string, w visibleRange, from, last uint64) error {
	if r.sendPositions && w.first > 0 {
		if err := r.ss.SendMsg(&esdbv1.ReadResponse{
			Content: &esdbv1.ReadResponse_FirstStreamPosition{FirstStreamPosition: w.first},
		}); err != nil {
			return err
		}
	}
	from = max(from, w.first)
	var p page
	for r.remaining > 0 && from <= last {
		atEnd, err := r.s.pageStream(ctx, &p, stream, from)
		if err == nil {
			err = r.checkPage(ctx, &p)
		}
		if err != nil {
			return err
		}
		for _, e := range p.records {
			from = e.Rev + 1
			if e.Rev > last || !w.contains(e) {
				continue
			}
			if err := r.sendCounted(e); err != nil {
				return err
			}
		}
		if atEnd {
			break
		}
	}
	if r.sendPositions && r.remaining > 0 {
		return r.ss.SendMsg(&esdbv1.ReadResponse{Content: &esdbv1.ReadResponse_LastStreamPosition{LastStreamPosition: last}})
	}
	return nil
}

// checkPage returns events.ErrDropped if a drop may have separated a page of a stream from what was read before it.
func (r *reader) checkPage(ctx context.Context, p *page) error {
	witness := r.witness
	if n := len(p.records); n > 0 && r.back {
		r.witness = p.records[0]
	} else if n > 0 {
		r.witness = p.records[n-1]
	}
	if slices.ContainsFunc(p.records, func(e *events.Record) bool { return e.Pos == witness.Pos && e.ID == witness.ID }) {
		return nil
	}
	return logread.CheckKept(ctx, r.s.log, witness)
}

// streamBackward reads a stream backwards from a revision. The log can read backwards only from the
// end of a stream, so each page is read forwards and sent in reverse.
func (r *reader) streamBackward(ctx context.Context, stream string, w visibleRange, from uint64) error {
	var p page
	for r.remaining > 0 && from >= w.first {
		low := max(w.first, from-min(from, pageRecords-1))
		if r.remaining < pageRecords { // Read no more events than the client wants.
			low = max(low, from-min(from, r.remaining-1))
		}
		begins, err := r.readRange(ctx, &p, stream, low, from)
		if err == nil {
			err = r.checkPage(ctx, &p)
		}
		if err != nil {
			return err
		}
		for _, e := range slices.Backward(p.records) {
			if !w.contains(e) {
				return nil
			}
			if err := r.sendCounted(e); err != nil {
				return err
			}
			low = e.Rev
		}
		if begins || low == 0 {
			return nil
		}
		from = low - 1
	}
	return nil
}

// readRange fills p with the revisions low to high, or with as many of the last ones as fit. It
// reports whether no events precede the page.
func (r *reader) readRange(ctx context.Context, p *page, stream string, low, high uint64) (begins bool, err error) {
	p.reset()
	begins = true
	for e, err := range logread.Optional(r.s.log, stream).Records(ctx, events.Span{
		From:  low,
		Limit: int(high - low + 1),
	}) {
		if err != nil {
			return false, err
		}
		if e.Rev > high {
			break
		}
		if e.Rev == low {
			begins = low == 0
		}
		p.add(&e)
		for len(p.records) > 1 && p.bytes > pageBytes {
			p.bytes -= len(p.records[0].Data) + len(p.records[0].Meta)
			p.records = slices.Delete(p.records, 0, 1)
			begins = false
		}
	}
	return begins, nil
}
