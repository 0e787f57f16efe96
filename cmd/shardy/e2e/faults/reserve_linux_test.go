package faults

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestDeletionFreesFullDisk(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := site.New(t, site.QuickPolicy())
	s.Must(os.MkdirAll(s.Dir, 0o700))
	startWithDiskLimit(s, `mount -t tmpfs -o size=64m shardy "$KEEP" || exit 77; exec "$@"`, true)
	timeout := "--timeout=" + site.Timeout(time.Minute).String()
	submit := func(size, chunk int) (site.Result, []byte) {
		var input []byte
		for len(input) < size {
			input = append(input, strings.ToLower(rand.Text())...)
		}
		file := s.WriteFile("input", input)
		return s.Shardy("run", echoProgram, timeout, "--input", file, "--chunk-size", fmt.Sprint(chunk), "--detach"), input
	}
	accept := func(size, chunk int) (id string, input []byte) {
		r, input := submit(size, chunk)
		if r.Code != 0 {
			t.Fatalf("exit %d: %s", r.Code, r.ErrOut)
		}
		return strings.TrimSpace(r.Out), input
	}
	ready := func() bool {
		res, err := http.Get(s.URL() + "/readyz")
		s.Must(err)
		s.Must(res.Body.Close())
		return res.StatusCode == http.StatusOK
	}
	old, _ := accept(22<<20, 60_000) // These chunks are in the log, so their erasure needs space.
	s.MustRun("pipeline", "cancel", "--yes", old)
	waiting, input := accept(16<<20, 1<<20) // Its outputs do not fit.
	s.StartWorker("a", s.Addr)
	s.StartWorker("b", s.Addr)
	s.Poll("the outputs have filled the disk", func() bool { return !ready() })

	const cause = "disk is full"
	if r, _ := submit(100, 100); r.Code != 4 || !strings.Contains(r.ErrOut, cause) {
		t.Errorf("new work: exit %d: %s", r.Code, r.ErrOut)
	}
	s.AwaitListed(cause, "status")
	s.AwaitListed(cause, "pipeline", "describe", waiting)
	if s.Metrics(s.Addr)["shardy_disk_full"] != 1 {
		t.Error("the metric does not report the full disk")
	}

	s.MustRun("pipeline", "delete", old, "--yes", timeout)
	s.AwaitPipeline(waiting)
	if !bytes.Equal(s.PipelineOutput(waiting), bytes.ToUpper(input)) || !ready() {
		t.Errorf("the output is wrong, or the process is not ready (ready: %t)", ready())
	}
	accept(100, 100)
}

func TestLogServerSurvivesFullDisk(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := site.New(t, site.QuickPolicy())
	dir, address := s.Dir+".log", s.Dir+".address"
	s.Must(os.MkdirAll(dir, 0o700))
	_, _, addr := startLimited(s, `mount -t tmpfs -o size=64m shardy "$KEEP.log" || exit 77; exec "$@"`, true,
		[]string{"log", "serve", "--data-dir", dir, "--listen", "127.0.0.1:0", "--address-file", address}, address)
	s.Flags = append(s.Flags, "--log", "esdb://"+addr+"?tls=false")
	s.Start()
	timeout := "--timeout=" + site.Timeout(time.Minute).String()
	submit := func() site.Result {
		input := make([]byte, 2<<20)
		rand.Read(input)
		return s.Shardy("run", echoProgram, timeout, "--input", s.WriteFile("input", input), "--chunk-size=60000", "--detach")
	}
	r := submit()
	for r.Code == 0 {
		r = submit()
	}
	if r.Code != 4 || !strings.Contains(r.ErrOut, "disk is full: its log directory") {
		t.Fatalf("exit %d: %s", r.Code, r.ErrOut)
	}
	if m := s.Metrics(s.Addr); m["shardy_disk_full"] != 1 || m[`shardy_disk_size_bytes{directory="log"}`] != 64<<20 {
		t.Error("the metrics do not report the full disk")
	}
	s.MustRun("tenant", "delete", "default", "--cancel", "--yes", timeout)
	s.Poll("new work is accepted", func() bool { return submit().Code == 0 })
}

// The reserve makes the disk count as nearly full from the start. The deletion lasts while the blob store is broken.
func TestDeletionComesFirstOnANearlyFullDisk(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	store := filepath.Join(t.TempDir(), "blobs")
	s := site.New(t, site.QuickPolicy(), "--disk-reserve=150", "--blob-url", store, "--keep-history=1h", "--discard-history")
	s.Must(os.MkdirAll(s.Dir, 0o700))
	startWithDiskLimit(s, `mount -t tmpfs -o size=256m shardy "$KEEP" || exit 77; exec "$@"`, true)
	input := s.WriteFile("input", bytes.Repeat([]byte("a"), 1<<20))
	old := strings.TrimSpace(s.MustRun("run", echoProgram, "--input", input, "--chunk-size=2000000", "--detach").Out)
	waiting := site.SmallTasks(site.Rand(t), 1)
	s.Submit(s.AdmitModule("primes", waiting[0].Chunk()), "waiting", waiting, nil)
	s.Must(os.Rename(store, store+".away"))
	s.Must(os.WriteFile(store, nil, 0o600))
	s.MustRun("pipeline", "delete", old, "--cancel", "--yes", "--no-wait")
	s.AwaitListed("a running deletion comes first", "job", "explain", waiting[0].ID)

	s.Must(os.Remove(store))
	s.Must(os.Rename(store+".away", store))
	s.StartWorker("a", s.Addr)
	s.StartWorker("b", s.Addr)
	s.AwaitVerified(waiting)
}
