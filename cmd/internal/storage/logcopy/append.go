package logcopy

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
)

// maxAppendBytes bounds an append, as size counts it. It leaves a margin below the 1 MiB of
// EventStoreDB, which adds its own overhead to each event.
const maxAppendBytes = 896 << 10

func size(r *events.Record) int {
	return events.ChainedOverhead + len(r.Stream) + len(r.Type) + len(r.Data) + len(r.Meta)
}

// A joiner joins consecutive events of one stream into appends. It divides a decision only if that
// decision alone exceeds maxAppendBytes.
//
// An interrupted copy resumes at the end of an append, from where a joiner forms the same appends
// again. If the interrupted append still arrives, the log therefore sees an exact repeat.
type joiner struct {
	pending  []events.Record
	bytes    int // the size of pending
	decision int // the index in pending at which the last decision begins
}

// add takes the next event, and returns the appends that are complete.
func (j *joiner) add(r events.Record) (complete []events.Batch) {
	if n := len(j.pending); n > 0 {
		switch last := &j.pending[n-1]; {
		case last.Stream != r.Stream || last.Rev+1 != r.Rev:
			complete = j.flush()
		case last.ID.Command() != r.ID.Command():
			j.decision = n
		}
	}
	if j.bytes+size(&r) > maxAppendBytes {
		complete = append(complete, j.cut(j.decision)...)
	}
	if j.bytes+size(&r) > maxAppendBytes {
		complete = append(complete, j.flush()...)
	}
	j.pending, j.bytes = append(j.pending, r), j.bytes+size(&r)
	return complete
}

// flush returns the append of all pending events, if there are any.
func (j *joiner) flush() []events.Batch { return j.cut(len(j.pending)) }

func (j *joiner) cut(n int) []events.Batch {
	if n == 0 {
		return nil
	}
	b := events.Batch{Stream: j.pending[0].Stream, Events: make([]events.Draft, n)}
	if rev := j.pending[0].Rev; rev > 0 {
		b.Want = events.At(rev - 1)
	}
	for i := range n {
		b.Events[i] = j.pending[i].Draft
		j.bytes -= size(&j.pending[i])
	}
	j.pending, j.decision = slices.Delete(j.pending, 0, n), 0
	return []events.Batch{b}
}

// groupAppends is the most appends that are written between two reports of progress.
const groupAppends = 512

// copyEvents appends the events that follow the prefix to the target.
func (c *copier) copyEvents(ctx context.Context, present prefix) error {
	selected := func(yield func(events.Record, error) bool) {
		for r, err := range c.allEvents(ctx, c.Source, present.last) {
			if (err != nil || inTree(&r) || c.takeForeign(&r)) && !yield(r, err) {
				return
			}
		}
	}
	return c.appendAll(ctx, selected, present)
}

// appendAll appends the records that follow a prefix.
func (c *copier) appendAll(ctx context.Context, records iter.Seq2[events.Record, error], present prefix) error {
	if err := c.beginBase(ctx); err != nil {
		return err
	}
	a := appender{copier: c, present: present.events, after: present.last}
	for r, err := range records {
		if err == nil {
			err = a.add(ctx, r)
		}
		if err != nil {
			return err
		}
	}
	return a.flush(ctx)
}

// An appender is the state of one call of appendAll.
type appender struct {
	*copier
	present    int64           // the leaves that the target had before
	after      events.Position // the source's position of the last event of the product, or gap
	joiner     joiner
	group      []events.Chained
	groupBytes int
}

func (a *appender) add(ctx context.Context, r events.Record) error {
	if r.IsGap() {
		return a.addGap(ctx, &r)
	}
	if rooms.Owns(r.Stream) {
		a.after = r.Pos
	}
	if drop := DropNumber(&r); drop > 0 && drop >= a.base.GetNumber() {
		if err := a.flush(ctx); err != nil {
			return err
		}
		if drop == a.base.GetNumber() {
			if err := a.finishBase(ctx); err != nil {
				return err
			}
		} else if !a.keepsDropped {
			a.result.Copied++
			return a.repeatDrop(ctx, r)
		}
	}
	return a.enqueue(ctx, a.joiner.add(r))
}

func (a *appender) addGap(ctx context.Context, gap *events.Record) error {
	if gap.Rev > a.base.GetNumber() || a.base.HistoryBase == nil {
		return refuse("history was dropped from %s during the copy. Stop its orchestrator, and use an empty target", a.Source.Name)
	}
	leaves, err := Leaves(gap)
	if err != nil {
		return err
	}
	for _, r := range a.base.placeholders(gap, a.after) {
		if err := a.enqueue(ctx, a.joiner.add(r)); err != nil {
			return err
		}
	}
	a.after = gap.Pos
	a.result.Copied += leaves
	if a.base.placeholderBytes < maxPlaceholderBytes {
		return nil
	}
	if err := a.flush(ctx); err != nil {
		return err
	}
	return a.replacePlaceholders(ctx)
}

func (a *appender) enqueue(ctx context.Context, appends []events.Batch) error {
	for _, b := range appends {
		next := events.Chained{Parts: []events.Batch{b}}
		if len(a.group) == groupAppends || a.groupBytes+next.Size() > maxAppendBytes {
			if err := a.writeGroup(ctx); err != nil {
				return err
			}
		}
		a.group = append(a.group, next)
		a.groupBytes += next.Size()
	}
	return nil
}

// flush makes all added records durable.
func (a *appender) flush(ctx context.Context) error {
	if err := a.enqueue(ctx, a.joiner.flush()); err != nil {
		return err
	}
	return a.writeGroup(ctx)
}

func (a *appender) writeGroup(ctx context.Context) error {
	if err := a.write(ctx, a.group); err != nil {
		return err
	}
	for _, written := range a.group {
		if rooms.Owns(written.Parts[0].Stream) {
			a.result.Copied += int64(len(written.Parts[0].Events))
		}
	}
	a.Progress(CopyingEvents, a.present+a.result.Copied, a.result.Events)
	a.group = a.group[:0]
	a.groupBytes = 0
	return nil
}

// write makes a group of appends durable in order, and none of them after one that has failed.
//
// EventStoreDB promises neither for appends to different streams that are in flight together, and
// an event in the wrong place could never be removed. Each append therefore waits for the previous
// one there.
func (c *copier) write(ctx context.Context, group []events.Chained) error {
	if log, ok := c.Target.Log.(events.Ahead); ok {
		for _, a := range group {
			b := a.Parts[0]
			if _, err := log.AppendAhead(ctx, b.Stream, b.Want, func(error) {}, b.Events...); err != nil {
				return appendError(b, err)
			}
		}
		return log.Synced(ctx)
	}
	if log, ok := c.Target.Log.(events.Chainer); ok && len(group) > 1 {
		return c.retry(ctx, func() error {
			outcomes, err := log.AppendChains(ctx, group)
			if i := slices.IndexFunc(outcomes, func(o events.Outcome) bool { return o.Err != nil }); i >= 0 {
				return appendError(group[i].Parts[0], outcomes[i].Err)
			}
			return err
		})
	}
	for _, a := range group {
		b := a.Parts[0]
		err := c.retry(ctx, func() error {
			_, err := c.Target.Log.Append(ctx, b.Stream, b.Want, b.Events...)
			return err
		})
		if err != nil {
			return appendError(b, err)
		}
	}
	return nil
}

func appendError(b events.Batch, err error) error {
	if errors.Is(err, events.ErrConflict) {
		return fmt.Errorf("%w; either another process writes to the target, or the source has lost events of this stream, "+
			"which `shardy audit replay` would show", err)
	}
	return fmt.Errorf("append to %q: %w", b.Stream, err)
}
