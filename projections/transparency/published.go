package transparency

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"
)

// afterRestore is the remedy for a log that contradicts a published checkpoint.
const afterRestore = "Use the current log. If you restored it from a backup on purpose, stop all orchestrators and run `shardy log adopt`"

// HoldPublished makes the tree sign only what extends a checkpoint that this deployment has
// published and stored outside the tree's directory. Call it before the first Apply. It ignores a
// checkpoint of another key.
//
// A shorter tree signs nothing. That is an error only once it has applied the whole log: [Tree.Err]
// then returns ErrAhead. A tree with another root stops with ErrHistory. HoldPublished returns an
// error, and stops the tree, only if it cannot make the comparison. A checkpoint that ends within a
// dropped subtree suspends signing, with ErrGone, unless a later stored or published one matches.
func (t *Tree) HoldPublished(ctx context.Context, signed []byte) error {
	if t.key == nil {
		return ErrReadOnly
	}
	c, err := OpenCheckpoint(signed, t.key.Public().(ed25519.PublicKey))
	if errors.Is(err, ErrSignature) {
		return nil
	}
	if err == nil {
		err = t.holdPublished(ctx, c)
	}
	if err != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.stop(err)
	}
	if errors.Is(err, ErrHistory) {
		return nil
	}
	return err
}

func (t *Tree) holdPublished(ctx context.Context, c Checkpoint) error {
	end, err := t.whole.Head(ctx)
	if err == nil && t.opts.OwnStreams && strings.HasSuffix(c.Origin, secondOrigin) {
		err = t.changeOrigin(ctx)
	}
	if err != nil {
		return err
	}
	t.mu.Lock()
	t.held, t.heldUntil = append(t.held, c), end
	t.reportShort()
	s := &storedTree{dir: t.dir, edge: t.live.clone(), positions: t.positions, at: t.at}
	compare := t.stopped == nil && c.Size <= s.edge.size
	t.mu.Unlock()
	if !compare {
		return nil
	}
	differs, err := t.compareStored(ctx, s, c)
	if differs {
		return publishedMismatch(c.Size)
	}
	return err
}

func publishedMismatch(size int64) error {
	return fmt.Errorf("%w: the published checkpoint of %d leaves has a different root. %s", ErrHistory, size, afterRestore)
}

// errSkipped is the error for a checkpoint that ends within a dropped subtree, and that no later one vouches for.
func errSkipped(size int64) error {
	return fmt.Errorf("the checkpoint of %d leaves cannot be compared, and no later one is known: %w. Start this orchestrator again when "+
		"another one has published a checkpoint. If there is no other, verify the checkpoint against the backup and run `shardy log adopt`", size, ErrGone)
}

// heldSize returns the size of the largest published checkpoint. The caller must hold t.mu.
func (t *Tree) heldSize() (size int64) {
	for _, c := range t.held {
		size = max(size, c.Size)
	}
	return size
}

// shortError returns an ErrAhead if the tree has applied the whole log and is still shorter than a
// published checkpoint. It returns an ErrGone if the tree could not be compared with the largest
// checkpoint that it knows. The caller must hold t.mu.
func (t *Tree) shortError() error {
	if t.skipped > t.matched && t.live.size >= max(t.signedSize(), t.heldSize()) {
		return errSkipped(t.skipped)
	}
	if t.at < t.heldUntil || t.live.size >= t.heldSize() {
		return nil
	}
	return fmt.Errorf("%w: it has %d records, but a checkpoint of %d was published. %s", ErrAhead, t.live.size, t.heldSize(), afterRestore)
}

// reportShort logs the result of shortError once. The caller must hold t.mu.
func (t *Tree) reportShort() {
	if err := t.shortError(); err != nil && !t.reportedShort {
		t.reportedShort = true
		t.opts.Logger.Error("no checkpoints will be signed", "error", err)
	}
}
