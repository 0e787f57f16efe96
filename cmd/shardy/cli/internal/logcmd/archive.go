package logcmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
)

// archived is what log archive prints with --json.
type archiveResult struct {
	Until uint64 `json:"until"` // last position that is in an archive
	Head  uint64 `json:"head"`
	Dir   string `json:"folder"`
}

func logArchive(a *core.App) *cobra.Command {
	var dir, before string
	c := &cobra.Command{
		Use: "archive", Short: "Move old events into a folder that may lie on another disk", Args: cobra.NoArgs,
		Long: "Archive moves old events into a folder of their own below log/archive. The log reads them there as before, and so does\n" +
			"every audit. Move that folder to another disk and leave a link to it: then the data folder has got smaller.",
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
			until, err := log.Archive(ctx, time.UnixMicro(atUs))
			if err != nil {
				return err
			}
			head, err := log.Head(ctx)
			if err != nil {
				return err
			}
			res := archiveResult{uint64(until), uint64(head), filepath.Join(LogDir(dir), "archive")}
			if a.JSON {
				return a.PrintJSON(res)
			}
			return a.PrintFields("archived", fmt.Sprintf("%d of %d events", res.Until, res.Head), "folder", res.Dir)
		}),
	}
	DataDirFlag(c, &dir)
	c.Flags().StringVar(&before, "before", "90d", "events that are older: 90d (ago), or a time like 2026-01-31T18:00:00Z")
	return c
}
