package pebblelog

import (
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// errNotDurable means that a call can be evaluated only after the pending writes are durable.
// sequencer.runWrite then retries it.
var errNotDurable = errors.New("the result depends on events that are not yet durable")

// A part is the portion of an append that goes to one stream. All functions in this file require
// the sequencer to be locked.
type part struct {
	events.Batch
	head     *head // valid only while the sequencer stays locked
	got      events.Appended
	ofDrop   bool // whether it is the announcement of the drop that has frozen its stream
	repeated bool // whether the stream already contains these events
}

// sequenceParts checks the expectations of an append and adds its records to the open group. An
// append whose events are all stored already succeeds without writing.
//
// An append is atomic, and records cannot be taken out of a group again. All parts are therefore
// checked before the first record is added. A repeated append no longer matches its own
// expectation, so a repetition takes precedence over a conflict.
func (seq *sequencer) sequenceParts(parts []part) (err error) {
	var conflict error
	var repeated *part
	hasNewEvents := false
	for i := range parts {
		p := &parts[i]
		p.head, err = seq.head(p.Stream)
		if err != nil {
			return err
		}
		p.repeated, err = seq.isRepeat(p)
		if err != nil {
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
	case repeated != nil: // Only some parts are already stored, so event IDs were reused in a different append.
		return &events.Conflict{Stream: repeated.Stream, Want: repeated.Want, Got: repeated.head.expect()}
	}
	for i := range parts {
		parts[i].got = seq.addRecords(parts[i].head, parts[i].Events)
	}
	return nil
}

// isRepeat reports whether the part's events are already stored at the revisions that its
// expectation implies, and if so sets p.got. For Any and Exists, which imply no revision, it
// compares with the end of the stream.
func (seq *sequencer) isRepeat(p *part) (bool, error) {
	h := p.head
	from, n := h.hidden, uint64(len(p.Events))
	switch rev, ok := p.Want.Rev(); {
	case n == 0:
		return false, nil
	case ok:
		from = rev + 1
		if from == 0 { // rev+1 overflowed.
			return false, nil
		}
	case p.Want != events.Absent:
		// Most such appends are new. If the ID of the last event is in memory, it shows this
		// without a read of the disk.
		endsOtherwise := h.id != (events.ID{}) && h.id != p.Events[n-1].ID
		if h.next < n || endsOtherwise {
			return false, nil
		}
		from = h.next - n
	}
	allVisible := h.exists() && from >= h.hidden && from < h.next && h.next-from >= n
	if !allVisible {
		return false, nil
	}
	// h lists only the positions of the active generation. Those of the previous one may not be in
	// Pebble yet, so both are needed.
	known, _ := seq.memoryHead(p.Stream)
	positions, err := seq.index.positions(&known, from, from+n)
	if err != nil {
		return false, err
	}
	// The stored IDs are read from the segments, which do not have the pending groups yet.
	if last := positions[n-1]; last > seq.durable.Load() && last <= seq.last {
		return false, errNotDurable
	}
	for i, pos := range positions {
		if r, err := seq.records.streamRecord(pos, p.Stream, from+uint64(i)); err != nil || r.id != p.Events[i].ID {
			return false, err
		}
	}
	p.got = events.Appended{Rev: from + n - 1, Pos: events.Position(positions[n-1])}
	return true, nil
}

// addRecords adds records to the open group and advances the stream's head.
func (seq *sequencer) addRecords(h *head, evs []events.Draft) (got events.Appended) {
	now := time.Now().UnixMicro()
	for i := range evs {
		seq.advance(h, evs[i].ID)
		got = events.Appended{Rev: h.next - 1, Pos: events.Position(seq.last)}
		seq.open.addRecord(h.stream, &evs[i], seq.last, got.Rev, now)
	}
	return got
}

// checkedHead returns the stream's head, and an error if the stream does not match want.
func (seq *sequencer) checkedHead(stream string, want events.Expect) (*head, error) {
	h, err := seq.head(stream)
	if err != nil {
		return nil, err
	}
	return h, h.conflict(want)
}

// hideRevisions hides the stream's revisions below hidden and records this in the open group.
func (seq *sequencer) hideRevisions(h *head, hidden uint64) {
	h.hidden = hidden
	h.hiddenChanged = true
	g := seq.open
	g.frames = appendFrame(g.frames, frameHide, func(b []byte) []byte {
		return append(le.AppendUint64(b, hidden), h.stream...)
	})
}
