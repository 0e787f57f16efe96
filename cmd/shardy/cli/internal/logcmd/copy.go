package logcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/pebblelog"
)

const (
	copyOutageTimeout = 30 * time.Second // outlasts an election
	progressInterval  = 2 * time.Second
)

type copyFlags struct{ dir, to, from, blobs string }

func logCopy(a *core.App) *cobra.Command {
	var f copyFlags
	c := &cobra.Command{
		Use: "copy", Short: "Move a deployment from the log in its data directory to a remote log, or back", Args: cobra.NoArgs,
		Long: "Copy the events and the content of up to 64 KiB to the other log, and compare both logs. Larger content stays in the\n" +
			"blob store. Stop all orchestrators first. After an interruption, run the same command again to continue.\n\n" +
			"The target must have none of Shardy's events, or only the beginning of this deployment's. The old log is kept, but\n" +
			"orchestrators refuse it afterwards, so that the history cannot fork.",
		Example: "  shardy log copy --data-dir /var/lib/shardy --to 'esdb://127.0.0.1:2113?tls=false'\n" +
			"  shardy log copy --data-dir /var/lib/shardy --from 'esdb://127.0.0.1:2113?tls=false' --blobs /mnt/blobs",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			if (f.to == "") == (f.from == "") {
				return core.Usagef("give either --to or --from, with the URL of the remote log")
			}
			res, err := copyLog(ctx, a, f)
			if err != nil {
				return copyError(err)
			}
			return printCopy(a, f, res)
		}),
	}
	DataDirFlag(c, &f.dir)
	c.Flags().StringVar(&f.to, "to", "", "URL of the remote log to move to, as for serve --log")
	c.Flags().StringVar(&f.from, "from", "", "URL of the remote log to move from, as for serve --log")
	c.Flags().StringVar(&f.blobs, "blobs", "", "location of the blob store, as for serve --blob-url (default: the one in the data directory)")
	return c
}

func copyError(err error) error {
	switch {
	case errors.Is(err, pebblelog.ErrLocked):
		return core.Exitf(core.ExitRefused, "stop the orchestrator or other command that uses the data directory: %w", err)
	case errors.Is(err, logcopy.ErrRefused), errors.Is(err, events.ErrDenied):
		return core.Exitf(core.ExitRefused, "%w", err)
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%w; run the same command again to continue", err)
	case errors.Is(err, events.ErrUnavailable):
		return core.Exitf(core.ExitUnavailable, "%w; run the same command again to continue", err)
	}
	return err
}

func printCopy(a *core.App, f copyFlags, res logcopy.Result) error {
	if a.JSON {
		return a.PrintJSON(res)
	}
	next := "start the orchestrator with --log and the URL of --to"
	if f.from != "" {
		next = "start one orchestrator, without --log and --cluster"
	}
	if res.AlreadyMoved {
		return a.PrintFields("log", "had already moved", "next", next)
	}
	fields := []any{
		"events", fmt.Sprintf("%d, of which %d were copied now", res.Events, res.Copied),
		"content", fmt.Sprintf("%d blobs, %s", res.Blobs, core.FormatBytes(uint64(res.BlobBytes))),
	}
	if res.ForeignCopied+res.ForeignSkipped > 0 {
		fields = append(fields, "other applications", fmt.Sprintf("%d events copied, %d skipped", res.ForeignCopied, res.ForeignSkipped))
	}
	if res.DamagedPacks > 0 {
		fields = append(fields, "damaged packs", fmt.Sprintf("%d, whose lost content no event needs", res.DamagedPacks))
	}
	return a.PrintFields(append(fields, "comparison", "both logs match", "next", next)...)
}

// bucketToCopy checks the data directory, and returns the location of the blob store.
func bucketToCopy(f copyFlags) (string, error) {
	if err := storage.RefuseBackup(f.dir); err != nil {
		return "", core.Exitf(core.ExitRefused, "%w", err)
	}
	if _, err := os.Stat(f.dir); err != nil {
		return "", fmt.Errorf("--data-dir must be an orchestrator's data directory, which has its keys: %w", err)
	}
	if f.to != "" {
		if err := requireLog(f.dir); err != nil {
			return "", err
		}
	}
	at := f.blobs
	if at == "" {
		at = storage.BlobDir(f.dir)
	}
	if _, err := os.Stat(at); err != nil && !strings.Contains(f.blobs, "://") {
		return "", fmt.Errorf("no blob store; give --blobs the value of serve --blob-url: %w", err)
	}
	return at, nil
}

func copyLog(ctx context.Context, a *core.App, f copyFlags) (res logcopy.Result, err error) {
	bucket, err := bucketToCopy(f)
	if err != nil {
		return res, err
	}
	dir, err := filepath.Abs(storage.LogDir(f.dir))
	if err != nil {
		return res, err
	}
	uri := f.to + f.from // One of them is empty.
	remote, err := OpenRemote(ctx, uri, storage.NewGuard())
	if err != nil {
		return res, err
	}
	defer func() { err = errors.Join(err, remote.Close()) }()
	local, closeLocal, err := openOrCreateLog(dir)
	if err != nil {
		return res, err
	}
	defer func() { err = errors.Join(err, closeLocal()) }()
	cfg := logcopy.Config{
		Source: logcopy.Side{Log: local, Name: dir}, Target: logcopy.Side{Log: remote, Name: remoteName(uri), Remote: true},
		Dir: f.dir, Bucket: bucket, OutageTimeout: copyOutageTimeout, Progress: (&copyProgress{a: a}).report,
		Unavailable: func(err error) { a.Logf("retrying for up to %s: %v", copyOutageTimeout, err) },
	}
	if f.from != "" {
		cfg.Source, cfg.Target = cfg.Target, cfg.Source
	}
	return logcopy.Run(ctx, cfg)
}

// openOrCreateLog opens an embedded log. If it had to create the log and nothing was written, as
// after a refusal, the returned function removes the log again.
func openOrCreateLog(dir string) (_ events.Log, closeLog func() error, _ error) {
	_, err := os.Lstat(dir)
	created := errors.Is(err, fs.ErrNotExist)
	log, err := pebblelog.Open(dir, pebblelog.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, nil, err
	}
	return log, func() error {
		head, headErr := log.Head(context.Background())
		if err := log.Close(); err != nil || !created || headErr != nil || head > 0 {
			return err
		}
		return os.RemoveAll(dir)
	}, nil
}

// remoteName returns the scheme and the hosts of a connection string, without credentials and settings.
func remoteName(uri string) string {
	scheme, rest, _ := strings.Cut(uri, "://")
	hosts, _, _ := strings.Cut(rest[strings.LastIndex(rest, "@")+1:], "?")
	return scheme + "://" + hosts
}

// copyProgress prints the start of each phase, and then a line at every progressInterval.
type copyProgress struct {
	a       *core.App
	phase   logcopy.Phase
	printed time.Time
	done    int64 // at the time printed
}

func (p *copyProgress) report(phase logcopy.Phase, done, total int64) {
	elapsed := time.Since(p.printed)
	if phase == p.phase && elapsed < progressInterval {
		return
	}
	line := string(phase)
	if phase == p.phase {
		if line += fmt.Sprintf(": %d", done); total > 0 {
			line += fmt.Sprintf(" of %d", total)
		}
		line += fmt.Sprintf(", %.0f per second", float64(done-p.done)/elapsed.Seconds())
	}
	p.a.Logf("%s", line)
	p.phase, p.printed, p.done = phase, time.Now(), done
}
