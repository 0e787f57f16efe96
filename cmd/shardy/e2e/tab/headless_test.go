package tab

import (
	"context"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	"github.com/shardy-network/orchestrator/gateway/browser/headless"
	"github.com/shardy-network/orchestrator/gateway/browser/jointab"
)

// TestHeadlessBrowserWorker checks that a headless browser computes jobs alongside a native worker
// and shuts down cleanly when its context is cancelled.
func TestHeadlessBrowserWorker(t *testing.T) {
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	drain := site.Timeout(time.Second)
	t.Run("chromedp", func(t *testing.T) {
		testHeadless(t, func(ctx context.Context, server string) error {
			flags := append(browsertest.SoftwareGPU, chromedp.NoSandbox)
			return headless.Run(ctx, headless.Config{Server: server, Profile: t.TempDir(), Drain: drain, Log: log, Flags: flags})
		})
	})
	t.Run("worker", func(t *testing.T) {
		testHeadless(t, func(ctx context.Context, server string) error {
			cfg := jointab.Config{Server: server, Profile: t.TempDir(), Drain: drain, Log: log}
			if os.Getuid() == 0 {
				cfg.Flags = []string{"--no-sandbox"}
			}
			return jointab.Run(ctx, cfg)
		})
	})
}

func testHeadless(t *testing.T, run func(ctx context.Context, server string) error) {
	soaktest.Only(t)
	browsertest.Need(t)
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(1)
	module := s.AdmitModule("primes", site.Task{Low: 2, High: 100}.Chunk())
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- run(ctx, s.URL())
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
