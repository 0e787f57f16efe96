package agent

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// TestMain lets the test binary act as a sandbox's child process, as main does in the real binary.
func TestMain(m *testing.M) {
	sandbox.ServeChild()
	soaktest.MainWithLeakCheck(m)
}

type stubRunner struct{ loads atomic.Int64 }

func (r *stubRunner) Load(context.Context, [32]byte, []byte) error { r.loads.Add(1); return nil }
func (r *stubRunner) Run(context.Context, Task) (Result, error)    { return Result{}, nil }

func TestKeyFileIsCreatedOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys", "worker.key")
	keys := make([]ed25519.PrivateKey, 8)
	var all sync.WaitGroup
	for i := range keys {
		all.Go(func() {
			key, err := LoadKey(path)
			if err != nil {
				t.Error(err)
			}
			keys[i] = key
		})
	}
	all.Wait()
	for _, k := range keys[1:] {
		if !k.Equal(keys[0]) {
			t.Fatal("concurrent calls returned different keys for one file")
		}
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("mode %v, %v", info.Mode(), err)
	}
	left, err := os.ReadDir(filepath.Dir(path))
	if err != nil || len(left) != 1 {
		t.Fatalf("the directory contains %v, want only the key file", left)
	}
}

func TestBadKeyFilesAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		mode os.FileMode
	}{
		"short":           {"abcd\n", 0o600},
		"not hex":         {string(bytes.Repeat([]byte("z"), 64)), 0o600},
		"empty":           {"", 0o600},
		"readable by all": {hex.EncodeToString(make([]byte, 32)), 0o644},
		"too large":       {string(bytes.Repeat([]byte("0"), 5000)), 0o600},
	} {
		path := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(path, []byte(c.text), c.mode); err != nil {
			t.Fatal(err)
		}
		if _, err := LoadKey(path); !errors.Is(err, ErrKey) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestConfigIsChecked(t *testing.T) {
	_, key, _ := ed25519.GenerateKey(nil)
	good := Config{Server: "http://127.0.0.1:1", Key: key, Runner: &stubRunner{}}
	if err := good.Validate(); err != nil {
		t.Fatal(err)
	}
	for name, spoil := range map[string]func(*Config){
		"no server":        func(c *Config) { c.Server = "" },
		"other scheme":     func(c *Config) { c.Server = "ftp://x" },
		"no key":           func(c *Config) { c.Key = nil },
		"short key":        func(c *Config) { c.Key = c.Key[1:] },
		"no runner":        func(c *Config) { c.Runner = nil },
		"many runners":     func(c *Config) { c.Runners = 1 << 20 },
		"inverted backoff": func(c *Config) { c.MinBackoff, c.MaxBackoff = time.Hour, time.Second },
	} {
		c := good
		spoil(&c)
		if err := c.Validate(); !errors.Is(err, ErrConfig) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestBackoffGrowsToTheCapWithJitter(t *testing.T) {
	_, key, _ := ed25519.GenerateKey(nil)
	a, err := New(Config{Server: "http://x", Key: key, Runner: &stubRunner{}, MinBackoff: 100 * time.Millisecond, MaxBackoff: 5 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	for failures := range 70 {
		most := 5 * time.Second
		if failures < 6 {
			most = 100 * time.Millisecond << failures
		}
		var longest time.Duration
		for range 200 {
			longest = max(longest, a.backoff(failures, errors.New("x")))
		}
		if longest > most+time.Millisecond || longest < most/2 {
			t.Fatalf("after %d failures the longest backoff is %s, want close to %s", failures, longest, most)
		}
	}
	longest := time.Duration(0)
	for range 200 {
		longest = max(longest, a.backoff(0, &wire.Error{Code: workerv1.ErrorCode_ERROR_CODE_REPLACED}))
	}
	if longest < 2*time.Second {
		t.Fatalf("the longest backoff of a replaced worker is %s, want at least 2s", longest)
	}
}

// A module is downloaded once, verified and cached on disk. It is verified again when it is read
// from the cache.
func TestModulesAreFetchedOnceAndChecked(t *testing.T) {
	module := []byte("module")
	name := sha256.Sum256(module)
	var asked atomic.Int64
	answer := atomic.Pointer[[]byte]{}
	answer.Store(&module)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		if r.URL.Path != "/blob/"+hex.EncodeToString(name[:]) {
			http.NotFound(w, r)
			return
		}
		_, _ = w.Write(*answer.Load())
	}))
	defer s.Close()
	runner := &stubRunner{}
	client := s.Client()
	cfg, err := Config{Server: s.URL, Key: make([]byte, 64), Runner: runner, CacheDir: t.TempDir(), HTTP: client}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	defer client.CloseIdleConnections()
	other := []byte("another")
	answer.Store(&other)
	if err := newBlobStore(cfg).load(t.Context(), blobRef{name: name}); !errors.Is(err, ErrBlob) {
		t.Fatalf("loading a module with the wrong hash: got %v, want ErrBlob", err)
	}
	answer.Store(&module)
	asked.Store(0)
	l := newBlobStore(cfg)
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() {
			if err := l.load(t.Context(), blobRef{name: name}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if asked.Load() != 1 || runner.loads.Load() != 1 {
		t.Fatalf("%d downloads and %d loads, want 1 of each", asked.Load(), runner.loads.Load())
	}
	if err := newBlobStore(cfg).load(t.Context(), blobRef{name: name}); err != nil || asked.Load() != 1 {
		t.Fatalf("loading from the disk cache: %v, %d downloads, want 1", err, asked.Load())
	}
	if err := os.WriteFile(newBlobStore(cfg).path(name), []byte("rotten"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := newBlobStore(cfg).load(t.Context(), blobRef{name: name}); err != nil || asked.Load() != 2 {
		t.Fatalf("loading with a corrupt disk cache: %v, %d downloads, want 2", err, asked.Load())
	}
}

func TestSandboxPoolRunsAModule(t *testing.T) {
	original, err := os.ReadFile("../../cmd/shardy/examples/wasm/primes.wasm")
	if err != nil {
		t.Skip("the example module is missing")
	}
	module, err := wasm.Rewrite(original, wasm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	pool, err := NewSandboxPool(2, sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	name := wasm.Name(module)
	if _, err := pool.Run(t.Context(), Task{Module: name}); !errors.Is(err, sandbox.ErrNotLoaded) {
		t.Fatalf("Run before Load: got %v, want ErrNotLoaded", err)
	}
	if err := pool.Load(t.Context(), name, module); err != nil {
		t.Fatal(err)
	}
	input := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, 0), 100_000)
	var all sync.WaitGroup
	fuel := make([]uint64, 4)
	for i := range fuel {
		all.Go(func() {
			r, err := pool.Run(t.Context(), Task{Module: name, Input: input, FuelLimit: 1 << 40})
			if err != nil || r.Status != eventv1.ResultStatus_RESULT_STATUS_OK || len(r.Output) < 8 {
				t.Errorf("run: %v %v", r.Status, err)
				return
			}
			if n := binary.LittleEndian.Uint64(r.Output); n != 9592 {
				t.Errorf("%d primes below 100,000, want 9,592", n)
			}
			fuel[i] = r.Fuel
		})
	}
	all.Wait()
	for _, f := range fuel {
		if f == 0 || f != fuel[0] {
			t.Fatalf("fuel differs: %v", fuel)
		}
	}
	r, err := pool.Run(t.Context(), Task{Module: name, Input: input, FuelLimit: 1000})
	if err != nil || r.Status != eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL {
		t.Fatalf("with too little fuel: got %v, %v, want status OUT_OF_FUEL", r.Status, err)
	}
}
