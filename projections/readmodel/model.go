package readmodel

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
)

// Model is the read model. Its query methods are safe for concurrent use, and each query sees the
// rows of a single log position.
//
// A rebuild requested with Reset is written to a second database. The first keeps serving queries
// until the second has caught up with it and replaces it. A database that is corrupt or has an
// incompatible version is instead deleted at once. Queries then see the rows built so far, and
// Rebuilding reports true.
type Model struct {
	path string
	log  projections.StreamReader
	opts Options

	mu      sync.RWMutex // read-locked during a query; locked while databases are opened, swapped or closed
	current *store       // the database that serves queries
	next    *store       // the database being rebuilt, or nil
	closed  bool

	signalMu sync.Mutex // guards the fields below
	changed  chan struct{}
	lost     chan struct{}
	corrupt  *store // the database in which a query found corruption, or nil
}

var (
	_ projections.Projection = (*Model)(nil)
	_ projections.Batcher    = (*Model)(nil)
	_ projections.Lazy       = (*Model)(nil)
	_ projections.Loser      = (*Model)(nil)
)

// Open opens the database at path, or an in-memory database if path is empty. If the database is
// missing or corrupt, or belongs to another log or an incompatible version, Open replaces it with
// an empty one, and Position returns zero.
func Open(ctx context.Context, path string, log projections.StreamReader, o Options) (*Model, error) {
	m := &Model{path: path, log: log, opts: o.withDefaults(), changed: make(chan struct{}), lost: make(chan struct{})}
	if path != "" {
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return nil, fmt.Errorf("read model: %w", err)
		}
	}
	var err error
	if m.current, err = m.openOrRecreate(ctx, path); err != nil {
		return nil, fmt.Errorf("read model: %w", err)
	}
	if err := m.resumeRebuild(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("read model: %w", err), m.current.close())
	}
	return m, nil
}

// openOrRecreate opens a database, and replaces it with an empty one if it is unusable.
func (m *Model) openOrRecreate(ctx context.Context, path string) (*store, error) {
	s, err := openStore(ctx, path, m.log, m.opts)
	switch {
	case err == nil && s.position() == 0:
		return m.setGoal(ctx, s)
	case err == nil || !needsRebuild(err):
		return s, err
	}
	m.opts.Logger.Warn("read model is unusable; rebuilding it from the log", "path", path, "error", err)
	return m.recreate(ctx, path)
}

// setGoal sets the goal of an empty database to the current end of the log. The database counts as
// incomplete (see Model.Partial) until it has reached that position.
func (m *Model) setGoal(ctx context.Context, s *store) (*store, error) {
	var err error
	if s.goal, err = m.head(ctx); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (m *Model) recreate(ctx context.Context, path string) (*store, error) {
	if path != "" {
		if err := remove(path); err != nil {
			return nil, err
		}
	}
	s, err := openStore(ctx, path, m.log, m.opts)
	if err != nil {
		return nil, err
	}
	return m.setGoal(ctx, s)
}

// head returns the last position of the log, or zero if the log has no Head method.
func (m *Model) head(ctx context.Context) (events.Position, error) {
	if log, ok := m.log.(interface {
		Head(ctx context.Context) (events.Position, error)
	}); ok {
		return log.Head(ctx)
	}
	return 0, nil
}

// needsRebuild reports whether err means that the database must be rebuilt.
func needsRebuild(err error) bool {
	return isCorrupt(err) || errors.Is(err, errOtherVersion) || errors.Is(err, errOtherLog)
}

func (m *Model) rebuildPath() string { return m.path + ".rebuild" }

// resumeRebuild resumes a rebuild that was in progress when the previous process exited.
func (m *Model) resumeRebuild(ctx context.Context) error {
	if m.path == "" {
		return nil
	}
	if _, err := os.Stat(m.rebuildPath()); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if m.current.position() == 0 { // The current database is empty, so a separate rebuild has no benefit.
		return remove(m.rebuildPath())
	}
	next, err := openStore(ctx, m.rebuildPath(), m.log, m.opts)
	if needsRebuild(err) {
		return remove(m.rebuildPath())
	}
	if err != nil {
		return err
	}
	next.goal = max(next.goal, m.current.position())
	m.next = next
	return nil
}

// Close waits for running queries and closes the databases. The projection runner must have
// stopped.
func (m *Model) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil
	}
	m.closed = true
	err := m.current.close()
	if m.next != nil {
		err = errors.Join(err, m.next.close())
	}
	return err
}

// Name returns "read-model".
func (m *Model) Name() string { return "read-model" }

// Filter returns a filter that matches all facts.
func (m *Model) Filter() events.Filter { return events.Filter{} }

// Batch asks the runner for large batches under load. The more of a job's events fall into one
// batch, the less must be written.
func (m *Model) Batch() projections.Batch {
	return projections.Batch{MaxCoalesce: maxCoalesce}
}

// Position returns the log position up to which all records are applied. During a rebuild, it is
// the position of the rebuild.
func (m *Model) Position() events.Position {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.target().position()
}

// target returns the database that receives writes. m.mu must be held.
func (m *Model) target() *store {
	if m.next != nil {
		return m.next
	}
	return m.current
}

// writing returns the database that receives writes, and whether the model is closed.
func (m *Model) writing() (s *store, closed bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.target(), m.closed
}

// Fold accumulates records for the next Apply and reports whether that Apply is due. Any error is
// returned by that Apply.
func (m *Model) Fold(ctx context.Context, batch []events.Record) (full bool) {
	s, closed := m.writing()
	return closed || s.unusable.Load() || s.fold(ctx, batch).full()
}

// Unfold discards the records folded since the last Apply.
func (m *Model) Unfold() {
	if s, _ := m.writing(); s.folded != nil {
		s.folded = nil
		s.resetCaches()
	}
}

// Apply writes the given records and all folded records in one transaction.
func (m *Model) Apply(ctx context.Context, batch []events.Record, upTo events.Position) error {
	s, closed := m.writing()
	if closed {
		return ErrClosed
	}
	if s.unusable.Load() {
		return errors.Join(errLost, m.replace(ctx, s, errLost))
	}
	changes := len(batch) > 0 || s.folded != nil
	malformed, err := s.apply(ctx, batch, upTo)
	switch {
	case needsRebuild(err):
		return errors.Join(err, m.replace(ctx, s, err))
	case err != nil:
		return fmt.Errorf("read model: %w", err)
	}
	if malformed > 0 {
		m.opts.Logger.Warn("read model skipped malformed records", "records", malformed, "up_to", uint64(upTo))
	}
	if err := m.finishRebuild(ctx); err != nil {
		return err
	}
	if changes {
		m.notifyChanged()
	}
	return nil
}

// notifyChanged wakes the receivers of Changed.
func (m *Model) notifyChanged() {
	m.signalMu.Lock()
	defer m.signalMu.Unlock()
	close(m.changed)
	m.changed = make(chan struct{})
}

// Changed returns a channel that is closed when the rows next change. Call it again to wait for a
// later change.
func (m *Model) Changed() <-chan struct{} {
	m.signalMu.Lock()
	defer m.signalMu.Unlock()
	return m.changed
}

// Lost returns a channel that is closed when a query finds the database corrupt. The runner must
// then call Recover.
func (m *Model) Lost() <-chan struct{} {
	m.signalMu.Lock()
	defer m.signalMu.Unlock()
	return m.lost
}

// Rebuilding reports whether a rebuild is in progress. If so, query results may be stale or lack
// the newest rows.
func (m *Model) Rebuilding() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.next != nil || m.current.partial()
}

// Partial reports whether the database that serves queries has not yet reached the position that
// the log had when the database was created. If so, an entity may exist even though the database
// lacks it.
func (m *Model) Partial() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.current.partial()
}

// read runs query on a consistent snapshot of the current database.
func (m *Model) read(ctx context.Context, query func(*conn) error) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.closed {
		return ErrClosed
	}
	s := m.current
	if s.unusable.Load() {
		return ErrRebuilding
	}
	err := s.read(ctx, query)
	if isCorrupt(err) {
		m.reportCorruption(s)
	}
	if errors.Is(err, ErrNotFound) && s.partial() {
		return ErrRebuilding
	}
	return err
}

// reportCorruption records that a query found s corrupt and closes the Lost channel.
func (m *Model) reportCorruption(s *store) {
	m.signalMu.Lock()
	defer m.signalMu.Unlock()
	if m.corrupt == nil {
		m.corrupt = s
		close(m.lost)
	}
}
