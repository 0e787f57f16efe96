package transparency

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"strings"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
)

// These are the contents of the scope file. Both state that the tree has no foreign leaves. A tree
// without the file may have been written by an earlier release.
const (
	scopeOwn    = "own streams\n"
	scopeShared = "own streams of a shared log\n" // the tree has skipped a foreign record
)

// ownLog is a log whose ReadAll omits foreign records.
type ownLog struct{ Log }

func (l ownLog) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.ReadAll(ctx, after, f) {
			if (err != nil || isOwn(&r)) && !yield(r, err) {
				return
			}
		}
	}
}

// isOwn reports whether r is in one of Shardy's streams, or stands for such records.
func isOwn(r *events.Record) bool { return rooms.Owns(r.Stream) || r.IsGap() }

// surveyedLog is a log whose ReadAll adds all records to a survey.
type surveyedLog struct {
	Log
	survey *projections.Survey
}

func (l surveyedLog) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return l.survey.Read(ctx, l.Log, after, f)
}

// currentTree returns the storage of the newest tree in dir, and the content of its scope file,
// which is empty if there is none.
func currentTree(dir storage) (_ storage, scope string, _ error) {
	for _, d := range []storage{successor{dir}, dir} {
		if b, err := d.read(scopeFile); !errors.Is(err, fs.ErrNotExist) {
			return d, string(b), err
		}
	}
	return dir, "", nil
}

// writeScope updates the scope file. It waits until no earlier release is running, because until
// then a rollback can still add foreign leaves to the tree. The caller must hold t.mu.
func (t *Tree) writeScope() error {
	scope := scopeOwn
	if at := t.watch.foreignAt; at != 0 && at <= t.writtenAt {
		scope = scopeShared
	}
	if !t.opts.OwnStreams || t.watch.earlier || t.written == 0 || t.scope == scope {
		return nil
	}
	if err := t.dir.replace(scopeFile, []byte(scope)); err != nil {
		return fmt.Errorf("write the scope file: %w", err)
	}
	t.scope = scope
	return nil
}

// loadScope chooses the tree's storage, its origin and the records that are its leaves.
func (t *Tree) loadScope(ctx context.Context) (err error) {
	if !t.opts.OwnStreams {
		return nil
	}
	if t.dir, t.scope, err = currentTree(t.dir); err != nil {
		return err
	}
	t.log = ownLog{t.whole}
	// Damaged files are left to load, which reports them.
	s, _ := readStored(t.dir)
	if t.key == nil {
		if t.scope == "" {
			if _, err := t.lastLeaf(ctx, t.whole, s); err == nil {
				t.log = t.whole // The tree of an earlier release still proves its records.
			}
		}
		return nil
	}
	kept, _, err := readKept(t.dir, t.key.Public().(ed25519.PublicKey))
	if err != nil {
		return nil
	}
	if t.watch, err = readOrigin(ctx, t.whole); err != nil {
		return err
	}
	if t.scope == scopeShared {
		t.watch.foreignAt = 1
	}
	_, replaced := t.dir.(successor)
	if n := len(kept); replaced || n > 0 && strings.HasSuffix(kept[n-1].Checkpoint.Origin, secondOrigin) {
		if err := t.changeOrigin(ctx); err != nil { // A restored log may lack the event.
			return err
		}
	}
	if t.scope != "" {
		return nil
	}
	if s.edge.size == 0 && len(kept) == 0 {
		return t.checkScavenged(ctx)
	}
	if err = t.takeOver(ctx, s, kept); errors.Is(err, events.ErrCorrupt) {
		t.stop(err)
		return nil
	}
	return err
}

// takeOver examines a tree that an earlier release may have written, and starts its successor if it
// has foreign leaves. The log must still match the old tree, because otherwise a foreign record
// would be enough to hide a change.
func (t *Tree) takeOver(ctx context.Context, s *storedTree, kept []Kept) error {
	t.opts.Logger.Info("reading the whole log to find out whether the Merkle tree covers the events of other applications")
	var survey projections.Survey
	w := t.watch
	for r, err := range survey.Read(ctx, t.whole, 0, events.Filter{}) {
		if err != nil {
			return fmt.Errorf("read the log: %w", err)
		}
		w.observe(&r)
	}
	t.watch.foreignAt = w.foreignAt
	if !isShared(&survey) {
		return nil
	}
	// The leaves of a gap are numbered without foreign records, so a tree that has some cannot be compared with such a
	// log. It then fails the comparison that every tree gets.
	if horizon, err := ReadHorizon(ctx, t.whole); err != nil || horizon != nil {
		return err
	}
	heads := headsOf(s, kept)
	own, err := rootsAt(ctx, t.log, heads, nil)
	if err != nil {
		return err
	}
	if worst(own) == intact {
		if w.changed {
			return t.changeOrigin(ctx)
		}
		return nil
	}
	outcomes, err := checkWithForeign(ctx, t.whole, s, heads, &survey)
	switch {
	case err != nil:
		return err
	case worst(outcomes) == contradicted && len(kept) > 0:
		t.stop(fmt.Errorf("%w, with or without the events of other applications; `shardy audit verify` names the records", ErrHistory))
		return nil
	case worst(outcomes) == scavenged:
		t.opts.Logger.Error("the checkpoints of an earlier release can no longer be verified: " + scavengedDetail)
	}
	if err := t.changeOrigin(ctx); err != nil {
		return err
	}
	return t.startSuccessor()
}
