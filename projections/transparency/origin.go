package transparency

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// secondOrigin is appended to the origin of a log over which an earlier release may have signed a
// tree with foreign leaves. See the package comment.
const secondOrigin = "/2"

// The events of originStream keep the choice of the origin after the foreign records that caused it
// have been scavenged. They are system events, so they are leaves in no release.
const (
	originStream      = "deployment-origin"
	typeOriginChanged = "$OriginChanged" // the log has the second origin
	typeLogCopied     = "$LogCopied"     // no earlier release has read the preceding foreign records
)

// ownLeavesSince is the first rules version whose releases leave foreign records out of the tree.
const ownLeavesSince = 4

// An originWatch decides from the records of a log whether it needs the second origin.
type originWatch struct {
	changed   bool            // the log needs the second origin; never reset
	copiedAt  events.Position // position of the last typeLogCopied event
	foreignAt events.Position // position of the first foreign record, or 0
	earlier   bool            // the latest own record was written while an earlier release was running
}

// observe takes the next record, and reports whether it is Shardy's own or a gap.
func (w *originWatch) observe(r *events.Record) (own bool) {
	own = isOwn(r)
	if own {
		w.earlier = w.isEarlier(r)
	} else if w.foreignAt == 0 {
		w.foreignAt = r.Pos
	}
	if w.earlier && w.foreignAt != 0 && w.foreignAt <= r.Pos {
		w.changed = true
	}
	return own
}

// scan observes the log from its start, until the origin must change or done returns true. Unlike a
// tree, it also sees the settings of foreign streams whose records have all been scavenged.
func (w *originWatch) scan(ctx context.Context, log Log, done func(own bool) bool) error {
	// The empty prefix also matches system events.
	for r, err := range log.ReadAll(ctx, 0, events.Filter{Types: []string{""}}) {
		if err != nil {
			return fmt.Errorf("read the log: %w", err)
		}
		if strings.HasPrefix(r.Type, "$") && !projections.TrimsForeign(&r) {
			continue
		}
		if own := w.observe(&r); w.changed || done(own) {
			break
		}
	}
	return nil
}

// checkScavenged changes the origin of an empty tree if an earlier release may have signed foreign
// records that no longer exist.
func (t *Tree) checkScavenged(ctx context.Context) error {
	w := t.watch
	if err := w.scan(ctx, t.whole, func(own bool) bool { return own && !w.earlier }); err != nil || !w.changed {
		return err
	}
	return t.changeOrigin(ctx)
}

// isEarlier reports whether an earlier release may have been reading this log when r was written.
func (w *originWatch) isEarlier(r *events.Record) bool {
	// The tree that read the records of a gap has recorded any change of the origin that they caused.
	return r.Pos > w.copiedAt && !r.IsGap() && byEarlierRelease(r)
}

var rulesField = (&eventv1.Envelope{}).ProtoReflect().Descriptor().Fields().ByName("rules").Number()

// byEarlierRelease reports whether r was decided under rules that an earlier release knows. It
// avoids decoding the envelope, which contains the whole command.
func byEarlierRelease(r *events.Record) bool {
	for b := r.Meta; len(b) > 0; {
		field, wire, n := protowire.ConsumeTag(b)
		if n < 0 {
			break
		}
		b = b[n:]
		if field == rulesField && wire == protowire.VarintType {
			rules, _ := protowire.ConsumeVarint(b)
			return rules < ownLeavesSince
		}
		n = protowire.ConsumeFieldValue(field, wire, b)
		if n < 0 {
			break
		}
		b = b[n:]
	}
	return true
}

// readOrigin returns a watch for the start of the log that knows the events of originStream.
func readOrigin(ctx context.Context, log Log) (w originWatch, _ error) {
	for r, err := range logread.Optional(log, originStream).Records(ctx, events.Span{}) {
		switch {
		case err != nil:
			return w, fmt.Errorf("read %s: %w", originStream, err)
		case r.Type == typeOriginChanged:
			w.changed = true
		case r.Type == typeLogCopied:
			w.copiedAt = r.Pos
		}
	}
	return w, nil
}

// appendOrigin appends an event to originStream. Duplicates are harmless.
func appendOrigin(ctx context.Context, log Log, eventType string) error {
	writable, ok := log.(events.Log)
	if !ok {
		return fmt.Errorf("append to %s: %w", originStream, events.ErrUnsupported)
	}
	d := events.Draft{Type: eventType, JSON: true, Data: []byte("{}")}
	rand.Read(d.ID[:]) // never fails
	if _, err := writable.Append(ctx, originStream, events.Any, d); err != nil {
		return fmt.Errorf("append to %s: %w", originStream, err)
	}
	return nil
}

// CarryOrigin gives a copy of a log the origin of its source, regardless of the foreign records in
// either. Call it after the last record has been copied and before an orchestrator uses the copy.
// It reads the whole source, and may be repeated.
func CarryOrigin(ctx context.Context, source Log, target events.Log) error {
	w, err := readOrigin(ctx, source)
	if err != nil {
		return err
	}
	if err := w.scan(ctx, source, func(bool) bool { return false }); err != nil {
		return err
	}
	if w.changed {
		return appendOrigin(ctx, target, typeOriginChanged)
	}
	return appendOrigin(ctx, target, typeLogCopied)
}

// Origin returns the origin under which the tree signs its next checkpoint.
func (t *Tree) Origin() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.origin()
}

func (t *Tree) origin() string {
	if t.watch.changed {
		return t.opts.Origin + secondOrigin
	}
	return t.opts.Origin
}

// changeOrigin records in the log that it has the second origin, and only then uses that origin.
// The caller must not hold t.mu.
func (t *Tree) changeOrigin(ctx context.Context) error {
	if t.Origin() != t.opts.Origin {
		return nil
	}
	if err := appendOrigin(ctx, t.whole, typeOriginChanged); err != nil {
		return err
	}
	t.opts.Logger.Warn("checkpoints have a new origin, because an earlier release also signed the events of other applications",
		"origin", t.opts.Origin+secondOrigin, "before", t.opts.Origin)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.watch.changed = true
	return nil
}

// selectLeaves returns the records of batch that are leaves or gaps, and the state of the watch after the
// batch. It changes the origin if the batch requires that.
func (t *Tree) selectLeaves(ctx context.Context, batch []events.Record) ([]*events.Record, originWatch, error) {
	t.mu.Lock()
	w := t.watch
	applying := t.key != nil && !t.closed && t.stopped == nil
	t.mu.Unlock()
	leaves := make([]*events.Record, 0, len(batch))
	for i := range batch {
		if !t.opts.OwnStreams || w.observe(&batch[i]) {
			leaves = append(leaves, &batch[i])
		}
	}
	if w.changed && applying {
		return leaves, w, t.changeOrigin(ctx)
	}
	return leaves, w, nil
}
