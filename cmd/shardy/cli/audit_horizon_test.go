package cli

import (
	"crypto/ed25519"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// dropStream drops the stream shard-3 from the log of signedDataDirOf, and removes the tiles before the horizon. The
// first events of that stream are the leaves 6 and 7.
func dropStream(t *testing.T, dir string) {
	t.Helper()
	moved := &eventv1.HorizonMoved{Size: 1400, Dropped: 156, Backup: "/backups", Streams: []string{"shard-3"}}
	origin := events.Origin{ID: events.NewCommandID([]byte("drop")), Rules: actors.Rules, Command: &eventv1.Command{}}
	drafts, err := events.Encode(origin, []events.Fact{moved})
	if err != nil {
		t.Fatal(err)
	}
	log := treeLog(t, dir)
	fact := events.Record{Draft: drafts[0], Stream: actors.HorizonAddress.Stream()}
	if err := horizon.New(log, slog.New(slog.DiscardHandler)).Repeat(t.Context(), fact); err != nil {
		t.Fatal(err)
	}
	tree, err := transparency.Open(t.Context(), filepath.Join(dir, "tree"), log, ed25519.NewKeyFromSeed(treeSeed), transparency.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(tree.Close(), log.Close(), os.RemoveAll(filepath.Join(dir, "tree", "tile", "0"))); err != nil {
		t.Fatal(err)
	}
}

func TestAuditOfDroppedHistory(t *testing.T) {
	t.Parallel()
	dir := signedDataDirOf(t, "shard")
	dropStream(t, dir)
	contains := func(text string, wanted ...string) {
		t.Helper()
		for _, want := range wanted {
			if !strings.Contains(text, want) {
				t.Errorf("%q is missing from:\n%s", want, text)
			}
		}
	}
	out, _ := shardy(t, 0, "audit", "verify", "--data-dir", dir)
	contains(out, "clean", "complete from leaf 1400", "156 events from before", "/backups")

	proof := filepath.Join(t.TempDir(), "proof")
	shardy(t, 0, "audit", "prove", "--data-dir", dir, "--stream", "shard-4", "--revision", "0", "--out", proof)
	shardy(t, 0, "audit", "verify-proof", proof, "--key", treeKey())
	_, errOut := shardy(t, core.ExitNotFound, "audit", "prove", "--data-dir", dir, "--stream", "shard-3", "--revision", "0")
	contains(errOut, "dropped", "/backups")
	_, errOut = shardy(t, core.ExitNotFound, "audit", "bundle", "01jd2h7k3m5n7p9r1t3v5x7z9b", "--data-dir", dir, "-o", "-")
	contains(errOut, "dropped", "/backups")

	key := ed25519.NewKeyFromSeed(treeSeed)
	signed, err := transparency.SignCheckpoint(transparency.Checkpoint{Origin: transparency.Origin(key.Public().(ed25519.PublicKey)), Size: 7}, key)
	saved := filepath.Join(t.TempDir(), "checkpoint")
	if err := errors.Join(err, os.WriteFile(saved, signed, 0o600)); err != nil {
		t.Fatal(err)
	}
	out, _ = shardy(t, core.ExitFailed, "audit", "verify", "--data-dir", dir, "--checkpoint", saved)
	contains(out, "CANNOT BE COMPARED", "verified against the backup")
}
