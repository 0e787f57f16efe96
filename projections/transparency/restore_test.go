package transparency

import (
	"crypto/ed25519"
	"errors"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestFrontierHasTheRootOfTheTree(t *testing.T) {
	var f Frontier
	var e edge
	for i := range 600 {
		if f.Root() != e.root() || f.Validate() != nil {
			t.Fatalf("the frontier of %d leaves has another root than the tree, or is invalid", i)
		}
		f.Add(leafOf(i))
		e.add(leafOf(i), nil)
	}
	if f.Size++; f.Validate() == nil {
		t.Error("a frontier with the wrong number of hashes is valid")
	}
}

// restore appends a restore that the given key signs.
func (l *sharedLog) restore(id byte, key ed25519.PrivateKey) *sharedLog {
	c := signAll(l.t, "", l, Options{}).Checkpoint
	c.Origin = RestoredOrigin(public(testKey(1)), []byte{id})
	signed, err := SignCheckpoint(c, key)
	check(l.t, err)
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte{id}), Rules: actors.Rules},
		[]events.Fact{&eventv1.DeploymentRestored{By: "anna", Id: []byte{id}, Checkpoint: signed}})
	check(l.t, err)
	_, err = l.Append(l.t.Context(), actors.RestoresAddress.Stream(), events.Any, drafts...)
	check(l.t, err)
	return l
}

func TestRestoredLogIsSignedUnderANewOrigin(t *testing.T) {
	dir := t.TempDir()
	original := newSharedLog(t).own(300, 4)
	kept := signAll(t, dir, original, ownOnly)
	lost := signAll(t, dir, original.own(50, 4), ownOnly)

	// The old tree stays in the directory. Foreign records after those of an earlier release would
	// otherwise cause the second origin.
	restored := newSharedLog(t).own(300, 4).restore(1, testKey(1)).foreign(1).own(49, 3)
	after := signAll(t, dir, restored, ownOnly)
	if c := after.Checkpoint; c.Origin != firstOrigin+"/restore-01" || c.Size != lost.Checkpoint.Size {
		t.Fatalf("signed %v after the restore", c)
	}
	if again := signAll(t, dir, restored.own(300, 4), ownOnly); again.Checkpoint.Origin != after.Checkpoint.Origin {
		t.Errorf("a restart has changed the origin to %s", again.Checkpoint.Origin)
	}
	if r := wantFindings(t, restored, dir, []Kept{kept, after}); len(r.Restores) != 1 || r.Restores[0].Kept != 300 || r.Checkpoints == 0 {
		t.Errorf("got %+v, want one restore and the checkpoints of its tree", r)
	}
	r := wantFindings(t, restored, dir, []Kept{kept, lost, after}, Lost)
	if f := r.Found[0]; f.Index != 300 || f.Count != 50 || !strings.Contains(f.Detail, "anna") || !r.Outside[0].Matches || !r.Outside[1].Lost || !r.Outside[2].Matches {
		t.Errorf("got %+v", r)
	}

	sibling := newSharedLog(t).own(300, 4).restore(2, testKey(1)).own(49, 4)
	wantFindings(t, sibling, "", []Kept{kept, after}, Lost)
}

func TestRestoreDoesNotHideAChange(t *testing.T) {
	dir := t.TempDir()
	log := newSharedLog(t).own(300, 4)
	before := signAll(t, dir, log, ownOnly)

	forged := newSharedLog(t).own(200, 4).restore(1, testKey(2))
	tree := open(t, dir, forged, ownOnly)
	if err := tree.Err(); !errors.Is(err, ErrHistory) {
		t.Errorf("after a restore that another key has signed, the tree reports %v", err)
	}
	check(t, tree.Close())
	wantFindings(t, forged, "", []Kept{before}, Outside, Signature)

	log.restore(1, testKey(1)).gone = func(r *events.Record) bool { return r.Rev == 7 }
	wantFindings(t, log, "", nil, Outside)
	tree = open(t, "", log, ownOnly)
	if err := feed(t, tree, log); !errors.Is(err, ErrHistory) {
		t.Errorf("the tree accepts a log that differs from the one that was restored: %v", err)
	}
}
