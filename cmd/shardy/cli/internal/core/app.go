package core

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// App holds the streams, global flags and state that the commands of one invocation share.
type App struct {
	In       io.Reader
	Out, Err io.Writer
	Env      func(string) string

	JSON    bool
	Yes     bool
	Flags   Settings // values of the global connection flags
	Timeout time.Duration

	workspace     *submit.Workspace
	workspaceOnce sync.Once

	logMu sync.Mutex // serialises the lines that LogLine writes
	waits waits      // guarded by logMu
}

// RunE adapts do to cobra's RunE and applies --timeout to its context. It returns an error without
// calling do if an output file is not writable or would overwrite an input.
func (a *App) RunE(do func(ctx context.Context, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		ctx := c.Context()
		if a.Timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, a.Timeout)
			defer cancel()
		}
		if err := checkPlatform(c); err != nil {
			return err
		}
		if err := checkOutputs(c); err != nil {
			return err
		}
		if err := a.checkFiles(c); err != nil {
			return err
		}
		if subject, ok := localWork[c.CommandPath()]; ok {
			defer a.Waiting(subject)()
		}
		err := ExplainRepeat(do(ctx, args), repeatWithFlag(c))
		if end, ok := ctx.Deadline(); err == nil || ctx.Err() != nil || ok && !time.Now().Before(end) {
			return err
		}
		return endedInTime(err)
	}
}
