package workercmd

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// A worker that every operator has refused exits although its context has not ended.
func TestBrowserStopsWithoutTheEndOfTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f workerFlags
		cmd := new(cobra.Command)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		f.register(cmd)
		// The virtual time begins on a Saturday in UTC, so the worker is paused and starts no real browser.
		args := []string{"--gpu=browser", "--hours=wed", "--key-file", filepath.Join(t.TempDir(), "k")}
		if err := cmd.ParseFlags(args); err != nil {
			t.Fatal(err)
		}
		log := slog.New(slog.DiscardHandler)
		agents := &agentSet{
			named: f.namedOperators,
		}
		agents.init(agent.Config{Log: log}, sandbox.Config{})
		governor, err := limits.New(limits.Config{
			Source:  f.settingsSource(cmd),
			Worker:  agents,
			Machine: &limits.LocalMachine{Children: agents.sandboxes.PIDs},
			Log:     log,
		})
		if err != nil {
			t.Fatal(err)
		}
		if len(governor.Report().Paused) == 0 {
			t.Fatal("the worker is not paused")
		}
		stop, err := f.startBrowser(ctx, log, governor)
		if err != nil {
			t.Fatal(err)
		}
		stop()
		if ctx.Err() != nil {
			t.Error("the browser ran until the context ended")
		}
	})
}
