package storage

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Kept describes a log that is about to continue from a backup.
type Kept struct {
	Tree transparency.Frontier

	key        ed25519.PrivateKey
	restores   []transparency.Restore
	unmatched  []published // by ascending size
	matched    int64       // the size of the largest checkpoint that matches
	shared     bool        // the log has events of other applications
	restored   bool        // its last event records a restore
	lostOrigin string      // of the checkpoint that the last restore has recorded as lost
}

type published struct {
	checkpoint.Head
	signed   []byte
	compared bool // the tree has had its size
}

// Measure reads the whole log, and compares it with signed checkpoints. It ignores those of other keys, and
// those from before a restore that the log records. One that ends within dropped history counts as matched only if a
// later one matches.
func Measure(ctx context.Context, log events.Log, key ed25519.PrivateKey, checkpoints [][]byte) (_ *Kept, err error) {
	public := key.Public().(ed25519.PublicKey)
	k := &Kept{key: key}
	if k.restores, _, err = transparency.Restores(ctx, log, public); err != nil {
		return nil, err
	}
	for _, signed := range checkpoints {
		if head, err := checkpoint.Open(signed, public); err == nil && !k.superseded(head.Origin) {
			k.unmatched = append(k.unmatched, published{Head: head, signed: signed})
		}
	}
	slices.SortFunc(k.unmatched, func(a, b published) int { return cmp.Compare(a.Size, b.Size) })
	compare := k.compare
	for r, err := range log.ReadAll(ctx, 0, events.Filter{}) {
		if err == nil && !inTree(&r) {
			k.shared = true
			continue
		}
		if err == nil {
			err = k.Tree.AddRecord(&r, compare)
		}
		if err != nil {
			return nil, fmt.Errorf("read the log: %w", err)
		}
		k.restored = r.Stream == actors.RestoresAddress.Stream() && len(k.restores) > 0
		if k.restored {
			fact, _ := events.Decode(r) // A malformed record names no checkpoint.
			f, _ := fact.(*eventv1.DeploymentRestored)
			lost, _ := checkpoint.Read(f.GetPublished()) // There may be none.
			k.lostOrigin = lost.Origin
		}
	}
	k.unmatched = slices.DeleteFunc(k.unmatched, func(p published) bool { return !p.compared && p.Size < k.matched })
	return k, nil
}

// inTree reports whether a record is a leaf of the Merkle tree, or a gap.
func inTree(r *events.Record) bool { return rooms.Owns(r.Stream) || r.IsGap() }

// compare compares the tree with the checkpoints of its size.
func (k *Kept) compare() {
	for i := len(k.unmatched) - 1; i >= 0; i-- {
		p := &k.unmatched[i]
		if p.Size != k.Tree.Size {
			continue
		}
		p.compared = true
		if p.Root == k.Tree.Root() {
			k.matched = p.Size
			k.unmatched = slices.Delete(k.unmatched, i, i+1)
		}
	}
}

// superseded reports whether one of the log's restores has replaced an origin.
func (k *Kept) superseded(origin string) bool {
	if len(k.restores) == 0 {
		return false
	}
	earlier := k.restores[:len(k.restores)-1]
	return !strings.HasPrefix(origin, transparency.RestoredOrigin(k.key.Public().(ed25519.PublicKey), nil)) ||
		slices.ContainsFunc(earlier, func(r transparency.Restore) bool { return r.Origin == origin })
}

// Record appends the restore to the measured log, which gives its checkpoints a new origin. The fact about
// has the user, the reason and the backup. No orchestrator may be running.
func (k *Kept) Record(ctx context.Context, log events.Log, about *eventv1.DeploymentRestored) (_ transparency.Restore, err error) {
	public, root := k.key.Public().(ed25519.PublicKey), k.Tree.Root()
	f := proto.CloneOf(about)
	f.Id, f.Size, f.Root = make([]byte, 8), uint64(k.Tree.Size), root[:]
	rand.Read(f.Id) // never fails
	head := checkpoint.Head{Origin: transparency.RestoredOrigin(public, f.Id), Size: k.Tree.Size, Root: root}
	if f.Checkpoint, err = checkpoint.Sign(head, k.key); err != nil {
		return transparency.Restore{}, err
	}
	if n := len(k.unmatched); n > 0 {
		f.Published, f.PublishedSize = k.unmatched[n-1].signed, uint64(k.unmatched[n-1].Size)
	}
	command := &eventv1.Command{
		AtUs: time.Now().UnixMicro(),
		Kind: &eventv1.Command_RestoreDeployment{RestoreDeployment: &eventv1.RestoreDeployment{Restore: f}},
	}
	if err := appendDecision(ctx, log, actors.RestoresAddress, events.Any, f.Id, command); err != nil {
		return transparency.Restore{}, fmt.Errorf("record the restore: %w", err)
	}
	f.AtUs = command.AtUs
	return transparency.OpenRestore(f, public)
}

// RecordLoss records a restore if the log lacks events that the data directory or the bucket have seen, or
// contradicts one of their checkpoints. Otherwise it returns nil. Call it before Adopt, which discards that
// evidence. A loss is recorded once, however many data directories have noticed it. The key is nil if the data
// directory has none. RecordLoss refuses a loss that it cannot record with the deployment's key.
func (s Stores) RecordLoss(ctx context.Context, key ed25519.PrivateKey, by string) (*transparency.Restore, error) {
	o, err := s.observe(ctx)
	if err != nil {
		return nil, err
	}
	last, err := LastEvent(ctx, s.Log, 0)
	if err != nil {
		return nil, err
	}
	if _, err := o.adoptable(last.Pos == 0); err != nil {
		return nil, err
	}
	if err := s.checkKey(ctx, key, o.lostByBucket != events.Bookmark{}); err != nil || key == nil {
		return nil, err
	}
	// A damaged copy is no reason to refuse, because Adopt is the remedy for it.
	known, _ := s.Published(ctx)
	stored, err := s.lastInTree(ctx, key)
	if err != nil {
		return nil, err
	}
	k, err := Measure(ctx, s.Log, key, append(known, stored))
	if err != nil {
		return nil, err
	}
	contradicted := slices.ContainsFunc(k.unmatched, func(p published) bool {
		if len(k.restores) > 0 {
			return !k.restored || p.Origin != k.lostOrigin
		}
		// The tree of an earlier release may have the events of other applications as leaves.
		return !k.shared || slices.ContainsFunc(known, func(signed []byte) bool { return bytes.Equal(signed, p.signed) })
	})
	if !contradicted && (k.restored || !o.shorter()) {
		return nil, nil
	}
	r, err := k.Record(ctx, s.Log, &eventv1.DeploymentRestored{By: by})
	return &r, err
}

// checkKey refuses a missing or another key if the bucket shows a loss through its checkpoint or, as lost reports,
// its bookmark. The holders of the deployment's key would ignore the restore, and sign under their old origin.
func (s Stores) checkKey(ctx context.Context, key ed25519.PrivateKey, lost bool) error {
	signed, err := readMarker(ctx, s.Bucket, CheckpointFile, func(data []byte) ([]byte, error) { return data, nil })
	if err != nil {
		return err
	}
	head, err := checkpoint.Read(signed)
	readable := err == nil // Adopt is the remedy for a damaged copy.
	if key != nil {
		if _, err := checkpoint.Open(signed, key.Public().(ed25519.PublicKey)); err == nil || !readable {
			return nil
		}
	}
	if readable && !lost {
		if lost, err = lacks(ctx, s.Log, head); err != nil {
			return err
		}
	}
	if !lost {
		return nil
	}
	return fmt.Errorf("%w: the log has lost events, and %s lacks the deployment's key, which must sign the record of that. Copy the deployment's "+
		"*.key files there first. Only if they are lost, create a key with `shardy genesis key --data-dir %s` and remove %s from the blob store",
		ErrMismatch, s.Dir, safetext.QuoteShell(s.Dir), CheckpointFile)
}

// lacks reports whether the log cannot be shown to begin with the events of a checkpoint.
func lacks(ctx context.Context, log events.Log, head checkpoint.Head) (bool, error) {
	var tree transparency.Frontier
	matches := false
	compare := func() { matches = matches || tree.Size == head.Size && tree.Root() == head.Root }
	compare()
	for r, err := range log.ReadAll(ctx, 0, events.Filter{}) {
		if err == nil && tree.Size >= head.Size {
			break
		}
		if err == nil && inTree(&r) {
			err = tree.AddRecord(&r, compare)
		}
		if err != nil {
			return false, fmt.Errorf("read the log: %w", err)
		}
	}
	return !matches, nil
}

// lastInTree returns the last checkpoint of the tree that an orchestrator would continue with this log. It returns
// nil if that tree is missing or damaged.
func (s Stores) lastInTree(ctx context.Context, key ed25519.PrivateKey) ([]byte, error) {
	restores, _, err := transparency.Restores(ctx, s.Log, key.Public().(ed25519.PublicKey))
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(s.Dir, TreeDir)
	if n := len(restores); n > 0 {
		dir = filepath.Join(dir, path.Base(restores[n-1].Origin))
	}
	if kept, _ := transparency.ReadCheckpoints(dir, nil); len(kept) > 0 {
		return kept[len(kept)-1].Signed, nil
	}
	return nil, nil
}
