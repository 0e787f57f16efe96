package logcopy

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A gap cannot be appended. The target gets placeholders instead, which a drop then replaces. The last placeholder of
// a gap has its data. Fillers precede that if the base needs several positions within the gap.
const (
	placeholderStream = "$shardy-placeholders"
	placeholderType   = "$GapPlaceholder"
	fillerType        = "$GapFiller"
)

// maxPlaceholderBytes is the size, as size counts it, at which the placeholders are replaced.
const maxPlaceholderBytes = 8 << 20

var horizonMoved = events.TypeOf(new(eventv1.HorizonMoved))

// DropNumber returns the number of the drop that a record announces, or 0.
func DropNumber(r *events.Record) uint64 {
	if r.Type != horizonMoved || r.Stream != actors.HorizonAddress.Stream() {
		return 0
	}
	return r.Rev + 1
}

// Leaves returns the number of leaves of the Merkle tree for which one of the product's events or a gap stands.
func Leaves(r *events.Record) (int64, error) {
	if !r.IsGap() {
		return 1, nil
	}
	gap, _, err := transparency.ParseGap(r.Data)
	return gap.Leaves, err
}

// CheckDropper refuses a target from which history cannot be dropped.
func CheckDropper(ctx context.Context, target Side, source string) error {
	err := events.ErrUnsupported
	switch log := target.Log.(type) {
	case interface{ CheckDrop(context.Context) error }:
		err = log.CheckDrop(ctx)
	case events.Dropper:
		return nil
	}
	if errors.Is(err, events.ErrUnsupported) {
		return refuse("history was dropped from the deployment in %s, which %s does not support. "+
			"Use the local log, or a Shardy log server of this release", source, target.Name)
	}
	return err
}

// CheckDrops refuses a target that cannot repeat one of the drops among some records, or cannot begin a dropped stream
// again. For such a target, it holds the names of all dropped jobs and pipelines in memory.
func CheckDrops(target Side, source string, records iter.Seq2[events.Record, error]) error {
	if !horizon.IsPermanent(target.Log) {
		return nil
	}
	dropped := map[string]bool{}
	for r, err := range records {
		if err != nil {
			return err
		}
		if dropped[r.Stream] {
			return refuse("%s has work that ran again after it was dropped (%s), but %s cannot use the name of a dropped "+
				"stream again. Use the local log, or a Shardy log server", source, r.Stream, target.Name)
		}
		if !r.IsGap() && DropNumber(&r) == 0 {
			continue
		}
		fact, _ := events.Decode(r) // The repetition reports a malformed fact.
		moved, _ := fact.(*eventv1.HorizonMoved)
		if r.IsGap() || horizon.CheckPermanent(moved) != nil {
			return refuse("%s has drops of history that %s cannot repeat, because it takes only a whole history, and keeps "+
				"uploads and visitors. Use the local log, or a Shardy log server", source, target.Name)
		}
		for _, id := range moved.GetJobs() {
			dropped[actors.JobAddress(id).Stream()] = true
		}
		for _, stream := range moved.GetStreams() {
			dropped[stream] = true
		}
	}
	return nil
}

func (c *copier) checkDropper(ctx context.Context) error {
	return c.retry(ctx, func() error { return CheckDropper(ctx, c.Target, c.Source.Name) })
}

// A sourceBase is the base of a source that has gaps, and the state of its transfer. The steps are:
//
//  1. A drop gives the target a base without a position, and makes the truncated streams begin at their revisions.
//  2. The events are appended, and further drops replace the placeholders among them.
//  3. Before the fact that has announced the base is appended, a drop gives the target the base with its own positions.
//
// All these drops have the number of the base, and can be repeated.
type sourceBase struct {
	*eventv1.HistoryBase // nil if the source has no gaps
	records              [][]byte
	positions            []events.Position // those that it mentions, in ascending order
	// source yields the product's events and the gaps from the beginning, with the positions that the base refers to.
	source iter.Seq2[events.Record, error]

	nextPlaceholder  uint64 // a revision
	placeholderBytes int    // since the placeholders were last replaced
}

// setBase prepares the transfer of a base, given its records. There are none if the source has no gaps.
func (c *copier) setBase(ctx context.Context, records [][]byte, source iter.Seq2[events.Record, error]) error {
	base, _, err := logread.DecodeBase(records)
	if err != nil || base == nil {
		return err
	}
	b := sourceBase{HistoryBase: base, records: records, source: source}
	_, err = horizon.MapPositions(records, func(pos events.Position) events.Position {
		b.positions = append(b.positions, pos)
		return pos
	})
	if errors.Is(err, events.ErrUnsupported) {
		return refuse("%v. Use the release that has written %s", err, c.Source.Name)
	}
	if err != nil {
		return err
	}
	slices.Sort(b.positions)
	b.positions = slices.Compact(b.positions)
	c.base = b
	if horizon.IsPermanent(c.Target.Log) { // Its streams cannot begin at a later revision.
		return refuse("%s lacks the events that were dropped from it, and %s can take only a whole history. "+
			"Use the local log or a Shardy log server, or restore a backup that has all events", c.Source.Name, c.Target.Name)
	}
	return c.checkDropper(ctx)
}

// targetBase returns the description of the target's latest drop, or nil.
func (c *copier) targetBase(ctx context.Context) (base *eventv1.HistoryBase, err error) {
	err = c.retry(ctx, func() (err error) {
		base, err = logread.Horizon(ctx, c.Target.Log)
		return err
	})
	return base, err
}

// dropInTarget makes a drop with the number of the source's base. Without a base, it keeps the unfinished one.
func (c *copier) dropInTarget(ctx context.Context, d events.Drop) (err error) {
	d.Number = c.base.Number
	if d.Base == nil {
		d.Base, err = logread.EncodeBase(&eventv1.HistoryBase{Number: d.Number}, nil)
	}
	if err != nil {
		return err
	}
	return c.Target.Log.(events.Dropper).Drop(ctx, d) // setBase has checked the type.
}

// resumeBase replaces the placeholders that an interrupted run has left, so that the target is a prefix of the source.
func (c *copier) resumeBase(ctx context.Context) error {
	if c.base.HistoryBase == nil {
		return nil
	}
	present, err := c.targetBase(ctx)
	if err != nil || present.GetNumber() != c.base.Number {
		return err
	}
	return c.replacePlaceholders(ctx)
}

// beginBase takes the first step, unless the target has a base.
func (c *copier) beginBase(ctx context.Context) error {
	if c.base.HistoryBase == nil {
		return nil
	}
	cuts, err := c.truncations()
	if err != nil {
		return err
	}
	return c.retry(ctx, func() error {
		present, err := logread.Horizon(ctx, c.Target.Log)
		if err != nil || present != nil {
			return err
		}
		return c.dropInTarget(ctx, events.Drop{Cuts: cuts})
	})
}

// truncations returns a cut for each of the source's streams whose beginning was dropped. It holds the names of all
// streams in memory that may be truncated.
func (c *copier) truncations() (cuts []events.Cut, _ error) {
	seen := map[string]bool{}
	for r, err := range c.base.source {
		if err != nil {
			return nil, err
		}
		if _, ok := catalog.TruncatedBefore(r.Stream); ok && !seen[r.Stream] {
			stream := strings.Clone(r.Stream)
			seen[stream] = true
			if r.Rev > 0 {
				cuts = append(cuts, events.Cut{Stream: stream, Keep: r.Rev})
			}
		}
		if DropNumber(&r) == c.base.Number {
			return cuts, nil
		}
	}
	return nil, fmt.Errorf("%w: %s lacks the fact that announces drop %d", events.ErrCorrupt, c.Source.Name, c.base.Number)
}

// within returns the positions of the base that follow one position, up to and including another.
func (b *sourceBase) within(after, last events.Position) []events.Position {
	from, _ := slices.BinarySearch(b.positions, after+1)
	to, _ := slices.BinarySearch(b.positions, last+1)
	return b.positions[from:max(from, to)]
}

// placeholders returns the records that stand for a gap, which follows a position of the source.
func (b *sourceBase) placeholders(gap *events.Record, after events.Position) []events.Record {
	all := make([]events.Record, max(1, len(b.within(after, gap.Pos))))
	for i := range all {
		id := events.NewCommandID(gap.ID[:], binary.BigEndian.AppendUint64(nil, b.nextPlaceholder)).Event(0)
		all[i] = events.Record{Draft: events.Draft{ID: id, Type: fillerType}, Stream: placeholderStream, Rev: b.nextPlaceholder}
		if i == len(all)-1 {
			all[i].Type = placeholderType
			all[i].Data = gap.Data
		}
		b.nextPlaceholder++
		b.placeholderBytes += size(&all[i])
	}
	return all
}

// replacePlaceholders turns the target's placeholders into gaps. If a run has ended after the fillers of a gap, they
// stay until its placeholder follows.
func (c *copier) replacePlaceholders(ctx context.Context) error {
	return c.retry(ctx, func() error {
		var gaps []events.Gap
		var first events.Position // of the next gap, or 0
		var next, keep uint64
		for r, err := range logread.Optional(c.Target.Log, placeholderStream).Records(ctx, events.Span{}) {
			if err != nil {
				return err
			}
			next = r.Rev + 1
			if first == 0 {
				first = r.Pos
			}
			if r.Type == placeholderType {
				gaps = append(gaps, events.Gap{After: first - 1, Last: r.Pos, Time: time.UnixMicro(c.base.BeforeUs), Data: r.Data})
				first = 0
				keep = next
			}
		}
		c.base.placeholderBytes = 0
		c.base.nextPlaceholder = next
		if keep == next {
			c.base.nextPlaceholder = 0
		}
		if len(gaps) == 0 {
			return nil
		}
		return c.dropInTarget(ctx, events.Drop{Gaps: gaps, Cuts: []events.Cut{{Stream: placeholderStream, Keep: keep, Whole: keep == next}}})
	})
}

// finishBase takes the last step.
func (c *copier) finishBase(ctx context.Context) error {
	if err := c.replacePlaceholders(ctx); err != nil {
		return err
	}
	inTarget, err := c.targetPositions(ctx)
	if err != nil {
		return err
	}
	records, err := horizon.MapPositions(c.base.records, func(pos events.Position) events.Position { return inTarget[pos] })
	if err != nil {
		return err
	}
	return c.retry(ctx, func() error { return c.dropInTarget(ctx, events.Drop{Base: records}) })
}

// targetPositions returns the target's position for each one that the base mentions.
func (c *copier) targetPositions(ctx context.Context) (map[events.Position]events.Position, error) {
	target, stop := iter.Pull2(c.treeRecords(ctx, c.Target, 0))
	defer stop()
	found := make(map[events.Position]events.Position, len(c.base.positions))
	var after events.Position
	for r, err := range c.base.source {
		if err != nil {
			return nil, err
		}
		there, err := pull(target, c.Target)
		if err != nil {
			return nil, err
		}
		within := c.base.within(after, r.Pos)
		if there == nil || !same(&r, there) || !r.IsGap() && len(within) > 0 && within[0] != r.Pos {
			break
		}
		for i, pos := range within {
			found[pos] = there.Pos - events.Position(len(within)-1-i)
		}
		if len(found) == len(c.base.positions) {
			return found, nil
		}
		after = r.Pos
	}
	return nil, fmt.Errorf("%w: the base of the history in %s does not match the events", events.ErrCorrupt, c.Source.Name)
}

// repeatDrop appends the announcement of a drop that follows the source's base, and makes that drop.
func (c *copier) repeatDrop(ctx context.Context, announcement events.Record) error {
	if c.horizon == nil {
		if err := c.checkDropper(ctx); err != nil {
			return err
		}
		c.horizon = horizon.New(c.Target.Log.(horizon.Log), slog.New(slog.DiscardHandler))
	}
	return c.retry(ctx, func() error {
		if err := horizon.Finish(ctx, c.Target.Log); err != nil {
			return err
		}
		base, err := logread.Horizon(ctx, c.Target.Log)
		if err != nil || base.GetNumber() == DropNumber(&announcement) { // An attempt may have lost only its answer.
			return err
		}
		return c.horizon.Repeat(ctx, announcement)
	})
}

// readBase prepares the transfer of the source log's base, and refuses a target whose history ends elsewhere.
func (c *copier) readBase(ctx context.Context) error {
	var records [][]byte
	err := c.retry(ctx, func() error {
		records = nil
		for r, err := range logread.Optional(c.Source.Log, events.BaseStream).Records(ctx, events.Span{}) {
			if err != nil {
				return err
			}
			records = append(records, r.Data)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return c.setBase(ctx, records, c.treeRecords(ctx, c.Source, 0))
}

// checkTargetBase refuses a target that would have to repeat drops. Their facts may be gone from the source, as may the
// events that the target lacks.
func (c *copier) checkTargetBase(ctx context.Context, p prefix, remedy string) error {
	base, err := c.targetBase(ctx)
	switch {
	case err != nil:
		return err
	case base.GetNumber() > c.base.GetNumber():
		return refuse("more history was dropped from %s than from the source. Check the direction of the copy", c.Target.Name)
	case base.GetNumber() < c.base.GetNumber() && (base != nil || p.events > 0):
		return refuse("history was dropped from %s since %s had its events, so the copy needs an empty target. %s",
			c.Source.Name, c.Target.Name, remedy)
	}
	return nil
}

// inTree reports whether a record is one of the product's events, or a gap.
func inTree(r *events.Record) bool { return rooms.Owns(r.Stream) || r.IsGap() }
