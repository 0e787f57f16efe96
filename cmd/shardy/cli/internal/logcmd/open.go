package logcmd

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/kurrent"
)

// logFlags say which log an audit reads.
type Flags struct {
	Dir   string // data folder of a stopped orchestrator, or a backup of one
	URI   string // of a server that has the log
	Blobs string // where the blobs are; empty: the data folder's
}

func (l *Flags) AddFlags(c *cobra.Command) {
	c.Flags().StringVar(&l.Dir, "data-dir", "", "data folder of a stopped orchestrator, or a backup of one")
	c.Flags().StringVar(&l.URI, "log", "", "log on a server, for example esdb://127.0.0.1:2113?tls=false")
	c.Flags().StringVar(&l.Blobs, "blobs", "", "where the content is (default: the data folder's)")
}

// named reports whether the flags name a log.
func (l *Flags) IsSet() bool { return l.Dir != "" || l.URI != "" }

// serverPatience is how long a log's server is waited for.
const connectTimeout = 15 * time.Second

// openServed connects to a server that has a log. The guard may be nil.
func OpenRemote(ctx context.Context, uri string, guard *kurrent.Guard) (events.Log, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	log, err := kurrent.Open(ctx, uri, kurrent.Options{Guard: guard})
	switch {
	case errors.Is(err, kurrent.ErrURI):
		return nil, core.Usage(err)
	case errors.Is(err, events.ErrDenied):
		return nil, core.Exitf(core.ExitRefused, "%w", err)
	case errors.Is(err, events.ErrUnavailable):
		return nil, core.Exitf(core.ExitUnavailable, "no server answers for the log: %w", err)
	case err != nil:
		return nil, err
	}
	return log, nil
}
