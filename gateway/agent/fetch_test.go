package agent

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// flakyBlobServer serves one blob, and aborts each response after a number of bytes.
type flakyBlobServer struct {
	data        []byte
	after       int // bytes per response; 0 means no limit
	ignoreRange bool

	mu     sync.Mutex
	sent   int
	ranges []string // the Range header of each request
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

// An interrupted download resumes without repeating bytes, and the next worker on the machine finds
// the blob on disk.
func TestInterruptedDownloadResumes(t *testing.T) {
	b := &flakyBlobServer{data: bytes.Repeat([]byte("0123456789"), 100_000), after: 300_000}
	server := httptest.NewServer(b)
	defer server.Close()
	sum, dir := sha256.Sum256(b.data), filepath.Join(t.TempDir(), "cache")
	for range 2 {
		got, err := newTestBlobStore(t, server, dir).get(t.Context(), blobRef{name: sum, ticket: "a ticket"})
		if err != nil || !bytes.Equal(got, b.data) {
			t.Fatalf("%d bytes, %v", len(got), err)
		}
	}
	server.Close()
	if b.sent != len(b.data) || len(b.ranges) != 4 || b.ranges[3] != "bytes=900000-" {
		t.Errorf("sent %d bytes for a blob of %d; ranges %q", b.sent, len(b.data), b.ranges)
	}
}

// A download whose task was cancelled continues for the next task.
func TestCancelledDownloadResumes(t *testing.T) {
	b := &flakyBlobServer{data: bytes.Repeat([]byte("0123456789"), 100), after: 600}
	ctx, cancel := context.WithCancel(t.Context())
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Range") != "" && ctx.Err() == nil {
			cancel()
			<-r.Context().Done()
			return
		}
		b.ServeHTTP(w, r)
	}))
	defer server.Close()
	l, sum := newTestBlobStore(t, server, ""), sha256.Sum256(b.data)
	if _, err := l.get(ctx, blobRef{name: sum, ticket: "a ticket"}); err == nil {
		t.Fatal("the cancelled download succeeded")
	}
	got, err := l.get(t.Context(), blobRef{name: sum, ticket: "a ticket"})
	server.Close()
	if err != nil || !bytes.Equal(got, b.data) || b.sent != len(b.data) {
		t.Errorf("got %d bytes after %d were sent: %v", len(got), b.sent, err)
	}
}

// A download fails if the server ignores ranges and always aborts at the same offset.
func TestDownloadWithoutProgressFails(t *testing.T) {
	b := &flakyBlobServer{data: make([]byte, 1000), after: 300, ignoreRange: true}
	server := httptest.NewServer(b)
	defer server.Close()
	if _, err := newTestBlobStore(t, server, "").get(t.Context(), blobRef{name: sha256.Sum256(b.data), ticket: "a ticket"}); err == nil {
		t.Error("the download succeeded although the server never sent the whole blob")
	}
	server.Close()
	if len(b.ranges) != 2 {
		t.Errorf("%d requests, want 2", len(b.ranges))
	}
}

// Concurrent requests for the same shared data cause one download.
func TestSharedDataIsFetchedOnce(t *testing.T) {
	b := &flakyBlobServer{data: []byte("weights")}
	server := httptest.NewServer(b)
	defer server.Close()
	l, sum := newTestBlobStore(t, server, ""), sha256.Sum256(b.data)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			x := l.shared([]*workerv1.SharedData{{Sha256: sum[:], Size: 7, Ticket: "a ticket"}}, nil)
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
		t.Errorf("%d requests and %d remaining locks, want 1 and 0", len(b.ranges), len(l.locks))
	}
}

func TestDownloadResumesAfterAnErrorStatus(t *testing.T) {
	for status, repeated := range map[int]int{
		http.StatusServiceUnavailable: 0, http.StatusTooManyRequests: 0, http.StatusRequestedRangeNotSatisfiable: 600,
	} {
		b := &flakyBlobServer{data: bytes.Repeat([]byte("0123456789"), 100), after: 600}
		var requests atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1) == 2 {
				w.WriteHeader(status)
				return
			}
			b.ServeHTTP(w, r)
		}))
		l, sum := newTestBlobStore(t, server, ""), sha256.Sum256(b.data)
		_, first := l.get(t.Context(), blobRef{name: sum, ticket: "a ticket"})
		got, err := l.get(t.Context(), blobRef{name: sum, ticket: "a ticket"})
		server.Close()
		if first == nil || err != nil || !bytes.Equal(got, b.data) || b.sent != len(b.data)+repeated {
			t.Errorf("status %d: got %d bytes after %d were sent: %v, then %v", status, len(got), b.sent, first, err)
		}
	}
}
