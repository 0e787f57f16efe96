package agent

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/mirror"
)

// ErrBlob means that a downloaded blob does not have the SHA-256 under which it was requested, or
// exceeds Config.MaxBlob.
var ErrBlob = errors.New("agent: downloaded blob does not match its SHA-256")

// blobStore downloads modules and shared data by hash, and keeps them in bounded caches in memory
// and on disk.
type blobStore struct {
	cfg      Config
	gateways *gatewayList
	routes   *routes
	client   *http.Client // for orchestrators
	mirrors  transport
	ranking  mirror.Ranking
	// onDownload is called when a request for a blob starts, and at every reportInterval during it.
	onDownload func(name [32]byte)
	// onDiskError is called when a download cannot be stored. repeated means that the blob was downloaded before.
	onDiskError func(err error, repeated bool)
	diskLimit   func() int64 // the bytes that the cache directory may take now

	traffic    atomic.Int64 // the bytes of all requests and sessions
	unfinished unfinishedDownload
	loaders    sync.WaitGroup      // goroutines that load modules
	loading    *semaphore.Weighted // see maxLoads

	mu     sync.Mutex
	cached map[[32]byte][]byte // guarded by mu
	order  [][32]byte          // keys of cached, oldest first; guarded by mu
	size   uint64              // total bytes in cached; guarded by mu

	unsaved    map[[32]byte]bool // blobs that could not be written to the disk cache; guarded by mu
	saveFailed bool              // the last write to the disk cache failed; guarded by mu
	prefetched [32]byte          // the name of the last shared data that prefetch has seen; guarded by mu

	loads map[[32]byte]*moduleLoad // modules that the runner has loaded or is loading; guarded by mu
	locks map[[32]byte]*blobLock   // blobs that are being read or downloaded; guarded by mu
}

// blobLock is held while one blob is read or downloaded. Other callers wait, and then find the blob
// in a cache.
type blobLock struct {
	sem     chan struct{} // capacity 1; full while the lock is held
	callers int           // holder and waiters; guarded by blobStore.mu
}

// transport sends requests without following redirects.
type transport interface {
	http.RoundTripper
	CloseIdleConnections()
}

func newBlobStore(cfg Config) *blobStore {
	l := &blobStore{
		cfg:         cfg,
		gateways:    newGatewayList(cfg),
		onDownload:  func([32]byte) {},
		onDiskError: func(error, bool) {},
		diskLimit:   func() int64 { return cfg.DiskBytes },
		unsaved:     make(map[[32]byte]bool),
		cached:      make(map[[32]byte][]byte),
		loads:       make(map[[32]byte]*moduleLoad),
		locks:       make(map[[32]byte]*blobLock),
		loading:     semaphore.NewWeighted(maxLoads),
	}
	exceptions := mirror.GuardConfig{Traffic: &l.traffic}
	if !cfg.PublicOnly {
		exceptions.Server = cfg.Server
		exceptions.AllowPrivate = cfg.PrivateMirrors
	}
	guard := mirror.NewGuard(exceptions)
	l.mirrors = guard
	l.routes = newRoutes(cfg, &l.traffic)
	l.client = l.routes.client(guard)
	return l
}

// get returns a blob from memory, from disk or from the network.
func (l *blobStore) get(ctx context.Context, ref blobRef) ([]byte, error) {
	name := ref.name
	if data, ok := l.inMemory(name); ok {
		return data, nil
	}
	unlock, err := l.lockBlob(ctx, name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if data, ok := l.inMemory(name); ok {
		return data, nil
	}
	data, err := l.readFromDisk(name)
	onDisk := err == nil
	if !onDisk {
		if data, err = l.fetch(ctx, ref); err != nil {
			return nil, err
		}
		onDisk = l.save(name, data)
	}
	// Most blobs with a ticket are shared data, which is large and of which each sandbox has a copy.
	// They are cached in memory only if they are not on disk.
	if ref.ticket == "" || !onDisk {
		l.addToMemory(name, data)
	}
	return data, nil
}

func (l *blobStore) inMemory(name [32]byte) ([]byte, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	data, ok := l.cached[name]
	return data, ok
}

// lockBlob waits until no other goroutine is reading or downloading the blob.
func (l *blobStore) lockBlob(ctx context.Context, name [32]byte) (unlock func(), err error) {
	l.mu.Lock()
	t := l.locks[name]
	if t == nil {
		t = &blobLock{sem: make(chan struct{}, 1)}
		l.locks[name] = t
	}
	t.callers++
	l.mu.Unlock()
	release := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		t.callers--
		if t.callers == 0 {
			delete(l.locks, name)
		}
	}
	select {
	case t.sem <- struct{}{}:
		return func() { <-t.sem; release() }, nil
	case <-ctx.Done():
		release()
		return nil, context.Cause(ctx)
	}
}

func (l *blobStore) addToMemory(name [32]byte, data []byte) {
	n := uint64(len(data))
	if n > l.cfg.CacheBytes {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.cached[name]; ok {
		return
	}
	for l.size+n > l.cfg.CacheBytes {
		l.size -= uint64(len(l.cached[l.order[0]]))
		delete(l.cached, l.order[0])
		l.order = l.order[1:]
	}
	l.cached[name] = data
	l.order = append(l.order, name)
	l.size += n
}

func (l *blobStore) path(name [32]byte) string {
	return filepath.Join(l.cfg.CacheDir, hex.EncodeToString(name[:]))
}

func (l *blobStore) readFromDisk(name [32]byte) ([]byte, error) {
	if l.cfg.CacheDir == "" {
		return nil, os.ErrNotExist
	}
	info, err := os.Stat(l.path(name))
	if err != nil || uint64(info.Size()) > l.cfg.MaxBlob {
		return nil, os.ErrNotExist
	}
	data, err := os.ReadFile(l.path(name))
	if err != nil || sha256.Sum256(data) != name {
		return nil, os.ErrNotExist
	}
	l.touch(name)
	return data, nil
}

// touch makes a cached file the last to be evicted, which goes by the time of modification.
func (l *blobStore) touch(name [32]byte) {
	if now := time.Now(); l.cfg.CacheDir != "" {
		_ = os.Chtimes(l.path(name), now, now) // It may not be in the cache.
	}
}

// save adds a downloaded blob to the disk cache, if there is one, and reports whether it is there.
func (l *blobStore) save(name [32]byte, data []byte) bool {
	if l.cfg.CacheDir == "" {
		return false
	}
	err := l.writeToDisk(name, data)
	l.mu.Lock()
	l.saveFailed = err != nil
	repeated := l.unsaved[name]
	delete(l.unsaved, name)
	if err != nil && len(l.unsaved) < maxKnownLoads {
		l.unsaved[name] = true
	}
	l.mu.Unlock()
	if err != nil {
		l.onDiskError(err, repeated)
	}
	return err == nil
}

// fullCacheHold is the time without new tasks after neither the disk nor the memory could keep a blob.
const fullCacheHold = time.Hour

// handleDiskError tells the owner that the cache does not work, and keeps that from multiplying the downloads.
func (a *Agent) handleDiskError(err error, repeated bool) {
	a.cfg.Log.Warn("cannot write to the cache directory; using memory instead", "error", err)
	a.health.setError(fmt.Errorf("cannot write to the cache directory: %w", err))
	if repeated {
		a.tasks.mu.Lock()
		defer a.tasks.mu.Unlock()
		a.tasks.holdFor(fullCacheHold, "the tasks' data does not fit into the cache; free some disk space")
	}
}

func (l *blobStore) writeToDisk(name [32]byte, data []byte) error {
	if limit := l.diskLimit(); int64(len(data)) > limit {
		return fmt.Errorf("a file of %d bytes exceeds the cache limit of %d", len(data), limit)
	}
	if err := os.MkdirAll(l.cfg.CacheDir, 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(l.cfg.CacheDir, ".blob-*")
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), l.path(name))
	}
	if err != nil {
		_ = os.Remove(f.Name())
		return err
	}
	l.trim()
	return nil
}

// trim makes the cache directory fit into its limit.
func (l *blobStore) trim() {
	if l.cfg.CacheDir != "" {
		sandbox.TrimCache(l.cfg.CacheDir, l.diskLimit())
	}
}
