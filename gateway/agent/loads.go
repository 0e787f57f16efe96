package agent

import (
	"context"
	"maps"
)

// maxAbandonedLoads limits the loads that continue although no caller waits for them. Each holds a
// module in memory, and occupies a sandbox while it compiles.
const maxAbandonedLoads = 2

// moduleLoad tracks the download of one module and its loading into the runner. blobStore.mu guards
// waiters, finished and err.
type moduleLoad struct {
	cancel   context.CancelFunc
	ready    chan struct{} // closed when finished is set
	waiters  int
	finished bool
	err      error
}

// load loads a module into the runner unless it is loaded already. Concurrent callers share one
// load. After a failure, the next caller tries again.
//
// The end of ctx ends only the caller's wait. A task that waits for a slow load is soon recalled, so
// a load that ended with its task might never finish.
func (l *blobStore) load(ctx context.Context, ref blobRef) error {
	name := ref.name
	l.mu.Lock()
	m := l.loads[name]
	switch {
	case m == nil:
		m = l.startLoadLocked(ctx, ref)
	case m.finished:
		l.mu.Unlock()
		return nil
	}
	m.waiters++
	l.mu.Unlock()
	select {
	case <-m.ready:
		return m.err
	case <-ctx.Done():
		l.stopWaiting(name, m)
		return context.Cause(ctx)
	}
}

// startLoadLocked starts a load in the background. The caller holds mu.
func (l *blobStore) startLoadLocked(ctx context.Context, ref blobRef) *moduleLoad {
	name := ref.name
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	m := &moduleLoad{cancel: cancel, ready: make(chan struct{})}
	if len(l.loads) >= maxKnownLoads {
		maps.DeleteFunc(l.loads, func(_ [32]byte, m *moduleLoad) bool { return m.finished })
	}
	l.loads[name] = m
	l.loaders.Go(func() {
		defer cancel()
		err := l.fetchAndCompile(ctx, ref)
		l.mu.Lock()
		defer l.mu.Unlock()
		if err != nil && l.loads[name] == m {
			delete(l.loads, name)
		}
		m.finished = true
		m.err = err
		close(m.ready)
	})
	return m
}

func (l *blobStore) fetchAndCompile(ctx context.Context, ref blobRef) error {
	if err := l.loading.Acquire(ctx, 1); err != nil {
		return err
	}
	defer l.loading.Release(1)
	module, err := l.get(ctx, ref)
	if err != nil {
		return err
	}
	if l.diskLimit() < l.cfg.DiskBytes { // A sandbox that adds compiled code does not know the space that saves take.
		defer l.trim()
	}
	return l.cfg.Runner.Load(ctx, ref.name, module)
}

// stopWaiting removes a waiter from a load. It cancels the load if that leaves too many without a
// waiter. The earlier ones continue, so that some load always finishes.
func (l *blobStore) stopWaiting(name [32]byte, m *moduleLoad) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m.waiters--
	if m.waiters > 0 || m.finished {
		return
	}
	abandoned := 0
	for _, other := range l.loads {
		if other.waiters == 0 && !other.finished {
			abandoned++
		}
	}
	if abandoned > maxAbandonedLoads {
		m.cancel()
		delete(l.loads, name) // The next caller must not receive this cancellation.
	}
}

// forget makes the next call of load start over, after the runner has evicted the module. It does
// nothing if the module is being loaded again already.
func (l *blobStore) forget(name [32]byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.loads[name]; m != nil && m.finished {
		delete(l.loads, name)
	}
}

// stopLoads cancels all loads and waits for them. No call of load may be in progress or follow.
func (l *blobStore) stopLoads() {
	l.mu.Lock()
	for _, m := range l.loads {
		m.cancel()
	}
	l.mu.Unlock()
	l.loaders.Wait()
}
