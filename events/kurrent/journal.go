package kurrent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
)

// DropJournal is the stream in which [Log.Drop] records its steps.
const DropJournal = "$shardy-drops"

// A server without the log link cannot drop history, and cannot write to several streams atomically. The client
// therefore stores a drop in immutable objects, each of which is a stream, and records its progress in a journal. Every
// entry is a conditional append, so any process may take the next step:
//
//	idle -> begun -> prepared -> idle    The announcement commits a prepared drop. Its streams are deleted afterwards.
//	          |         |
//	          +-> abandoned <-+  -> idle   The objects of the attempt are deleted.
//
// Readers lay the committed drop over what the server sends (overlay.go), so a scavenge changes nothing for them. They
// read the journal at most once per lease, except while a drop is pending. The writer makes that safe by two waits:
//
//   - It announces a drop more than a lease after it has begun. A reader that saw no pending drop within the last lease
//     therefore knows the current state.
//   - It deletes more than a lease after the announcement. A reader that has read the journal within the last lease
//     therefore has a gap for every record that a scavenge may have removed.
const (
	objectPrefix = "$shardy-drop-"
	entryType    = "$DropStep"
	objectType   = "$DropData"

	journalLease = time.Second
	leaseWait    = journalLease * 3 / 2 // The margin covers clocks that run at different rates.

	objectChunkBytes = 512 << 10
)

// A dropPhase is a state of the diagram above.
type dropPhase string

const (
	phaseIdle      dropPhase = "idle"
	phaseBegun     dropPhase = "begun"
	phasePrepared  dropPhase = "prepared"
	phaseAbandoned dropPhase = "abandoned"
)

// An objectID names an object. An attempt writes its objects in the order of their indexes.
type objectID struct {
	Attempt uint64 `json:"attempt"` // the revision of the entry that began the attempt
	Index   uint64 `json:"index"`
}

func (id objectID) stream() string { return fmt.Sprintf("%s%d-%d", objectPrefix, id.Attempt, id.Index) }

// A journalEntry describes the whole state, so only the last one is read.
type journalEntry struct {
	Phase   dropPhase `json:"phase"`
	Current *objectID `json:"current,omitempty"` // the manifest of the last finished drop
	// Next is the manifest of a prepared drop. In an abandoned entry, it only names the attempt.
	Next         objectID        `json:"next,omitzero"`
	Announcement events.Bookmark `json:"announcement,omitzero"` // the last event of a prepared drop's announcement
	End          events.Position `json:"end"`                   // No later record has been deleted.
}

// A dropManifest describes the log after a drop.
type dropManifest struct {
	Number uint64    `json:"number"`
	Base   objectID  `json:"base"` // one event for each record of the base
	Work   objectID  `json:"work"` // a dropWork
	Pages  []pageRef `json:"pages"`
	// Categories lists what precedes the first hyphen in the names of all streams that were dropped as a whole.
	Categories []string `json:"categories"`
}

// end returns the position of the last gap, or 0.
func (m *dropManifest) end() events.Position {
	if len(m.Pages) == 0 {
		return 0
	}
	return m.Pages[len(m.Pages)-1].Last
}

// A dropWork is what remains to be done when a drop is prepared.
type dropWork struct {
	Announcement []events.Draft `json:"announcement"`
	Cuts         []events.Cut   `json:"cuts"` // sorted by stream
	Obsolete     []objectID     `json:"obsolete"`
}

// A dropState is what readers lay over the server's log. The zero value means that nothing was dropped.
type dropState struct {
	dropManifest
	id         objectID // of the manifest
	unfinished bool     // whether the server may still have streams that the drop has cut

	work atomic.Pointer[dropWork] // nil until it is needed
}

// A journalView is the result of one read of the journal.
type journalView struct {
	entry   journalEntry
	record  *events.Record // of the entry; nil if the journal is empty
	state   *dropState     // the same pointer for as long as the state is the same
	pending bool           // whether a drop may be committed at any moment
	asOf    time.Time      // when the read began
}

// want returns the expectation for the entry that follows.
func (v *journalView) want() events.Expect {
	if v.record == nil {
		return events.Absent
	}
	return events.At(v.record.Rev)
}

// A journal caches what a Log has read of the drops.
type journal struct {
	latest  atomic.Pointer[journalView] // never nil
	reading chan struct{}               // holds a token while latest is renewed

	mu    sync.Mutex // guards pages
	pages []gapPage  // the most recently loaded ones; at most cachedPages
}

func newJournal() *journal {
	j := &journal{reading: make(chan struct{}, 1)}
	j.latest.Store(&journalView{state: new(dropState)})
	return j
}

// currentDrops returns a state that was current at some moment of the call.
func (l *Log) currentDrops(ctx context.Context) (*dropState, error) {
	if l.linked {
		return l.journal.latest.Load().state, nil
	}
	called := time.Now()
	v, err := l.leasedJournal(ctx)
	if err == nil && v.pending {
		v, err = l.journalSince(ctx, called)
	}
	if err != nil {
		return nil, err
	}
	return v.state, nil
}

// leasedJournal returns a view that is at most one lease old. A former leader may have answered from an outdated log,
// so an election ends the lease.
func (l *Log) leasedJournal(ctx context.Context) (*journalView, error) {
	since := time.Now().Add(-journalLease)
	if elected := l.LeaderChangedAt(); elected.After(since) {
		since = elected
	}
	if v := l.journal.latest.Load(); v.asOf.After(since) {
		return v, nil
	}
	return l.journalSince(ctx, since)
}

// journalSince returns a view from a read that began after a time, or during the call. Concurrent callers share reads.
func (l *Log) journalSince(ctx context.Context, since time.Time) (*journalView, error) {
	c, cancel := l.callContext(ctx)
	defer cancel()
	select {
	case l.journal.reading <- struct{}{}:
		defer func() { <-l.journal.reading }()
	case <-c.Done():
		return nil, l.callerError(ctx, unavailable("timed out waiting for a read of %s", DropJournal))
	}
	previous := l.journal.latest.Load()
	if previous.asOf.After(since) {
		return previous, nil
	}
	v, err := l.readJournal(c, previous.state)
	if errors.Is(err, errObjectGone) { // Later drops have overtaken a slow read.
		v, err = l.readJournal(c, previous.state)
	}
	if err != nil {
		return nil, l.callerError(ctx, err)
	}
	l.journal.latest.Store(v)
	return v, nil
}

// readJournal reads the state from the server. It reuses known if that is still the state.
func (l *Log) readJournal(ctx context.Context, known *dropState) (*journalView, error) {
	v := &journalView{entry: journalEntry{Phase: phaseIdle}, asOf: time.Now()}
	var err error
	v.record, err = l.lastEvent(ctx, DropJournal)
	switch {
	case hidesBase(err):
		err = l.checkNothingHidden(ctx)
	case v.record != nil:
		v.entry, err = parseEntry(v.record.Data)
	}
	if err != nil {
		return nil, err
	}
	s := new(dropState)
	current := v.entry.Current
	if v.entry.Phase == phasePrepared {
		s.unfinished, err = l.isAnnounced(ctx, v.entry.Announcement)
		if err != nil {
			return nil, err
		}
	}
	if s.unfinished {
		current = &v.entry.Next
	}
	if current != nil {
		s.id = *current
	}
	v.pending = v.entry.Phase == phaseBegun || v.entry.Phase == phasePrepared && !s.unfinished
	v.state = s
	switch {
	case s.id == known.id && s.unfinished == known.unfinished:
		v.state = known
	case s.id == known.id:
		s.dropManifest = known.dropManifest
	case current != nil:
		return v, l.readJSON(ctx, s.id, &s.dropManifest)
	}
	return v, nil
}

// checkNothingHidden is for a user who may not read the journal. It fails if history was dropped through it, because the
// user would miss the scavenged events without finding their gaps.
func (l *Log) checkNothingHidden(ctx context.Context) error {
	announced, err := l.lastEvent(ctx, actors.HorizonAddress.Stream()) // Unlike the journal, it is an ordinary stream.
	if hidesBase(err) {
		return nil
	}
	if announced == nil {
		return err
	}
	// A Shardy log server makes its drops without a journal, and shows this record to every reader.
	_, _, err = l.readPage(ctx, &query{stream: events.BaseStream, limit: 1})
	if hidesBase(err) || errors.Is(err, events.ErrNotFound) {
		return fmt.Errorf("%w: history was dropped, so the user must be allowed to read the streams $shardy-drop*", events.ErrDenied)
	}
	return err
}

func parseEntry(data []byte) (e journalEntry, err error) {
	err = json.Unmarshal(data, &e)
	if err != nil || !slices.Contains([]dropPhase{phaseIdle, phaseBegun, phasePrepared, phaseAbandoned}, e.Phase) {
		return e, fmt.Errorf("%w: the last event of %s is damaged, or a later release wrote it", events.ErrCorrupt, DropJournal)
	}
	return e, nil
}

// isAnnounced reports whether the log has an announcement, or a later drop has removed it.
func (l *Log) isAnnounced(ctx context.Context, b events.Bookmark) (bool, error) {
	rs, _, err := l.readPage(ctx, &query{stream: b.Stream, rev: b.Rev, limit: 1})
	if errors.Is(err, events.ErrNotFound) {
		return false, nil
	}
	return len(rs) > 0 && (rs[0].Rev > b.Rev || rs[0].ID == b.ID), err
}

// errObjectGone is the error for a missing object. It means corruption only if the state still refers to the object.
var errObjectGone = fmt.Errorf("%w: a stream that describes dropped history is missing", events.ErrCorrupt)

// readObject returns the concatenated data of an object's events.
func (l *Log) readObject(ctx context.Context, id objectID) (data []byte, _ error) {
	q := &query{stream: id.stream()}
	for {
		rs, more, err := l.readPageWithRetry(ctx, q)
		if err != nil {
			return nil, objectError(id, err)
		}
		for i := range rs {
			data = append(data, rs[i].Data...)
		}
		if !more || !q.next(rs) {
			return data, nil
		}
	}
}

// objectError returns the error for a failed read of an object.
func objectError(id objectID, err error) error {
	if errors.Is(err, events.ErrNotFound) || errors.Is(err, events.ErrDeleted) {
		return fmt.Errorf("%w: %s", errObjectGone, id.stream())
	}
	return err
}

func (l *Log) readJSON(ctx context.Context, id objectID, into any) error {
	data, err := l.readObject(ctx, id)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, into); err != nil {
		return fmt.Errorf("%w: %s: %w", events.ErrCorrupt, id.stream(), err)
	}
	return nil
}

// workOf returns the work of a state's drop.
func (l *Log) workOf(ctx context.Context, s *dropState) (*dropWork, error) {
	if work := s.work.Load(); work != nil {
		return work, nil
	}
	work := new(dropWork)
	if err := l.readJSON(ctx, s.Work, work); err != nil {
		return nil, err
	}
	s.work.Store(work)
	return work, nil
}

// An objectWriter writes the objects of one attempt.
type objectWriter struct {
	l    *Log
	next objectID
}

// writeEvents writes the next object, with one event for each element of data.
func (w *objectWriter) writeEvents(ctx context.Context, data [][]byte) (objectID, error) {
	id := w.next
	w.next.Index++
	want := events.Absent
	for rev, chunk := range data {
		d := events.Draft{ID: derivedID(id.stream(), rev), Type: objectType, Data: chunk}
		_, err := w.l.Append(ctx, id.stream(), want, d)
		if errors.Is(err, events.ErrDeleted) {
			return id, errOtherDrop
		}
		if err != nil {
			return id, err
		}
		want = events.At(uint64(rev))
	}
	return id, nil
}

func (w *objectWriter) write(ctx context.Context, data []byte) (objectID, error) {
	return w.writeEvents(ctx, slices.Collect(slices.Chunk(data, objectChunkBytes)))
}

func (w *objectWriter) writeJSON(ctx context.Context, value any) (objectID, error) {
	data, err := json.Marshal(value)
	if err != nil {
		return objectID{}, err
	}
	return w.write(ctx, data)
}

// derivedID returns the same event ID for the same values, so that processes which take the same step agree.
func derivedID(values ...any) events.ID {
	return events.ID(events.NewCommandID(fmt.Appendln(nil, values...)))
}
