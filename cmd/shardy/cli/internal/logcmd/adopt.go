package logcmd

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events/blobs"
)

// adoptResult is the --json output of "log adopt".
type adoptResult struct {
	Deployment string `json:"deployment"`
	Shorter    bool   `json:"shorter"`
}

func logAdopt(a *core.App) *cobra.Command {
	var from Flags
	var reclaim bool
	c := &cobra.Command{
		Use: "adopt", Short: "Accept a log that was restored from a backup, or a blob store that was replaced", Args: cobra.NoArgs,
		Long: "An orchestrator refuses to use a log that lacks events it has already seen, or a blob store that lacks the\n" +
			"deployment's identity. This command makes the data directory and the blob store accept the log in its current state,\n" +
			"and discards their copies of the latest published checkpoint. If the log has lost events, it records that as a restore,\n" +
			"which gives the checkpoints a new origin.\n\n" +
			"Stop all orchestrators first, then run the command for each data directory. It refuses an empty log, and a directory\n" +
			"or blob store that belongs to another deployment. After log copy, give --log if the deployment uses a remote log.",
		Example: "  shardy log adopt --data-dir /var/lib/shardy\n" +
			"  shardy log adopt --data-dir /var/lib/shardy --log 'esdb://127.0.0.1:2113?tls=false' --blobs /mnt/blobs",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			res, err := adopt(ctx, a, from, reclaim)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(adoptResult{res.ID.String(), res.Shorter})
			}
			return a.PrintFields("deployment", res.ID, "log", "adopted")
		}),
	}
	DataDirFlag(c, &from.Dir)
	storeFlags(c, &from)
	c.Flags().BoolVar(&reclaim, "reclaim", false, "return to a log that the deployment has left with log copy; use it only if the other log is lost")
	return c
}

// storeFlags adds the flags that select a log and a blob store outside the data directory.
func storeFlags(c *cobra.Command, to *Flags) {
	c.Flags().StringVar(&to.URI, "log", "", "URL of a remote event log, as for serve, for example esdb://127.0.0.1:2113?tls=false (default: the log in the data directory)")
	c.Flags().StringVar(&to.Blobs, "blobs", "", "location of the blob store, as for serve --blob-url (default: the one in the data directory)")
}

// openStores opens the log that the flags select, and the blob store at the location bucket. The
// caller must close both.
func openStores(ctx context.Context, from Flags, bucket string) (s storage.Stores, err error) {
	if err := storage.RefuseBackup(from.Dir); err != nil {
		return s, core.Exitf(core.ExitRefused, "%w", err)
	}
	s.Dir = from.Dir
	if from.URI != "" {
		s.Guard = storage.NewGuard()
		s.Log, err = OpenRemote(ctx, from.URI, s.Guard)
	} else if err = storage.RefuseNewLog(from.Dir); err == nil {
		s.Log, err = OpenLog(from.Dir)
	}
	if err != nil {
		return s, err
	}
	if s.Bucket, err = blobs.Open(ctx, bucket, blobs.Options{Log: s.Log}); err != nil {
		return s, errors.Join(err, s.Log.Close())
	}
	return s, nil
}

func adopt(ctx context.Context, a *core.App, from Flags, reclaim bool) (res storage.Adopted, err error) {
	if _, err := os.Stat(from.Dir); err != nil {
		return res, err
	}
	s, err := openStores(ctx, from, cmp.Or(from.Blobs, storage.BlobDir(from.Dir)))
	if err != nil {
		return res, err
	}
	defer func() { err = errors.Join(err, s.Bucket.Close(), s.Log.Close()) }()
	m, err := storage.LastMove(ctx, s.Log)
	if err == nil {
		err = m.CheckReclaim(ctx, s.Log)
	}
	switch {
	case err != nil:
		return res, err
	case m.State == storage.Arriving && !reclaim:
		return res, fmt.Errorf("%w. Only if that log is lost, `shardy log adopt --reclaim` returns to this one, without the events that were not copied", m.Refusal())
	case m.State == storage.Left && !reclaim:
		return res, m.Refusal()
	}
	if err := m.CompleteDecision(ctx, s.Log); err != nil {
		return res, err
	}
	if err := recordLoss(ctx, a, s); err != nil {
		return res, err
	}
	if res, err = s.Adopt(ctx); err != nil || m.Usable() {
		return res, err
	}
	if err = m.Reclaim(ctx, s.Log); err == nil {
		a.LogLine("The deployment had moved to " + m.Other + ", and has now returned to this log. Never use that one again.")
	}
	return res, err
}

// recordLoss records a restore if the log has lost events.
func recordLoss(ctx context.Context, a *core.App, s storage.Stores) error {
	var key ed25519.PrivateKey
	if keys, err := identity.NewCluster(s.Dir); err == nil {
		key = ed25519.NewKeyFromSeed(keys.Server[:])
	} else if !errors.Is(err, identity.ErrNoKeys) {
		return err
	}
	restore, err := s.RecordLoss(ctx, key, localUser())
	if err == nil && restore != nil {
		a.LogLine("The log has lost events, which is recorded as a restore " + restore.String() + ". New checkpoints have the origin " + restore.Origin + ".")
	}
	return err
}
