package agent

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// ErrBlob means that the orchestrator's answer to a blob's name was not that blob.
var ErrBlob = errors.New("agent: blob does not match its name")

// library fetches modules and shared data by hash, once each, and keeps them within bounds.
type blobStore struct {
	cfg      Config
	gateways *gatewayList

	mu     sync.Mutex
	cached map[[32]byte][]byte // guarded by mu
	order  [][32]byte          // oldest first; guarded by mu
	size   uint64              // guarded by mu

	loads map[[32]byte]*moduleLoad // modules that the runner has, or is being given; guarded by mu
	locks map[[32]byte]*blobLock   // blobs that are being got; guarded by mu
}

// turn is held by the one who gets a blob; the others wait, and then find it.
type blobLock struct {
	sem     chan struct{} // has room for one
	callers int           // guarded by library.mu
}

// loading is one module's way into the runner; ready is closed when it is over.
type moduleLoad struct {
	ready chan struct{}
	err   error // valid once ready is closed
}

func newBlobStore(cfg Config) *blobStore {
	return &blobStore{cfg: cfg, gateways: newGatewayList(cfg), cached: make(map[[32]byte][]byte), loads: make(map[[32]byte]*moduleLoad), locks: make(map[[32]byte]*blobLock)}
}

// load gives a module to the runner unless it has it. Callers that come together wait for one load; a failure is tried
// again by the next caller.
func (l *blobStore) load(ctx context.Context, name [32]byte) error {
	l.mu.Lock()
	pending := l.loads[name]
	first := pending == nil
	if first {
		pending = &moduleLoad{ready: make(chan struct{})}
		l.loads[name] = pending
	}
	l.mu.Unlock()
	if !first {
		select {
		case <-pending.ready:
			return pending.err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	module, err := l.get(ctx, name, "")
	if err == nil {
		err = l.cfg.Runner.Load(ctx, name, module)
	}
	pending.err = err
	if err != nil {
		l.forget(name)
	}
	close(pending.ready)
	return err
}

// forget makes the next load of a module start anew: the runner has dropped it, or never got it.
func (l *blobStore) forget(name [32]byte) {
	l.mu.Lock()
	delete(l.loads, name)
	l.mu.Unlock()
}

// get finds a blob in memory, on disk, or at the orchestrator, which may want a ticket.
func (l *blobStore) get(ctx context.Context, name [32]byte, ticket string) ([]byte, error) {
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
		if data, err = l.fetch(ctx, name, ticket); err != nil {
			return nil, err
		}
		l.writeToDisk(name, data)
	}
	if ticket == "" || l.cfg.CacheDir == "" { // shared data is large, and each sandbox has it: the disk will do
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

// enter waits until nobody else gets the blob.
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
		if t.callers--; t.callers == 0 {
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
	_ = os.Chtimes(l.path(name), now, now) // the oldest give way
	return data, nil
}

// toDisk keeps a copy. Failing to is no failure: the blob is there.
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
		l.cfg.Log.Debug("blob not kept on disk", "error", err)
		return
	}
	sandbox.TrimCache(l.cfg.CacheDir, l.cfg.DiskBytes)
}
