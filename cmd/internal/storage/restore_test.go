package storage

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

var serverKey = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32))

// signNext appends an event, and stores a checkpoint of the log in the data directory and the bucket.
func signNext(t *testing.T, s Stores, origin string) {
	_, err := s.Log.Append(t.Context(), "shard-1", events.Any, eventstest.Draft("A"))
	must(t, err)
	k, err := Measure(t.Context(), s.Log, serverKey, nil)
	must(t, err)
	signed, err := checkpoint.Sign(checkpoint.Head{Origin: origin, Size: k.Tree.Size, Root: k.Tree.Root()}, serverKey)
	must(t, err)
	must(t, errors.Join(os.WriteFile(filepath.Join(s.Dir, CheckpointFile), signed, 0o600), s.Bucket.WriteMarker(t.Context(), CheckpointFile, signed)))
}

func adopt(t *testing.T, s Stores) *transparency.Restore {
	t.Helper()
	r, err := s.RecordLoss(t.Context(), serverKey, "anna")
	must(t, err)
	_, err = s.Adopt(t.Context())
	must(t, err)
	return r
}

// restoredStores returns stores whose log ends with a restore, and the origin of that.
func restoredStores(t *testing.T) (Stores, string) {
	s := used(t)
	backup := copyOf(t, s.Log)
	must(t, serve(t, s))
	s.Log = backup
	return s, adopt(t, s).Origin
}

func TestLossIsNotAdoptedWithoutTheKey(t *testing.T) {
	for _, bookmarked := range []bool{false, true} {
		s := used(t)
		backup := copyOf(t, s.Log)
		if bookmarked {
			must(t, serve(t, s))
		}
		signNext(t, s, transparency.Origin(serverKey.Public().(ed25519.PublicKey)))
		s.Dir = t.TempDir()
		older := s
		older.Log = backup
		for _, key := range []ed25519.PrivateKey{nil, ed25519.NewKeyFromSeed(make([]byte, 32))} {
			if r, err := s.RecordLoss(t.Context(), key, "anna"); r != nil || err != nil {
				t.Errorf("without a loss, got %v, %v", r, err)
			}
			if r, err := older.RecordLoss(t.Context(), key, "anna"); !errors.Is(err, ErrMismatch) || !strings.Contains(err.Error(), "*.key") {
				t.Errorf("after a loss, got %v, %v", r, err)
			}
		}
		if adopt(t, older) == nil {
			t.Error("the loss was not recorded with the deployment's key")
		}
	}
}

func TestEachReturnToACopyGetsANewOriginOnce(t *testing.T) {
	s, origin := restoredStores(t)
	backup := copyOf(t, s.Log)
	for i := range 3 {
		signNext(t, s, origin)
		signed, err := os.ReadFile(filepath.Join(s.Dir, CheckpointFile))
		must(t, err)
		s.Log = copyOf(t, backup)
		r := adopt(t, s)
		if r == nil {
			t.Fatalf("return %d was not recorded", i+1)
		}
		origin = r.Origin
		member := s
		member.Dir = t.TempDir()
		must(t, os.WriteFile(filepath.Join(member.Dir, CheckpointFile), signed, 0o600))
		if adopt(t, member) != nil {
			t.Fatalf("return %d was recorded again for another data directory", i+1)
		}
	}
}

func TestTreeOfARestoredLogShowsALoss(t *testing.T) {
	s, _ := restoredStores(t)
	backup := copyOf(t, s.Log)
	_, err := s.Log.Append(t.Context(), "shard-1", events.Any, eventstest.Draft("A"))
	must(t, err)
	tree, err := transparency.Open(t.Context(), filepath.Join(s.Dir, "tree"), s.Log, serverKey, transparency.Options{Logger: quiet, OwnStreams: true})
	must(t, err)
	var records []events.Record
	for r, err := range s.Log.ReadAll(t.Context(), 0, events.Filter{}) {
		must(t, err)
		records = append(records, r)
	}
	must(t, tree.Apply(t.Context(), records, records[len(records)-1].Pos))
	must(t, tree.Close())
	if adopt(t, s) != nil {
		t.Error("a restore was recorded without a loss")
	}
	if s.Log = backup; adopt(t, s) == nil || adopt(t, s) != nil {
		t.Error("the loss was not recorded exactly once")
	}
}

func TestMeasureAcrossGap(t *testing.T) {
	log := memlog.New()
	defer log.Close()
	var tree transparency.Frontier
	var gap transparency.Gap
	var signed [][]byte // by size, from 1
	for _, stream := range []string{"shard-1", "shard-1", "shard-1", "shard-1", "shard-2"} {
		_, err := log.Append(t.Context(), stream, events.Any, eventstest.Draft("A"))
		must(t, err)
	}
	for r, err := range log.ReadAll(t.Context(), 0, events.Filter{}) {
		must(t, err)
		tree.Add(transparency.LeafHash(r))
		head := checkpoint.Head{Origin: transparency.Origin(serverKey.Public().(ed25519.PublicKey)), Size: tree.Size, Root: tree.Root()}
		note, err := checkpoint.Sign(head, serverKey)
		must(t, err)
		signed = append(signed, note)
		if r.Stream == "shard-1" {
			gap.AddRecord(&r, tree.Size == 2)
		}
	}
	data, err := proto.Marshal(gap.Message())
	must(t, err)
	must(t, log.Drop(t.Context(), events.Drop{
		Number: 1, Base: [][]byte{{}}, Cuts: []events.Cut{{Stream: "shard-1", Keep: 4, Whole: true}}, Gaps: []events.Gap{{Last: 4, Data: data}},
	}))
	for _, c := range []struct {
		name        string
		checkpoints [][]byte
		unmatched   int
	}{
		{name: "at the end of a subtree", checkpoints: signed[1:2]},
		{name: "within a subtree", checkpoints: signed[1:3], unmatched: 1},
		{name: "within a subtree, before one that matches", checkpoints: signed},
	} {
		k, err := Measure(t.Context(), log, serverKey, c.checkpoints)
		must(t, err)
		if k.Tree.Root() != tree.Root() || k.shared || len(k.unmatched) != c.unmatched {
			t.Errorf("%s: %d leaves, %d unmatched, shared: %t", c.name, k.Tree.Size, len(k.unmatched), k.shared)
		}
	}
}
