package workercmd

import (
	"crypto/ed25519"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/receipts"
	"github.com/shardy-network/orchestrator/gateway/agent"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// TestWorkerStoresReceipts checks that every kind of receipt is stored in a directory next to the
// worker's key.
func TestWorkerStoresReceipts(t *testing.T) {
	log := slog.New(slog.NewTextHandler(io.Discard, nil))
	f := workerFlags{keyFile: filepath.Join(t.TempDir(), "pia.key"), receiptsMiB: 1}
	cfg := agent.Config{Key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
	closeStore, err := f.keepReceipts(&cfg, log)
	if err != nil {
		t.Fatal(err)
	}
	orchestrator := make([]byte, 32)
	cfg.OnReceipt(agent.Receipt{Orchestrator: orchestrator, Recorded: &workerv1.Receipts{Body: []byte("body")}})
	cfg.OnReceipt(agent.Receipt{Orchestrator: orchestrator, Refused: &workerv1.TaskSettled{Detail: "no"}, Job: "job", Slot: 3})
	cfg.OnReceipt(agent.Receipt{Orchestrator: orchestrator, Rejected: &workerv1.Rejected{Detail: "away"}})
	if err := closeStore(); err != nil {
		t.Fatal(err)
	}
	var kept []*workerv1.KeptReceipt
	torn, err := receipts.Read(filepath.Join(filepath.Dir(f.keyFile), "pia.receipts"), func(k *workerv1.KeptReceipt) bool {
		kept = append(kept, k)
		return true
	})
	if err != nil || torn != 0 || len(kept) != 3 {
		t.Fatalf("%d kept, %d torn, %v", len(kept), torn, err)
	}
	public := cfg.Key.Public().(ed25519.PublicKey)
	if string(kept[0].GetRecorded().GetBody()) != "body" || kept[1].GetRefused().GetJob() != "job" || kept[1].GetRefused().GetSlot() != 3 ||
		kept[2].GetRejected().GetDetail() != "away" || string(kept[0].Worker) != string(public) || time.Since(time.UnixMicro(kept[0].KeptUs)) > time.Minute {
		t.Fatalf("kept %v", kept)
	}
}

// TestWorkerWithUnwritableReceiptsDirectory checks that the worker still starts if the default
// directory cannot be created, but not if the directory was set explicitly.
func TestWorkerWithUnwritableReceiptsDirectory(t *testing.T) {
	log := slog.New(slog.NewTextHandler(io.Discard, nil))
	dir := t.TempDir()
	f := workerFlags{keyFile: filepath.Join(dir, "pia.key"), receiptsMiB: 1}
	// a file in place of the directory
	if err := os.WriteFile(filepath.Join(dir, "pia.receipts"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	cfg := agent.Config{Key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
	closeStore, err := f.keepReceipts(&cfg, log)
	if err != nil || closeStore() != nil || cfg.OnReceipt != nil {
		t.Fatalf("%v, %v", err, cfg.OnReceipt != nil)
	}
	f.receiptsDir = filepath.Join(dir, "pia.receipts")
	if _, err := f.keepReceipts(&cfg, log); err == nil {
		t.Fatal("a regular file was accepted as --receipts-dir")
	}
	f.receiptsDir, f.receiptsMiB = filepath.Join(dir, "there"), -1
	if _, err := f.keepReceipts(&cfg, log); err == nil || errors.Is(err, os.ErrNotExist) {
		t.Fatalf("negative size limit: %v", err)
	}
}
