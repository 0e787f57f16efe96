package logcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
)

// archiveResult is the --json output of "log archive".
type archiveResult struct {
	Until uint64 `json:"until"` // the last archived position
	Head  uint64 `json:"head"`
	Dir   string `json:"folder"`
}

func logArchive(a *core.App) *cobra.Command {
	var dir, before string
	c := &cobra.Command{
		Use: "archive", Short: "Move old events to an archive directory, which can be on another disk", Args: cobra.NoArgs,
		Long: "Move old events to a separate directory below log/archive. The orchestrator and the audit commands still read them\n" +
			"there. To free space in the data directory, move the archive to another disk and replace it with a symbolic link.",
		Example: "  shardy log archive --data-dir /var/lib/shardy --before 90d",
		RunE: a.RunE(func(ctx context.Context, _ []string) (err error) {
			atUs, err := core.ParseTime("before", before, time.Now())
			if err != nil {
				return err
			}
			log, err := OpenLog(dir)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, log.Close()) }()
			warnIfMoved(ctx, a.Err, log)
			until, err := log.Archive(ctx, time.UnixMicro(atUs))
			if err != nil {
				return err
			}
			head, err := log.Head(ctx)
			if err != nil {
				return err
			}
			res := archiveResult{uint64(until), uint64(head), storage.ArchiveDir(LogDir(dir))}
			if a.JSON {
				return a.PrintJSON(res)
			}
			return a.PrintFields("archived", fmt.Sprintf("%d of %d events", res.Until, res.Head), "directory", res.Dir)
		}),
	}
	DataDirFlag(c, &dir)
	c.Flags().StringVar(&before, "before", "90d", "archive events older than this age, such as 90d, or this time, such as 2026-01-31T18:00:00Z")
	return c
}
