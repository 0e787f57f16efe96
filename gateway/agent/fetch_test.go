package agent

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"

	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// breaking serves one blob, and cuts every connection after some bytes.
type flakyBlobServer struct {
	data        []byte
	after       int // bytes per answer; 0: all
	ignoreRange bool

	mu     sync.Mutex
	sent   int
	ranges []string // ranges
}

func (b *flakyBlobServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.URL.Query().Get("ticket") != "a ticket" {
		http.Error(w, "no", http.StatusUnauthorized)
		return
	}
	b.ranges = append(b.ranges, r.Header.Get("Range"))
	from := 0
	if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from); err == nil && !b.ignoreRange {
		w.Header().Set("Content-Length", fmt.Sprint(len(b.data)-from))
		w.WriteHeader(http.StatusPartialContent)
	} else {
		from = 0
	}
	rest := b.data[from:]
	if b.after > 0 && len(rest) > b.after {
		rest = rest[:b.after]
		w.Header().Set("Content-Length", fmt.Sprint(len(b.data)-from))
	}
	n, _ := w.Write(rest)
	b.sent += n
	if len(rest) < len(b.data)-from {
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
}

func newTestBlobStore(t *testing.T, server *httptest.Server, dir string) *blobStore {
	t.Helper()
	_, key, _ := ed25519.GenerateKey(nil)
	cfg, err := Config{Server: server.URL, Key: key, Runner: &stubRunner{}, CacheDir: dir, HTTP: server.Client()}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	return newBlobStore(cfg)
}

// What came before a connection broke is not sent again, and the next worker on the machine finds it all on disk.
func TestInterruptedDownloadResumes(t *testing.T) {
	b := &flakyBlobServer{data: bytes.Repeat([]byte("0123456789"), 100_000), after: 300_000}
	server := httptest.NewServer(b)
	defer server.Close()
	sum, dir := sha256.Sum256(b.data), filepath.Join(t.TempDir(), "cache")
	for range 2 {
		got, err := newTestBlobStore(t, server, dir).get(t.Context(), sum, "a ticket")
		if err != nil || !bytes.Equal(got, b.data) {
			t.Fatalf("%d bytes, %v", len(got), err)
		}
	}
	server.Close()
	if b.sent != len(b.data) || len(b.ranges) != 4 || b.ranges[3] != "bytes=900000-" {
		t.Errorf("%d bytes sent for %d: %q", b.sent, len(b.data), b.ranges)
	}
}

// A server that knows no ranges, breaks off, and makes no headway is given up.
func TestDownloadWithoutProgressFails(t *testing.T) {
	b := &flakyBlobServer{data: make([]byte, 1000), after: 300, ignoreRange: true}
	server := httptest.NewServer(b)
	defer server.Close()
	if _, err := newTestBlobStore(t, server, "").get(t.Context(), sha256.Sum256(b.data), "a ticket"); err == nil {
		t.Error("got what never came")
	}
	server.Close()
	if len(b.ranges) != 2 {
		t.Errorf("%d requests", len(b.ranges))
	}
}

// Sandboxes that want the same data at the same time have it fetched once.
func TestSharedDataIsFetchedOnce(t *testing.T) {
	b := &flakyBlobServer{data: []byte("weights")}
	server := httptest.NewServer(b)
	defer server.Close()
	l, sum := newTestBlobStore(t, server, ""), sha256.Sum256(b.data)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			x := l.shared([]*workerv1.SharedData{{Sha256: sum[:], Size: 7, Ticket: "a ticket"}})
			var got []byte
			for part, err := range x.Load(t.Context()) {
				if err != nil {
					t.Error(err)
				}
				got = append(got, part...)
			}
			if string(got) != "weights" || x.Size != 7 {
				t.Errorf("%q of %d bytes", got, x.Size)
			}
		})
	}
	all.Wait()
	server.Close()
	if len(b.ranges) != 1 || len(l.locks) != 0 {
		t.Errorf("%d requests, %d turns left", len(b.ranges), len(l.locks))
	}
}
