package agent

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/x/mirror"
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

	traffic    atomic.Int64 // the bytes of all requests and sessions
	unfinished unfinishedDownload
	loaders    sync.WaitGroup      // goroutines that load modules
	loading    *semaphore.Weighted // see maxLoads

	mu     sync.Mutex
	cached map[[32]byte][]byte // guarded by mu
	order  [][32]byte          // keys of cached, oldest first; guarded by mu
	size   uint64              // total bytes in cached; guarded by mu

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
		cfg:        cfg,
		gateways:   newGatewayList(cfg),
		onDownload: func([32]byte) {},
		cached:     make(map[[32]byte][]byte),
		loads:      make(map[[32]byte]*moduleLoad),
		locks:      make(map[[32]byte]*blobLock),
		loading:    semaphore.NewWeighted(maxLoads),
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
	if err != nil {
		if data, err = l.fetch(ctx, ref); err != nil {
			return nil, err
		}
		l.writeToDisk(name, data)
	}
	// Most blobs with a ticket are shared data, which is large and of which each sandbox has a copy.
	// They are cached in memory only if there is no disk cache.
	if ref.ticket == "" || l.cfg.CacheDir == "" {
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
	now := time.Now()
	_ = os.Chtimes(l.path(name), now, now) // the cache evicts by modification time
	return data, nil
}

// writeToDisk adds a blob to the disk cache. Errors are ignored, because the caller already has the
// blob.
func (l *blobStore) writeToDisk(name [32]byte, data []byte) {
	if l.cfg.CacheDir == "" || os.MkdirAll(l.cfg.CacheDir, 0o700) != nil {
		return
	}
	f, err := os.CreateTemp(l.cfg.CacheDir, ".blob-*")
	if err != nil {
		return
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), l.path(name))
	}
	if err != nil {
		_ = os.Remove(f.Name())
		l.cfg.Log.Debug("cannot write blob to the disk cache", "error", err)
		return
	}
	sandbox.TrimCache(l.cfg.CacheDir, l.cfg.DiskBytes)
}
