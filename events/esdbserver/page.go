package esdbserver

import (
	"context"
	"iter"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// These constants limit a page, which is all that a read or a subscription holds in memory while it
// waits for its client.
const (
	pageRecords = 128
	pageBytes   = 64 << 10 // checked after each record, so a page may exceed it
)

// page is a sequence of records in log order.
type page struct {
	records []*events.Record
	bytes   int
}

func (p *page) reset() {
	clear(p.records)
	p.records = p.records[:0]
	p.bytes = 0
}

func (p *page) add(r *events.Record) {
	p.records = append(p.records, r)
	p.bytes += len(r.Data) + len(r.Meta)
}

func (p *page) full() bool { return len(p.records) >= pageRecords || p.bytes >= pageBytes }

// fill adds records until the page is full, and reports whether the sequence ended first.
func (p *page) fill(records iter.Seq2[events.Record, error]) (atEnd bool, err error) {
	for r, err := range records {
		if err != nil {
			return false, err
		}
		p.add(&r)
		if p.full() {
			return false, nil
		}
	}
	return true, nil
}

// pageAll fills p with the records after a position, and returns the position up to which the log
// has been read.
func (s *Server) pageAll(ctx context.Context, p *page, after events.Position) (events.Position, error) {
	p.reset()
	head, err := s.log.Head(ctx)
	if err != nil {
		return after, err
	}
	atEnd, err := p.fill(s.log.ReadAll(ctx, after, allEvents))
	if err != nil {
		return after, err
	}
	if n := len(p.records); n > 0 {
		after = p.records[n-1].Pos
	}
	if atEnd { // The read reached the end, so it has covered every event up to head.
		after = max(after, head)
	}
	return after, nil
}

// pageStream fills p with the events of a stream from a revision onwards, and reports whether it
// reached the end. A missing stream counts as empty.
func (s *Server) pageStream(ctx context.Context, p *page, stream string, from uint64) (atEnd bool, err error) {
	p.reset()
	limit := pageRecords
	if stream == events.BaseStream {
		limit = 1 // A log copies all requested records of the base at once, and one of them fills a page.
	}
	atEnd, err = p.fill(logread.Optional(s.log, stream).Records(ctx, events.Span{From: from, Limit: limit}))
	return atEnd && len(p.records) < limit, err
}
