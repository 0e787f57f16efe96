package demo

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/shardy-network/orchestrator/gateway/browser/headless"
)

// openTab starts a headless Chromium tab as an additional worker. It does nothing in a quick demo
// or if Chromium is not installed. It also does nothing as root, because Chromium cannot use its
// sandbox then.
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
			d.console.printf("the browser worker failed: %v", err)
		}
	}()
	d.console.printf("started a Chromium tab as an additional worker")
	return func() {
		stop()
		<-ended
	}
}
