package pebblelog

import (
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// errNotDurable: what was placed must become durable before the call can be judged.
var errNotDurable = errors.New("needs what is not durable yet")

// part is one stream's part of an append. Everything in this file runs with the desk locked.
type part struct {
	events.Batch
	head     *head
	got      events.Appended
	repeated bool // it was found to be there already
}

// place checks an append's expectations and writes its records into the open group.
func (l *Log) sequenceParts(parts []part) (err error) {
	var conflict error
	var repeated *part
	hasNewEvents := false
	for i := range parts {
		p := &parts[i]
		if p.head, err = l.head(p.Stream); err != nil {
			return err
		}
		if p.repeated, err = l.isRepeat(p); err != nil {
			return err
		}
		if p.repeated && repeated == nil {
			repeated = p
		}
		if !p.repeated && conflict == nil {
			conflict = p.head.conflict(p.Want)
		}
		hasNewEvents = hasNewEvents || !p.repeated && len(p.Events) > 0
	}
	switch {
	case repeated != nil && !hasNewEvents:
		return nil
	case conflict != nil:
		return conflict
	case repeated != nil: // some parts are there and others are not: ids were used twice, in different appends
		return &events.Conflict{Stream: repeated.Stream, Want: repeated.Want, Got: repeated.head.expect()}
	}
	for i := range parts {
		parts[i].got = l.addRecords(parts[i].head, parts[i].Events)
	}
	return nil
}

// isRepeat looks for a part's events where its expectation would have put them. For Any and Exists, which always
// hold, it looks at the stream's end.
func (l *Log) isRepeat(p *part) (bool, error) {
	h := p.head
	from, n := h.hidden, uint64(len(p.Events))
	switch rev, ok := p.Want.Rev(); {
	case n == 0:
		return false, nil
	case ok:
		from = rev + 1
		if from == 0 { // overflow
			return false, nil
		}
	case p.Want != events.Absent:
		if h.next < n || h.id != (events.ID{}) && h.id != p.Events[n-1].ID {
			return false, nil
		}
		from = h.next - n
	}
	if !h.exists() || from < h.hidden || from >= h.next || h.next-from < n {
		return false, nil
	}
	known, _ := l.seq.memoryHead(p.Stream)
	positions, err := l.positions(&known, from, from+n)
	if err != nil {
		return false, err
	}
	if last := positions[n-1]; last > l.durable.Load() && last <= l.seq.last {
		return false, errNotDurable
	}
	for i, pos := range positions {
		if r, err := l.streamRecord(pos, p.Stream, from+uint64(i)); err != nil || r.id != p.Events[i].ID {
			return false, err
		}
	}
	p.got = events.Appended{Rev: from + n - 1, Pos: events.Position(positions[n-1])}
	return true, nil
}

// write puts records into the open group and moves the stream's head.
func (l *Log) addRecords(h *head, evs []events.Draft) (got events.Appended) {
	seq, now := &l.seq, time.Now().UnixMicro()
	for i := range evs {
		seq.advance(h, evs[i].ID)
		got = events.Appended{Rev: h.next - 1, Pos: events.Position(seq.last)}
		seq.open.addRecord(h.stream, &evs[i], seq.last, got.Rev, now)
	}
	return got
}

// expected returns the head of a stream that is as the caller expects.
func (l *Log) checkedHead(stream string, want events.Expect) (*head, error) {
	h, err := l.head(stream)
	if err != nil {
		return nil, err
	}
	return h, h.conflict(want)
}

// mask hides a stream's revisions below one.
func (l *Log) hideRevisions(h *head, hidden uint64) {
	h.hidden, h.hiddenChanged = hidden, true
	g := l.seq.open
	g.frames = appendFrame(g.frames, frameHide, func(b []byte) []byte { return append(le.AppendUint64(b, hidden), h.stream...) })
}
