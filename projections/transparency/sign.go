package transparency

import (
	"fmt"
	"time"
)

// signLoop writes and signs the tree whenever that is due, until Close is called.
func (t *Tree) signLoop() {
	defer close(t.ended)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		timer.Reset(t.step())
		select {
		case <-timer.C:
		case <-t.wake:
		case <-t.quit:
			return
		}
	}
}

// idleInterval is the time that signLoop sleeps when there is nothing to write or sign.
const idleInterval = time.Hour

// retryAfter is how long signLoop waits before it retries a failed write.
const retryAfter = time.Second

const (
	// pruningPause lets others take Tree.mu between two steps that remove tiles.
	pruningPause = time.Millisecond
	// retryPruningAfter is how long signLoop waits before it retries a failed removal.
	retryPruningAfter = time.Minute
)

// step writes, signs and prunes the tree if that is due, and returns the delay until the next step.
func (t *Tree) step() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped != nil {
		return idleInterval
	}
	wait := t.signIfDue()
	more, err := t.pruneTiles()
	switch {
	case err != nil:
		t.opts.Logger.Warn("cannot prune the Merkle tree; retrying", "error", err, "again_in", retryPruningAfter)
		return min(wait, retryPruningAfter)
	case more:
		return min(wait, pruningPause)
	}
	return wait
}

// signIfDue writes and signs the tree if that is due, and returns the delay until it may be. The caller must hold t.mu.
func (t *Tree) signIfDue() time.Duration {
	if t.dueSince.IsZero() {
		return idleInterval
	}
	fresh := t.live.size - max(t.signedSize(), t.written)
	if wait := t.opts.SignAfter - time.Since(t.dueSince); wait > 0 && fresh < t.opts.SignEvery {
		return wait
	}
	if err := t.flushAndSign(); err != nil {
		t.opts.Logger.Warn("cannot write the Merkle tree; retrying", "error", err, "again_in", retryAfter)
		return retryAfter
	}
	return idleInterval
}

// flushAndSign writes and signs all applied records.
func (t *Tree) flushAndSign() error {
	if err := t.write(); err != nil {
		return err
	}
	if err := t.writeScope(); err != nil {
		return err
	}
	if err := t.publishStored(); err != nil {
		return err
	}
	if err := t.sign(); err != nil {
		return err
	}
	t.dueSince = time.Time{}
	return nil
}

// write makes the applied records durable. Crash recovery depends on this order:
//
//  1. It writes the full tiles. The edge file does not cover them yet, so they are written again
//     after a crash.
//  2. It appends their positions after those that the edge file covers.
//  3. It replaces the edge file atomically. From then on, a restart resumes after these leaves.
//  4. Only then may pruneTiles remove the tiles that the new edge file does not need.
func (t *Tree) write() error {
	if err := t.moveToSuccessor(); err != nil {
		return err
	}
	if t.live.size == t.written && t.at == t.writtenAt {
		return nil
	}
	if err := t.dir.create(t.tiles); err != nil {
		return fmt.Errorf("write tiles: %w", err)
	}
	if first := t.written >> tileHeight; int64(len(t.positions)) > first {
		if err := t.dir.extend(positionsFile, 8*first, encodePositions(t.positions[first:])); err != nil {
			return fmt.Errorf("write positions: %w", err)
		}
	}
	if err := t.dir.replace(edgeFile, encodeEdge(t.live, t.at)); err != nil {
		return fmt.Errorf("write the edge file: %w", err)
	}
	t.firstTile.Store(t.live.firstTile)
	clear(t.tiles)
	t.tiles, t.written, t.writtenAt = t.tiles[:0], t.live.size, t.at
	return nil
}

// sign signs a checkpoint of the written tree if it has grown since the last one. It does nothing
// until the tree has been checked against all earlier checkpoints. The checkpoint is durable before
// it is published. After a crash between those two steps, the next start publishes it, so a
// different root can never be signed for the same size.
func (t *Tree) sign() error {
	if t.ahead != nil || t.checked < len(t.kept) || t.written <= t.signedSize() || t.written < t.heldSize() || t.written != t.live.size {
		return nil
	}
	if t.skipped > t.matched {
		return nil
	}
	c := Checkpoint{Origin: t.origin(), Size: t.live.size, Root: t.live.root()}
	signed, err := SignCheckpoint(c, t.key)
	if err != nil {
		return err
	}
	k := Kept{At: time.Now().UTC().Truncate(time.Second), Checkpoint: c, Signed: signed}
	entry := k.entry()
	if err := t.dir.extend(checkpointsFile, t.keptBytes, entry); err != nil {
		return fmt.Errorf("write the checkpoint: %w", err)
	}
	t.kept = append(t.kept, k)
	t.keptBytes += int64(len(entry))
	t.checked = len(t.kept)
	t.matched = c.Size
	t.unpublished = t.live.clone()
	if err := t.publishStored(); err != nil {
		return err
	}
	if err := t.pruneCheckpoints(); err != nil {
		t.opts.Logger.Warn("cannot prune old checkpoints", "error", err)
	}
	return nil
}

// publishStored publishes the latest stored checkpoint, if that is still to be done.
func (t *Tree) publishStored() error {
	if t.unpublished == nil {
		return nil
	}
	if err := t.recordSizes(); err != nil {
		return err
	}
	t.publish(t.kept[len(t.kept)-1], t.unpublished)
	t.unpublished = nil
	return nil
}

func (t *Tree) publish(k Kept, e *edge) {
	t.head.Store(&head{dir: t.dir, kept: k, edge: e, positions: t.positions[:e.size>>tileHeight]})
}

// pruneCheckpoints occasionally rewrites the checkpoints file without the entries that prune drops.
func (t *Tree) pruneCheckpoints() error {
	if len(t.kept)%pruneEvery != 0 {
		return nil
	}
	kept := prune(t.kept)
	if len(kept) == len(t.kept) {
		return nil
	}
	var b []byte
	for _, k := range kept {
		b = append(b, k.entry()...)
	}
	if err := t.dir.replace(checkpointsFile, b); err != nil {
		return err
	}
	t.kept, t.keptBytes, t.checked = kept, int64(len(b)), len(kept)
	return nil
}
