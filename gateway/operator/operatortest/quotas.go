package operatortest

import (
	"context"
	"log/slog"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/holdings"
	"github.com/shardy-network/orchestrator/projections/tenants"
)

// openQuotas sets the quotas of a World whose log and blob store are open. run keeps them up to date, and returns the
// function that stops doing so.
func (w *World) openQuotas(t testing.TB) (run func() (stop func())) {
	t.Helper()
	quiet := slog.New(slog.DiscardHandler)
	usage, err := tenants.OpenUsage(t.Context(), "", w.Log, quiet)
	if err != nil {
		t.Fatal(err)
	}
	runner, err := projections.NewRunner(w.Log, projections.Options{Logger: quiet, OwnStreams: true}, usage)
	if err != nil {
		t.Fatal(err)
	}
	w.Quotas = &tenants.Quotas{Settings: tenants.NewDirectory(w.Log, false), Usage: usage, Log: w.Log, Runner: runner, Storage: holdings.New(w.Log, w.Blobs)}
	return func() func() {
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() { _ = runner.Run(ctx) }) // It fails only if a test closes the log.
		running.Go(func() { w.Quotas.Govern(ctx, w.Host) })
		return func() {
			cancel()
			running.Wait()
		}
	}
}
