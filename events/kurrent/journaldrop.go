package kurrent

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/logread"
)

const (
	// dropCalls is the number of concurrent calls with which a drop examines and deletes streams.
	dropCalls = 16
	// maxCategories bounds dropManifest.Categories.
	maxCategories = 64
	// attemptTimeout is the age at which FinishDrop abandons an attempt that is not prepared.
	attemptTimeout = 5 * time.Minute
	// attemptPatience is how long Drop waits for a younger one.
	attemptPatience = 10 * time.Second
)

var errOtherDrop = fmt.Errorf("%w: another process is dropping history", events.ErrConflict)

// DropsPermanently reports whether drops have the limits that [Log.Drop] describes. They do not on a Shardy log server.
func (l *Log) DropsPermanently() bool { return !l.linked }

// Drop implements [events.Dropper] with hard deletions and the metadata $tb. The server frees the space at its next
// scavenge. A drop takes at least three seconds, and has these limits:
//
//   - A stream that is dropped as a whole cannot begin again. Appends to it fail with events.ErrDeleted, and the error
//     of a read matches both that and events.ErrNotFound.
//   - The caller must make sure that nothing appends to such a stream during the drop. If something does, the stream is
//     only truncated, and keeps the new events.
//   - A drop without an announcement, or with a cut of a stream that has never existed, fails with events.ErrUnsupported.
func (l *Log) Drop(ctx context.Context, d events.Drop) error {
	if err := d.Check(); err != nil {
		return err
	}
	if len(d.Announcement.Events) == 0 {
		return fmt.Errorf("%w: a drop without an announcement", events.ErrUnsupported)
	}
	if err := l.beginCall(ctx); err != nil {
		return err
	}
	defer l.calls.Done()
	v, err := l.awaitIdle(ctx)
	if err != nil {
		return err
	}
	announcement, err := l.checkDrop(ctx, v.state, &d)
	if err != nil {
		return err
	}
	manifest, err := l.prepare(ctx, v, &d, announcement)
	if err != nil {
		return err
	}
	v, err = l.journalSince(ctx, time.Now())
	if err == nil && v.entry.Phase == phasePrepared && v.entry.Next == manifest {
		return l.complete(ctx, v)
	}
	if err == nil && v.state.id != manifest { // Another process has been faster, and it is too late to learn more.
		return unavailable("the outcome of the drop is unknown")
	}
	return err
}

// FinishDrop completes or discards a drop that was interrupted, if there is one. Readers do not depend on that, but the
// server keeps the drop's streams until then. [Log.Drop] does the same first.
func (l *Log) FinishDrop(ctx context.Context) error {
	if err := l.beginCall(ctx); err != nil {
		return err
	}
	defer l.calls.Done()
	if l.linked {
		return nil
	}
	_, err := l.settle(ctx, attemptTimeout)
	if errors.Is(err, events.ErrConflict) { // Another process is at work.
		return nil
	}
	return err
}

// awaitIdle gives the attempt of another process some time, and then abandons it. Two processes could otherwise keep
// abandoning each other's attempts.
func (l *Log) awaitIdle(ctx context.Context) (*journalView, error) {
	for began := time.Now(); time.Since(began) < attemptPatience; {
		v, err := l.settle(ctx, attemptTimeout)
		if !errors.Is(err, errOtherDrop) {
			return v, err
		}
		if err := l.sleep(ctx, journalLease); err != nil {
			return nil, err
		}
	}
	return l.settle(ctx, 0)
}

// settle takes the journal to the idle phase. It abandons an attempt that has only begun if that has the given age.
func (l *Log) settle(ctx context.Context, age time.Duration) (*journalView, error) {
	for {
		v, err := l.journalSince(ctx, time.Now())
		if err != nil {
			return nil, err
		}
		switch v.entry.Phase {
		case phaseIdle:
			return v, nil
		case phaseBegun:
			if age > 0 && time.Since(v.record.Time) < age {
				return nil, errOtherDrop
			}
			err = l.abandon(ctx, v, v.record.Rev)
		case phasePrepared:
			err = l.complete(ctx, v)
		case phaseAbandoned:
			err = l.discard(ctx, v)
		}
		if err != nil {
			return nil, err
		}
	}
}

// appendEntry appends an entry to the journal, and returns its revision.
func (l *Log) appendEntry(ctx context.Context, want events.Expect, e journalEntry) (uint64, error) {
	data, err := json.Marshal(e)
	if err != nil {
		return 0, err
	}
	id := derivedID(DropJournal, want, e.Phase)
	if e.Phase == phaseBegun { // Of two processes that begin, only one may succeed.
		id = derivedID(rand.Text())
	}
	at, err := l.Append(ctx, DropJournal, want, events.Draft{ID: id, Type: entryType, JSON: true, Data: data})
	if errors.Is(err, events.ErrConflict) {
		err = errOtherDrop
	}
	return at.Rev, err
}

// prepare begins an attempt, stores a drop, and marks it as prepared. It returns the ID of the manifest.
func (l *Log) prepare(ctx context.Context, v *journalView, d *events.Drop, announcement events.Bookmark) (objectID, error) {
	entry := journalEntry{Phase: phaseBegun, Current: v.entry.Current, End: v.entry.End}
	attempt, err := l.appendEntry(ctx, v.want(), entry)
	if err != nil {
		return objectID{}, err
	}
	begun := time.Now()
	w := &objectWriter{l: l, next: objectID{Attempt: attempt}}
	m, err := storeDrop(ctx, w, v.state, d)
	if err == nil {
		entry.Next, err = w.writeJSON(ctx, m)
	}
	if err == nil {
		err = l.sleep(ctx, leaseWait-time.Since(begun))
	}
	if err != nil {
		return objectID{}, err
	}
	entry.Phase = phasePrepared
	entry.Announcement = announcement
	entry.End = m.end()
	_, err = l.appendEntry(ctx, events.At(attempt), entry)
	return entry.Next, err
}

// storeDrop writes the objects of a drop that follows a state, and returns their manifest.
func storeDrop(ctx context.Context, w *objectWriter, s *dropState, d *events.Drop) (m dropManifest, err error) {
	pages := pageWriter{objects: w}
	if err := pages.merge(ctx, s.Pages, d); err != nil {
		return m, err
	}
	work := dropWork{Announcement: d.Announcement.Events, Cuts: slices.Clone(d.Cuts), Obsolete: pages.obsolete}
	slices.SortFunc(work.Cuts, func(a, b events.Cut) int { return cmp.Compare(a.Stream, b.Stream) })
	if s.Number > 0 {
		work.Obsolete = append(work.Obsolete, s.id, s.Base, s.Work)
	}
	m = dropManifest{Number: d.Number, Pages: pages.pages, Categories: s.categoriesAfter(d)}
	m.Base, err = w.writeEvents(ctx, d.Base)
	if err == nil {
		m.Work, err = w.writeJSON(ctx, work)
	}
	return m, err
}

func (s *dropState) categoriesAfter(d *events.Drop) []string {
	all := slices.Clone(s.Categories)
	for _, c := range d.Cuts {
		if c.Whole {
			all = append(all, categoryOf(c.Stream))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// complete announces a prepared drop, and deletes what it has cut or made obsolete.
func (l *Log) complete(ctx context.Context, v *journalView) error {
	s := v.state
	if v.pending {
		s = new(dropState)
		if err := l.readJSON(ctx, v.entry.Next, &s.dropManifest); err != nil {
			return err
		}
	}
	work, err := l.workOf(ctx, s)
	if err == nil && v.pending {
		err = l.announce(ctx, v, work.Announcement)
	}
	if err == nil {
		err = l.sleep(ctx, leaseWait)
	}
	if err == nil {
		err = concurrently(ctx, work.Cuts, l.applyCut)
	}
	if err == nil {
		err = concurrently(ctx, work.Obsolete, func(ctx context.Context, id objectID) error {
			return ignoreDeleted(l.tombstone(ctx, id.stream(), events.Any))
		})
	}
	if err != nil {
		return err
	}
	return l.becomeIdle(ctx, v, &v.entry.Next)
}

// announce commits a prepared drop. It abandons the drop if another event has taken the announcement's place.
func (l *Log) announce(ctx context.Context, v *journalView, drafts []events.Draft) error {
	last := v.entry.Announcement
	want := events.Absent
	if n := uint64(len(drafts)); last.Rev >= n {
		want = events.At(last.Rev - n)
	}
	_, err := l.Append(ctx, last.Stream, want, drafts...)
	if errors.Is(err, events.ErrConflict) {
		// If later drops have removed the announcement instead, the journal has moved on, and refuses this entry.
		return cmp.Or(l.abandon(ctx, v, v.entry.Next.Attempt), err)
	}
	return err
}

func (l *Log) abandon(ctx context.Context, v *journalView, attempt uint64) error {
	_, err := l.appendEntry(ctx, v.want(), journalEntry{
		Phase: phaseAbandoned, Current: v.entry.Current, Next: objectID{Attempt: attempt}, End: v.state.end(),
	})
	return err
}

// discard deletes the objects of an abandoned attempt. The tombstone of the first one that does not exist stops the
// attempt's writer, if that is still running.
func (l *Log) discard(ctx context.Context, v *journalView) error {
	for id := v.entry.Next; ; id.Index++ {
		err := l.tombstone(ctx, id.stream(), events.Absent)
		if errors.Is(err, events.ErrConflict) {
			err = l.tombstone(ctx, id.stream(), events.Any)
		} else if err == nil {
			return l.becomeIdle(ctx, v, v.entry.Current)
		}
		if err := ignoreDeleted(err); err != nil {
			return err
		}
		// A process that does the same could otherwise stay one tombstone ahead for ever.
		if now, err := l.leasedJournal(ctx); err != nil || now.want() != v.want() {
			return err
		}
	}
}

// becomeIdle ends an attempt, unless another process has done that.
func (l *Log) becomeIdle(ctx context.Context, v *journalView, current *objectID) error {
	if err := l.truncate(ctx, DropJournal, v.record.Rev); err != nil {
		return err
	}
	_, err := l.appendEntry(ctx, v.want(), journalEntry{Phase: phaseIdle, Current: current, End: v.entry.End})
	if errors.Is(err, errOtherDrop) {
		return nil
	}
	return err
}

// applyCut deletes or truncates a stream. A stream that has grown must keep its new events, because no gap covers them.
func (l *Log) applyCut(ctx context.Context, c events.Cut) error {
	if !c.Whole {
		return l.truncate(ctx, c.Stream, c.Keep)
	}
	err := l.tombstone(ctx, c.Stream, events.At(c.Keep-1))
	if errors.Is(err, events.ErrConflict) {
		l.log.Warn("a stream has grown while it was being dropped, and keeps its new events", "stream", c.Stream, "first_revision", c.Keep)
		return l.truncate(ctx, c.Stream, c.Keep)
	}
	return ignoreDeleted(err)
}

// truncate raises the $tb of a stream, and keeps its other metadata.
func (l *Log) truncate(ctx context.Context, stream string, keep uint64) error {
	for {
		last, found, err := logread.Optional(l, "$$"+stream).Last(ctx)
		if err != nil {
			return ignoreDeleted(err)
		}
		d, needed := truncation(last.Data, keep)
		if !needed {
			return nil
		}
		want := events.Absent
		if found {
			want = events.At(last.Rev)
		}
		d.ID = derivedID(stream, want, keep)
		_, err = l.Append(ctx, "$$"+stream, want, d)
		if !errors.Is(err, events.ErrConflict) {
			return ignoreDeleted(err)
		}
	}
}

// truncation returns the event that replaces a stream's metadata, unless that hides the revisions below keep already.
func truncation(old []byte, keep uint64) (d events.Draft, needed bool) {
	var settings map[string]json.RawMessage
	if json.Unmarshal(old, &settings) != nil || settings == nil { // Servers treat malformed metadata as empty.
		settings = map[string]json.RawMessage{}
	}
	if before, err := strconv.ParseUint(string(settings["$tb"]), 10, 64); err == nil && before >= keep {
		return d, false
	}
	settings["$tb"] = strconv.AppendUint(nil, keep, 10)
	d = events.Draft{Type: metadataType, JSON: true}
	d.Data, _ = json.Marshal(settings)                              // The values were valid JSON.
	if settings["$maxAge"] == nil && settings["$maxCount"] == nil { // Readers must still see those, to warn of them.
		d.Meta = []byte(truncationMark)
	}
	return d, true
}

// tombstone deletes a stream permanently. It fails with events.ErrDeleted if that has happened before.
func (l *Log) tombstone(ctx context.Context, stream string, want events.Expect) error {
	o := &streams.TombstoneReq_Options{StreamIdentifier: &shared.StreamIdentifier{StreamName: []byte(stream)}}
	switch rev, at := want.Rev(); {
	case at:
		o.ExpectedStreamRevision = &streams.TombstoneReq_Options_Revision{Revision: rev}
	case want == events.Absent:
		o.ExpectedStreamRevision = &streams.TombstoneReq_Options_NoStream{NoStream: &shared.Empty{}}
	default:
		o.ExpectedStreamRevision = &streams.TombstoneReq_Options_Any{Any: &shared.Empty{}}
	}
	c, cancel := l.callContext(ctx)
	defer cancel()
	_, err := callLeader(c, l.writes, true, func(cc *grpc.ClientConn) (*streams.TombstoneResp, error) {
		var trailer metadata.MD
		resp, err := streams.NewStreamsClient(cc).Tombstone(leaderOnly(c), &streams.TombstoneReq{Options: o}, grpc.Trailer(&trailer))
		return resp, translateError(err, trailer, stream)
	})
	if _, wrong := errors.AsType[*wrongVersionError](err); wrong || errors.Is(err, errConflictUnknownState) {
		return events.ErrConflict
	}
	return l.callerError(ctx, err)
}

func ignoreDeleted(err error) error {
	if errors.Is(err, events.ErrDeleted) {
		return nil
	}
	return err
}

// sleep waits for a duration, unless ctx is done or the log is closed.
func (l *Log) sleep(ctx context.Context, d time.Duration) error {
	c, cancel := l.untilClosed(ctx)
	defer cancel()
	return l.callerError(ctx, ctxtime.Sleep(c, d))
}

// concurrently calls do for each item, and returns the first error.
func concurrently[T any](ctx context.Context, items []T, do func(context.Context, T) error) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(dropCalls)
	for _, item := range items {
		if running.Err() == nil {
			group.Go(func() error { return do(running, item) })
		}
	}
	return cmp.Or(group.Wait(), ctx.Err())
}
