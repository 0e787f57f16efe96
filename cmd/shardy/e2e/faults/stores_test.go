package faults

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// largeBlob is too large to be staged in the log, so it is written to the blob store.
var largeBlob = bytes.Repeat([]byte("x"), events.MaxStagedBytes+1)

// get fetches an HTTP path from the orchestrator and returns the status code and the body.
func get(s *site.Site, path string) (int, string) {
	s.Helper()
	req, err := http.NewRequestWithContext(s.Context(), http.MethodGet, s.URL()+path, nil)
	s.Must(err)
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	s.Must(err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	s.Must(err)
	return res.StatusCode, string(body)
}

func awaitReadyz(s *site.Site, status int, text string) {
	s.Helper()
	s.Poll("/readyz reports "+text, func() bool {
		got, body := get(s, "/readyz")
		return got == status && strings.Contains(body, text)
	})
}

// checkRefused runs a command that must exit with code 4 and print text to stderr.
func checkRefused(s *site.Site, text string, args ...string) {
	s.Helper()
	if r := s.Shardy(args...); r.Code != 4 || !strings.Contains(r.ErrOut, text) {
		s.Fatalf("shardy %q: exit %d, want 4 and %q\n%s", args, r.Code, text, r.ErrOut)
	}
}

func TestEmptyMountMakesBlobStoreUnavailable(t *testing.T) {
	t.Parallel()
	s := site.Open(t, site.QuickPolicy())
	dir := filepath.Join(s.Dir, "blobs")
	s.Must(os.Rename(dir, dir+".away"))
	s.Must(os.Mkdir(dir, 0o700))
	awaitReadyz(s, http.StatusServiceUnavailable, "blob store is unavailable")
	if _, err := s.Modules.PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: largeBlob}); connect.CodeOf(err) != connect.CodeUnavailable {
		t.Errorf("upload: got %v, want Unavailable", err)
	}

	s.Must(os.Remove(dir))
	s.Must(os.Rename(dir+".away", dir))
	awaitReadyz(s, http.StatusOK, "ready")
	_, err := s.Modules.PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: largeBlob})
	s.Must(err)
}

func TestSweepOfRemoteLogWhileServing(t *testing.T) {
	t.Parallel()
	s, l := openWithLogServer(t)
	sweep := func() string {
		return s.MustRun("log", "sweep", "--log", "esdb://"+l.addr+"?tls=false", "--data-dir", s.Dir, "--older-than", "1h", "--json").Out
	}
	uploadLongAgo := func() []byte {
		res, err := s.Modules.PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: largeBlob})
		s.Must(err)
		old := time.Now().Add(-2 * time.Hour)
		s.Must(os.Chtimes(filepath.Join(s.Dir, "blobs", blobs.Key([32]byte(res.Ref.Sha256))), old, old))
		return res.Ref.Sha256
	}
	uploadLongAgo()
	if out := sweep(); !strings.Contains(out, `"removed":1,`) {
		t.Fatalf("sweep of an unused upload: %s", out)
	}
	_, err := s.Modules.PutBlob(t.Context(), &operatorv1.PutBlobRequest{Sha256: uploadLongAgo()})
	s.Must(err)
	if out := sweep(); !strings.Contains(out, `"removed":0,`) {
		t.Errorf("sweep of content that was just acknowledged: %s", out)
	}
	awaitReadyz(s, http.StatusOK, "ready")
	checkRefused(s, "has no log", "log", "sweep", "--data-dir", s.Dir)
}

func TestOrchestratorRefusesDifferentLog(t *testing.T) {
	t.Parallel()
	s, l := openWithLogServer(t)
	awaitReadyz(s, http.StatusOK, "ready")
	own := l.dataDir
	l.dataDir = t.TempDir()
	l.outage(0)
	awaitReadyz(s, http.StatusServiceUnavailable, "empty, different or shorter")
	l.Kill()
	if out := s.MustRun("log", "fsck", "--data-dir", l.dataDir, "--json").Out; !strings.Contains(out, `"events":0,`) {
		t.Errorf("the empty log was written to: %s", out)
	}
	l.dataDir = own
	l.start()
	awaitReadyz(s, http.StatusOK, "ready")
	l.stopAndCheck()
}

// TestBackupAndRestore follows the backup and restore procedure in the manual.
func TestBackupAndRestore(t *testing.T) {
	t.Parallel()
	s := site.Open(t, site.QuickPolicy())
	s.Stop()
	backup, log := filepath.Join(t.TempDir(), "copy"), filepath.Join(s.Dir, "log")
	s.MustRun("log", "backup", backup, "--data-dir", s.Dir)
	s.MustRun("audit", "replay", "--data-dir", backup)
	for _, serve := range [][]string{{"serve"}, {"log", "serve"}} {
		if r := s.Shardy(append(serve, "--data-dir", backup, "--listen", "127.0.0.1:0")...); r.Code == 0 || !strings.Contains(r.ErrOut, "is a backup") {
			t.Errorf("%q on a backup: exit %d\n%s", serve, r.Code, r.ErrOut)
		}
	}
	s.Start()
	s.StartWorkers(1)[0].Kill()
	s.Stop()

	s.Must(os.RemoveAll(log))
	s.Must(os.Rename(backup, log))
	serve, _ := s.ServeArgs()
	checkRefused(s, "older copy", serve...)
	checkRefused(s, "older copy", "log", "sweep", "--data-dir", s.Dir)
	s.MustRun("log", "adopt", "--data-dir", s.Dir)
	s.MustRun("log", "adopt", "--data-dir", s.Dir) // A second run records nothing.
	s.Start()
	if out := s.MustRun("worker", "list", "--json").Out; strings.Contains(out, `"key"`) {
		t.Errorf("the list includes a worker that connected after the backup was taken: %s", out)
	}
	s.Poll("a checkpoint is signed", func() bool {
		status, _ := get(s, "/checkpoint")
		return status == http.StatusOK
	})
	s.Stop()
	s.CheckLog()
	if out := s.MustRun("audit", "verify", "--data-dir", s.Dir).Out; strings.Count(out, "events were kept") != 1 || !strings.Contains(out, "lost event") {
		t.Errorf("the audit does not report one restore with its loss:\n%s", out)
	}
}

// TestPublishedCheckpointOutlivesTheTree loses everything that knows of a checkpoint, apart from the
// copy in the blob store, and then continues with an older log.
func TestPublishedCheckpointOutlivesTheTree(t *testing.T) {
	t.Parallel()
	s := site.Open(t, site.QuickPolicy())
	s.Stop()
	backup := filepath.Join(t.TempDir(), "copy")
	s.MustRun("log", "backup", backup, "--data-dir", s.Dir)
	s.Start()
	s.StartWorkers(1)[0].Kill()
	s.Stop()

	for _, name := range []string{"log", "tree", "openwork", "deployment.json", "deployment-checkpoint", "blobs/deployment-last-event.json"} {
		s.Must(os.RemoveAll(filepath.Join(s.Dir, name)))
	}
	s.Must(os.Rename(backup, filepath.Join(s.Dir, "log")))
	s.Start()
	s.Poll("the orchestrator names the remedy", func() bool {
		status, body := get(s, "/checkpoint")
		return status == http.StatusNotFound && strings.Contains(body, "shardy log adopt")
	})
	if out := s.MustRun("status").Out; !strings.Contains(out, "not signing:") || !strings.Contains(out, "shardy log adopt") {
		t.Errorf("status does not say that signing has stopped, or not how to continue:\n%s", out)
	}
	s.Stop()
	s.MustRun("log", "adopt", "--data-dir", s.Dir)
	s.Start()
	s.StartWorkers(1)[0].Kill()
	s.Poll("a checkpoint is signed", func() bool {
		status, _ := get(s, "/checkpoint")
		return status == http.StatusOK
	})
	if out := s.MustRun("status").Out; strings.Contains(out, "not signing") {
		t.Errorf("status reports a problem although checkpoints are signed:\n%s", out)
	}
}
