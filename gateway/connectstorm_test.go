package gateway

import (
	"context"
	"crypto/ed25519"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// overloadedHost answers no command before its deadline.
type overloadedHost struct{ Orchestrator }

func (overloadedHost) Do(ctx context.Context, _ actors.Address, _ *eventv1.Command) (any, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestConnectionsAreRefusedWhileManyHandshakesWaitForTheHost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, key, _ := ed25519.GenerateKey(nil)
		cfg, err := Config{Key: key, GroupKey: make([]byte, 16)}.withDefaults()
		if err != nil {
			t.Fatal(err)
		}
		g := &Gateway{
			budget: newBudget(mebibyte),
			cfg:    cfg, ctx: t.Context(), limiter: newConnLimiter(cfg), log: slog.New(slog.DiscardHandler),
			commands: commandSender{ctx: t.Context(), host: overloadedHost{}, timeout: cfg.CommandTimeout},
		}
		refused := func() bool {
			synctest.Wait()
			rec := httptest.NewRecorder()
			g.ServeHTTP(rec, httptest.NewRequest(http.MethodGet, "/ws/worker", nil))
			return rec.Code == http.StatusTooManyRequests
		}
		for range maxExecuting {
			go func() { _, _ = g.commands.execute(actors.WorkerAddress(key[32:]), &eventv1.Command{}) }()
		}
		if !refused() {
			t.Errorf("a connection was let in while %d commands were waiting", maxExecuting)
		}
		time.Sleep(cfg.CommandTimeout)
		if refused() {
			t.Error("a connection was refused after the commands had ended")
		}
	})
}
