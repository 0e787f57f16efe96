package kurrent

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// Events are read in pages, so that a slow reader does not occupy a gRPC stream while it processes
// them.
const (
	pageEvents = 1024
	pageBytes  = 4 << 20
)

// query requests one page of a stream, or of the whole log if stream is empty.
type query struct {
	stream  string
	rev     uint64          // for a stream, the first revision to read
	after   events.Position // for the whole log, the exclusive start of a forward read
	before  events.Position // for the whole log, the exclusive start of a backward read
	back    bool
	fromEnd bool
	limit   int // the maximum number of events; 0 means a full page

	filter *events.Filter  // for the whole log, an optional filter that the server applies if it can
	seen   events.Position // for the whole log, the position that the page has reached, or 0 if only its records tell
	drops  uint64          // for the whole log, set to the number of the journal's drop that the page reflects
}

// size returns the number of events to request.
func (q *query) size() int {
	if q.limit > 0 && q.limit < pageEvents {
		return q.limit
	}
	return pageEvents
}

// readPage reads one page and reports whether there may be more. On an error it also returns the
// events that it had read before. A page of the whole log may contain events that do not match the
// filter.
func (l *Log) readPage(ctx context.Context, q *query) (rs []events.Record, more bool, err error) {
	select {
	case l.readSlots <- struct{}{}:
		defer func() { <-l.readSlots }()
	case <-ctx.Done():
		return rs, false, unavailable("too many concurrent reads")
	}
	rs, err = callLeader(ctx, l.reads, true, func(cc *grpc.ClientConn) (rs []events.Record, err error) {
		rs, more, err = l.readPageOn(ctx, cc, q)
		return rs, err
	})
	return rs, more, err
}

// readPageOn is one attempt of readPage.
func (l *Log) readPageOn(ctx context.Context, cc *grpc.ClientConn, q *query) (rs []events.Record, more bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var trailer metadata.MD
	filtered := l.linked && q.filter != nil && len(q.filter.Streams)+len(q.filter.Types) > 0
	open := func() (streams.Streams_ReadClient, error) {
		if filtered {
			return openFilteredRead(ctx, cc, q, &trailer)
		}
		return streams.NewStreamsClient(cc).Read(leaderOnly(ctx), q.request(), grpc.Trailer(&trailer))
	}
	s, err := open()
	if err != nil {
		return rs, false, translateError(err, trailer, q.stream)
	}
	q.seen = 0
	size, seen := 0, 0
	for {
		resp, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return rs, seen >= q.size() || q.seen > q.after, nil
		}
		if isInvalidPosition(err) {
			return rs, false, &positionError{max(q.after, q.before)}
		}
		if err != nil {
			return rs, false, translateError(err, trailer, q.stream)
		}
		r, ok, err := parseReadResponse(resp, q.stream)
		if err != nil {
			return rs, false, err
		}
		if at := resp.GetCheckpoint().GetCommitPosition(); filtered && at <= maxRev {
			q.seen = events.Position(at)
		}
		if !ok {
			continue
		}
		seen++
		l.opts.Guard.observeRecord(&r)
		if q.stream == "" && (!q.back && r.Pos <= q.after || q.back && !q.fromEnd && r.Pos >= q.before) {
			continue // Some servers begin with the event at the requested position.
		}
		rs = append(rs, r)
		if size += len(r.Data) + len(r.Meta); size >= pageBytes {
			return rs, true, nil
		}
	}
}

// openFilteredRead starts a read that is filtered by the server.
func openFilteredRead(ctx context.Context, cc *grpc.ClientConn, q *query, trailer *metadata.MD) (streams.Streams_ReadClient, error) {
	s, err := cc.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, filterMethod, grpc.Trailer(trailer))
	if err != nil {
		return nil, err
	}
	err = s.SendMsg(&esdbv1.FilteredReadRequest{After: uint64(q.after), Streams: q.filter.Streams, Types: q.filter.Types})
	if err == nil || errors.Is(err, io.EOF) { // After io.EOF, Recv returns the cause.
		err = s.CloseSend()
	}
	return &grpc.GenericClientStream[streams.ReadReq, streams.ReadResp]{ClientStream: s}, err
}

func (q *query) request() *streams.ReadReq {
	o := &streams.ReadReq_Options{
		FilterOption: &streams.ReadReq_Options_NoFilter{NoFilter: &shared.Empty{}},
		UuidOption:   &streams.ReadReq_Options_UUIDOption{Content: &streams.ReadReq_Options_UUIDOption_Structured{Structured: &shared.Empty{}}},
	}
	count := uint64(q.size())
	if q.back {
		o.ReadDirection = streams.ReadReq_Options_Backwards
	} else if q.stream == "" && q.after > 0 {
		count++ // The server may begin with the event at q.after, which readPage skips.
	}
	o.CountOption = &streams.ReadReq_Options_Count{Count: count}
	if q.stream == "" {
		o.StreamOption = allFrom(max(q.after, q.before), q.fromEnd || q.before == maxRev)
		return &streams.ReadReq{Options: o}
	}
	so := &streams.ReadReq_Options_StreamOptions{StreamIdentifier: &shared.StreamIdentifier{StreamName: []byte(q.stream)}}
	if q.fromEnd {
		so.RevisionOption = &streams.ReadReq_Options_StreamOptions_End{End: &shared.Empty{}}
	} else {
		so.RevisionOption = &streams.ReadReq_Options_StreamOptions_Revision{Revision: min(q.rev, maxRev-1)}
	}
	o.StreamOption = &streams.ReadReq_Options_Stream{Stream: so}
	return &streams.ReadReq{Options: o}
}

func allFrom(after events.Position, end bool) *streams.ReadReq_Options_All {
	a := &streams.ReadReq_Options_AllOptions{}
	switch {
	case end:
		a.AllOption = &streams.ReadReq_Options_AllOptions_End{End: &shared.Empty{}}
	case after == 0:
		a.AllOption = &streams.ReadReq_Options_AllOptions_Start{Start: &shared.Empty{}}
	default:
		a.AllOption = &streams.ReadReq_Options_AllOptions_Position{
			Position: &streams.ReadReq_Options_Position{CommitPosition: uint64(after), PreparePosition: uint64(after)},
		}
	}
	return &streams.ReadReq_Options_All{All: a}
}

// Head returns the position of the last event, which may be a system event.
func (l *Log) Head(ctx context.Context) (events.Position, error) {
	if err := l.beginCall(ctx); err != nil {
		return 0, err
	}
	defer l.calls.Done()
	head, err := l.head(ctx)
	if err == nil && l.opts.Selective {
		l.feed.noteHead(head)
	}
	return head, err
}

func (l *Log) head(ctx context.Context) (events.Position, error) {
	last, _, err := l.readPageWithRetry(ctx, &query{back: true, fromEnd: true, limit: 1})
	if err != nil || len(last) == 0 {
		return 0, err
	}
	return last[0].Pos, nil
}

// readPageWithRetry reads one page within CallTimeout. It drops a filter that the server refuses.
func (l *Log) readPageWithRetry(ctx context.Context, q *query) ([]events.Record, bool, error) {
	c, cancel := l.callContext(ctx)
	defer cancel()
	rs, more, err := l.readPage(c, q)
	if q.filter != nil && (errors.Is(err, events.ErrUnsupported) || errors.Is(err, events.ErrInvalid)) {
		q.filter = nil // The server does not support filtered reads, or accepts fewer prefixes.
		rs, more, err = l.readPage(c, q)
	}
	return rs, more, l.callerError(ctx, err)
}

// Read yields the events of a stream. It fails with events.ErrDropped if a drop overtakes it.
func (l *Log) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		if err := l.beginCall(ctx); err != nil {
			yield(events.Record{}, err)
			return
		}
		defer l.calls.Done()
		q := &query{stream: stream, rev: span.From, back: span.Back, fromEnd: span.Back, limit: max(span.Limit, 0)}
		var previous *events.Record
		for more := true; more; {
			var rs []events.Record
			var err error
			rs, more, err = l.readNextPage(ctx, q, previous)
			if n := len(rs); n > 0 {
				previous = &rs[n-1]
			}
			if !l.yieldAll(ctx, rs, yield) {
				return
			}
			if err != nil {
				yield(events.Record{}, err)
				return
			}
			more = more && q.next(rs)
		}
	}
}

// next advances a stream query past the records rs, and reports whether anything is left to read.
func (q *query) next(rs []events.Record) bool {
	if len(rs) == 0 {
		return false
	}
	last := rs[len(rs)-1].Rev
	if q.limit > 0 {
		if q.limit -= len(rs); q.limit <= 0 {
			return false
		}
	}
	q.fromEnd = false
	if q.back {
		q.rev = last - 1
		return last > 0
	}
	q.rev = last + 1
	return true
}

func (l *Log) yieldAll(ctx context.Context, rs []events.Record, yield func(events.Record, error) bool) bool {
	for i := range rs {
		if err := l.doneErr(ctx); err != nil {
			yield(events.Record{}, err)
			return false
		}
		if !yield(rs[i], nil) {
			return false
		}
	}
	return true
}

// ReadAll yields the events after the given position that exist when the read begins. It includes
// the events of deleted streams, unless a drop has deleted them.
func (l *Log) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		head, err := l.Head(ctx)
		if err == nil {
			err = l.beginCall(ctx)
		}
		if err != nil {
			yield(events.Record{}, err)
			return
		}
		defer l.calls.Done()
		q := &query{after: after, filter: &f}
		for more := true; more && q.after < head; {
			var rs []events.Record
			rs, more, err = l.readLogPage(ctx, q)
			if len(rs) > 0 {
				q.after = rs[len(rs)-1].Pos
			}
			q.after = max(q.after, q.seen)
			head = endOfGap(rs, head)
			if !l.yieldAll(ctx, keepMatching(rs, head, &f), yield) {
				return
			}
			if err != nil {
				yield(events.Record{}, err)
				return
			}
		}
		if err := l.doneErr(ctx); err != nil {
			yield(events.Record{}, err)
		}
	}
}

// endOfGap returns the position of the gap among rs that has replaced the record at pos. Without one, it returns pos.
func endOfGap(rs []events.Record, pos events.Position) events.Position {
	i := slices.IndexFunc(rs, func(r events.Record) bool { return r.Pos >= pos })
	if i >= 0 && rs[i].IsGap() {
		return rs[i].Pos
	}
	return pos
}

// keepMatching filters rs in place, keeping the records up to head that match f.
func keepMatching(rs []events.Record, head events.Position, f *events.Filter) []events.Record {
	kept := rs[:0]
	for _, r := range rs {
		if r.Pos <= head && f.Match(r.Stream, r.Type) {
			kept = append(kept, r)
		}
	}
	return kept
}

// ReadAllBack yields the events before the given position that exist when the read begins, newest
// first. It includes the events of deleted streams.
func (l *Log) ReadAllBack(ctx context.Context, before events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		if err := l.beginCall(ctx); err != nil {
			yield(events.Record{}, err)
			return
		}
		defer l.calls.Done()
		q, err := l.backwardQuery(ctx, before)
		if err != nil {
			yield(events.Record{}, err)
			return
		}
		var drops uint64 // the number of the latest drop at the first page
		for first, more := true, true; more && q.before > 0; first = false {
			var rs []events.Record
			rs, more, err = l.readLogPage(ctx, q)
			if first {
				drops = q.drops
			} else if passed := l.checkPassed(ctx, drops, q.before); passed != nil {
				rs, err = nil, passed
			}
			if len(rs) > 0 {
				q.before = rs[len(rs)-1].Pos
			}
			q.before = cmp.Or(q.seen, q.before)
			if !l.yieldAll(ctx, keepMatching(rs, before-1, &f), yield) {
				return
			}
			if err != nil {
				yield(events.Record{}, err)
				return
			}
		}
	}
}

// backwardQuery returns the first query of a backward read of the whole log. EventStoreDB refuses a
// position beyond its end, so such a read starts at the end instead.
func (l *Log) backwardQuery(ctx context.Context, before events.Position) (*query, error) {
	if before > 0 && before < maxRev {
		head, err := l.head(ctx)
		if err != nil {
			return nil, err
		}
		if before > head {
			before = maxRev
		}
	}
	return &query{back: true, before: min(before, maxRev)}, nil
}
