package demo

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/shardy-network/orchestrator/gateway/browser/headless"
)

// openTab lets a tab of an installed Chromium work, too. The demo does without it where there is none, or where it would have
// no sandbox because root runs it.
func (d *session) openTab(ctx context.Context) (closeTab func()) {
	if _, err := headless.Find(); err != nil || d.cfg.Quick || os.Getuid() == 0 {
		return func() {}
	}
	ctx, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err := headless.Run(ctx, headless.Config{
			Server: d.gatewayAddress(0), Profile: filepath.Join(d.dir, "processes", "tab"), Drain: time.Second, Log: slog.New(slog.DiscardHandler),
		})
		if err != nil && ctx.Err() == nil {
			d.console.printf("the browser tab does not work: %v", err)
		}
	}()
	d.console.printf("a tab of Chromium joins them")
	return func() {
		stop()
		<-ended
	}
}
