package workercmd

import (
	"log/slog"
	"os"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/receipts"
	"github.com/shardy-network/orchestrator/gateway/agent"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// keepReceipts configures an agent to store the receipts that orchestrators sign for it. If the
// disk is full, receipts are lost but the worker keeps working.
func keepReceipts(
	cfg *agent.Config, dir string, mib int64, worker []byte, log *slog.Logger,
) (closeStore func() error, err error) {
	store, err := receipts.Open(dir, receipts.Config{MaxBytes: mib * mebibyte})
	if err != nil {
		return nil, err
	}
	cfg.OnReceipt = func(r agent.Receipt) {
		if err := store.Keep(storedReceipt(r, worker, time.Now())); err != nil {
			log.Error("cannot store receipt", "folder", dir, "error", err)
		}
	}
	cfg.KeepVerdicts = store.KeepVerdicts
	cfg.OpenJournal = func(orchestrator []byte, create bool) (*os.File, error) {
		return store.OpenJournal(orchestrator, worker, create)
	}
	return store.Close, nil
}

func storedReceipt(r agent.Receipt, worker []byte, now time.Time) *workerv1.KeptReceipt {
	k := &workerv1.KeptReceipt{Orchestrator: r.Orchestrator, Worker: worker, KeptUs: now.UnixMicro()}
	switch {
	case r.Recorded != nil:
		k.Kind = &workerv1.KeptReceipt_Recorded{Recorded: r.Recorded}
	case r.Refused != nil:
		k.Kind = &workerv1.KeptReceipt_Refused{Refused: &workerv1.RefusedResult{Settled: r.Refused, Job: r.Job, Slot: r.Slot}}
	case r.Rejected != nil:
		k.Kind = &workerv1.KeptReceipt_Rejected{Rejected: r.Rejected}
	}
	return k
}
