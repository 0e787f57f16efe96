package tab

import (
	"context"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	"github.com/shardy-network/orchestrator/gateway/browser/headless"
)

// TestHeadlessBrowserWorker checks that a headless browser computes jobs alongside a native worker
// and shuts down cleanly when its context is cancelled.
func TestHeadlessBrowserWorker(t *testing.T) {
	soaktest.Only(t)
	browsertest.Need(t)
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(1)
	module := s.AdmitModule("primes", site.Task{Low: 2, High: 100}.Chunk())
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- headless.Run(ctx, headless.Config{
			Server: s.URL(), Profile: t.TempDir(), Drain: site.Timeout(time.Second), Log: slog.New(slog.NewTextHandler(os.Stderr, nil)),
			Flags: append(browsertest.SoftwareGPU, chromedp.NoSandbox),
		})
	}()
	s.AwaitIdle(2)
	tasks := site.SmallTasks(site.Rand(t), 20)
	s.Submit(module, "first", tasks, nil)
	s.AwaitVerified(tasks)
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	s.Stop()
	s.CheckLog()
}
