package core

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"
)

// app is what all commands of one run share.
type App struct {
	In       io.Reader
	Out, Err io.Writer
	Env      func(string) string

	JSON    bool
	Yes     bool
	Flags   Settings // what the flags say
	Timeout time.Duration

	Files FileGuard
	Notes []string // what was left out of the input, or changed in it
}

// call gives a command its time limit, and does not start one whose output could not be written or would replace its input.
func (a *App) RunE(do func(ctx context.Context, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		ctx := c.Context()
		if a.Timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, a.Timeout)
			defer cancel()
		}
		if err := checkOutputs(c); err != nil {
			return err
		}
		if err := a.checkFiles(c); err != nil {
			return err
		}
		return do(ctx, args)
	}
}
