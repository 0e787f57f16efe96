package agent

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// openOutbox returns the outbox of a process that has connected, and keeps its journal at path.
func openOutbox(t testing.TB, path string, log *slog.Logger) *outbox {
	open := func(_ []byte, create bool) (*os.File, error) {
		if create {
			return os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
		}
		return os.OpenFile(path, os.O_RDWR, 0)
	}
	o := &outbox{journal: journal{open: open, log: log}}
	o.beginSession([]byte("orchestrator"))
	t.Cleanup(o.journal.close)
	return o
}

// A result without a receipt outlasts any number of later ones that get theirs, and then its process.
func TestJournalOutlastsItsProcess(t *testing.T) {
	path := filepath.Join(t.TempDir(), "journal")
	o := openOutbox(t, path, slog.Default())
	o.put(1, sentResult{job: "first", slot: 3})
	for token := uint64(2); token < 3*maxUnreceipted; token++ {
		o.put(token, sentResult{job: "receipted"})
		o.remove(token)
	}
	o.trim()
	o.put(2, sentResult{job: "last"})
	o.journal.flush()

	var got []sentResult
	for _, s := range openOutbox(t, path, slog.Default()).order {
		got = append(got, *s)
	}
	want := []sentResult{{job: "first", slot: 3, token: 1, inherited: true}, {job: "last", token: 2, inherited: true}}
	if !slices.Equal(got, want) {
		t.Errorf("the next process has %v, want %v", got, want)
	}
}

func TestJournalRecoversFromFailure(t *testing.T) {
	var log bytes.Buffer
	path := filepath.Join(t.TempDir(), "missing", "journal")
	o := openOutbox(t, path, slog.New(slog.NewTextHandler(&log, nil)))
	for token := range uint64(2) {
		o.put(token, sentResult{job: "job"})
		o.journal.flush()
	}
	if n := strings.Count(log.String(), "WARN"); n != 1 {
		t.Errorf("%d warnings, want 1", n)
	}
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	o.close()
	if n := len(openOutbox(t, path, slog.Default()).results); n != 2 {
		t.Errorf("the next process has %d results, want 2", n)
	}
}

// No content of a journal may lead to a request that ends the session, because every session would repeat it.
func FuzzJournal(f *testing.F) {
	f.Add("job 1 2\njob 1\n\x00\x00\n\xff 1 2\njob 4294967296 2\n" + strings.Repeat("j", 257) + " 1 2\njob 1 2")
	f.Fuzz(func(t *testing.T, text string) {
		for _, s := range parseJournal(text) {
			request := &workerv1.ReceiptRequest{Results: []*workerv1.SentResult{{Job: s.job, Slot: s.slot, Token: s.token}}}
			m := &workerv1.FromWorker{Kind: &workerv1.FromWorker_ReceiptRequest{ReceiptRequest: request}}
			if _, err := wire.AppendFromWorker(nil, m); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// BenchmarkJournal measures the cost per result if each result has a write of its own.
func BenchmarkJournal(b *testing.B) {
	o := openOutbox(b, filepath.Join(b.TempDir(), "journal"), slog.Default())
	for token := uint64(1 << 63); b.Loop(); token++ {
		o.put(token, sentResult{job: "01jd2h7k3m5n7p9r1t3v5x7z9b"})
		o.journal.flush()
		o.remove(token)
		if token%256 == 0 {
			o.trim()
		}
	}
}
