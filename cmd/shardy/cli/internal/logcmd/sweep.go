package logcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/projections"
)

// sweepResult is the --json output of "log sweep".
type sweepResult struct {
	Kept         int   `json:"kept"`
	Removed      int   `json:"removed"`
	RemovedBytes int64 `json:"removed_bytes"`
	Leftovers    int   `json:"leftovers"`
	Named        int   `json:"named"`
	DryRun       bool  `json:"dry_run"`
	DamagedPacks int   `json:"damaged_packs,omitzero"`
}

func logSweep(a *core.App) *cobra.Command {
	var from Flags
	var age time.Duration
	var dry bool
	c := &cobra.Command{
		Use: "sweep", Short: "Remove stored content that no event refers to", Args: cobra.NoArgs,
		Long: "Scan the whole log for references to content, and remove unreferenced content that is old enough, such as unused\n" +
			"uploads and late results.\n\n" +
			"With --data-dir alone, the process that uses the directory must be stopped. With --log, orchestrators may keep\n" +
			"running, and only the blob store is swept. A Shardy log server keeps content of up to 64 KiB in the log itself. To\n" +
			"sweep that, run the command on that server's data directory.\n\n" +
			"Nothing is removed if the log is not the current log of this blob store, has records from a newer version, or refers\n" +
			"to a missing manifest (the blob that lists a pipeline's chunks).",
		Example: "  shardy log sweep --data-dir /var/lib/shardy --older-than 24h --dry-run\n" +
			"  shardy log sweep --log 'esdb://127.0.0.1:2113?tls=false' --blobs /mnt/blobs",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			if age <= 0 {
				return core.Usagef("--older-than %s: must be positive", age)
			}
			s, err := sweep(ctx, a, from, age, dry)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(s)
			}
			verb := "removed"
			if dry {
				verb = "would be removed"
			}
			return a.PrintFields("kept", fmt.Sprintf("%d blobs", s.Kept), verb, fmt.Sprintf("%d blobs, %d bytes", s.Removed, s.RemovedBytes),
				"incomplete uploads", s.Leftovers)
		}),
	}
	c.Flags().StringVar(&from.Dir, "data-dir", "", "data directory of the orchestrator or of the log server")
	storeFlags(c, &from)
	c.Flags().DurationVar(&age, "older-than", 24*time.Hour, "minimum age of removed content; keep it above the longest time between an upload and the submission that uses it")
	c.Flags().BoolVar(&dry, "dry-run", false, "report what would be removed, without removing it")
	return c
}

// bucketToSweep returns the location of the blob store that the flags select. If the log is
// embedded and its data directory has no blob store, it returns the location of an empty in-memory
// store, with none set to true.
func bucketToSweep(from Flags) (at string, none bool, err error) {
	switch {
	case !from.IsSet():
		return "", false, core.Usagef("no event log specified: give --data-dir or --log")
	case from.Blobs != "":
		return from.Blobs, false, nil
	case from.Dir == "":
		return "", false, core.Usagef("--log requires --blobs or --data-dir to locate the blob store")
	}
	at = storage.BlobDir(from.Dir)
	_, err = os.Stat(at)
	switch {
	case errors.Is(err, fs.ErrNotExist) && from.URI == "":
		return "mem://", true, nil // only the content in the log is swept
	case err != nil:
		return "", false, fmt.Errorf("no blob store in the data directory; name it with --blobs: %w", err)
	}
	return at, false, nil
}

// sweep removes unreferenced content that is older than age. It keeps an embedded log open, and
// thus locked, throughout, so that no orchestrator can start meanwhile.
func sweep(ctx context.Context, a *core.App, from Flags, age time.Duration, dry bool) (res sweepResult, err error) {
	at, none, err := bucketToSweep(from)
	if err != nil {
		return res, err
	}
	s, err := openStores(ctx, from, at)
	if err != nil {
		return res, err
	}
	store := s.Bucket
	defer func() { err = errors.Join(err, store.Close(), s.Log.Close()) }()
	if none {
		s.Bucket = nil
	}
	identified, err := s.Verify(ctx)
	if err != nil {
		return res, err
	}
	if !identified && from.URI != "" {
		return res, core.Exitf(core.ExitRefused, "the log has no deployment identity, so it may not be the log of this blob store. %s", missingIdentityHint)
	}
	begin := time.Now()
	referenced, err := projections.References(ctx, s.Log, store)
	if err != nil {
		return res, err
	}
	if !identified {
		if err := refuseNewerContent(ctx, s.Log, store, referenced); err != nil {
			return res, err
		}
	}
	if _, staged := s.Log.(events.Stager); staged && from.URI != "" {
		a.LogLine("Content up to 64 KiB is on the log server and is not swept. To sweep it, stop the server and give its directory as --data-dir.")
	}
	do := store.Sweep
	if dry {
		do = store.Orphans
	}
	done, err := do(ctx, referenced.Has, age+time.Since(begin)) // measure the age from the start of the scan
	if done.Damaged > 0 {
		a.LogLine(fmt.Sprintf("warning: %d damaged packs were not swept, such as %s in the blob store. Restore them from a backup, "+
			"or remove them to give up their content.", done.Damaged, done.FirstDamaged))
	}
	return sweepResult{
		Kept: done.Kept, Removed: done.Removed, RemovedBytes: done.Bytes, Leftovers: done.Leftovers, Named: len(referenced), DryRun: dry,
		DamagedPacks: done.Damaged,
	}, err
}

const missingIdentityHint = "Start the orchestrator once with this version and its usual flags to record the identity, then sweep again"

// refuseNewerContent returns an error if the blob store has an unreferenced blob that is newer than
// the log's last event. It is used for a log without a deployment identity, which may be the wrong
// log for the store: an earlier release left the embedded log behind when a data directory moved to
// a remote log, and the newer blobs may belong to that remote log.
func refuseNewerContent(ctx context.Context, log events.Log, store *blobs.Store, referenced projections.BlobSet) error {
	last, err := storage.LastEvent(ctx, log, 0)
	if err != nil {
		return err
	}
	key, err := store.UnwantedSince(ctx, referenced.Has, last.Time)
	if err != nil || key == "" {
		return err
	}
	return core.Exitf(core.ExitRefused, "the log has no deployment identity, and the blob %s is newer than its last event, so another log may be "+
		"using this blob store. %s", key, missingIdentityHint)
}
