package readmodel

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"
)

// maxCoalesce is the longest that a batch waits for more records before it is written. It does not
// wait while a caller is in Runner.WaitFor.
const maxCoalesce = 2 * time.Second

// errLost signals that the model's position has moved back, so the runner must resume reading from
// there.
var errLost = errors.New("read model was corrupt and is being rebuilt")

// Reset starts a rebuild. The existing database serves queries until the rebuild has reached its
// position.
func (m *Model) Reset(ctx context.Context) error {
	path := ""
	if m.path != "" {
		path = m.rebuildPath()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return ErrClosed
	}
	if m.next != nil {
		if err := m.next.close(); err != nil {
			m.opts.Logger.Warn("closing an abandoned rebuild of the read model failed", "error", err)
		}
		m.next = nil
	}
	next, err := m.recreate(ctx, path)
	if err != nil {
		return fmt.Errorf("read model: %w", err)
	}
	next.goal = m.current.position()
	m.next = next
	return nil
}

// finishRebuild replaces the current database with the rebuilt one, once that has reached the log
// position in its goal field.
func (m *Model) finishRebuild(ctx context.Context) error {
	m.mu.RLock()
	done := m.next != nil && m.next.position() >= m.next.goal
	m.mu.RUnlock()
	if !done {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.path == "" {
		err := m.current.close()
		m.current, m.next = m.next, nil
		return err
	}
	// Closing a database checkpoints its write-ahead log, so each database is then a single file.
	// If the process exits between these steps, the next start finds either the old database, or
	// only the rebuilt file, and recovers in both cases.
	err := errors.Join(m.current.close(), m.next.close())
	if err == nil {
		err = remove(m.path)
	}
	if err == nil {
		err = os.Rename(m.rebuildPath(), m.path)
	}
	if err != nil {
		m.opts.Logger.Warn("replacing the read model with its rebuild failed", "error", err)
	}
	m.next = nil
	m.current, err = m.openOrRecreate(ctx, m.path)
	if err != nil {
		m.current = &store{path: m.path, opts: m.opts} // The next Apply recreates this placeholder.
		m.current.unusable.Store(true)
		return fmt.Errorf("read model: %w", err)
	}
	if m.current.position() == 0 {
		return errLost
	}
	return nil
}

// Recover replaces a database that a query has found corrupt with an empty one.
func (m *Model) Recover(ctx context.Context) error {
	m.signalMu.Lock()
	s := m.corrupt
	m.signalMu.Unlock()
	if s == nil {
		return nil
	}
	return m.replace(ctx, s, errLost)
}

// replace deletes a corrupt database and creates an empty one in its place.
func (m *Model) replace(ctx context.Context, s *store, why error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.signalMu.Lock()
	defer m.signalMu.Unlock()
	if m.corrupt != nil {
		m.corrupt, m.lost = nil, make(chan struct{})
	}
	if s != m.current && s != m.next {
		return nil // The database has already been replaced.
	}
	m.opts.Logger.Warn("read model is corrupt; rebuilding it from the log", "path", s.path, "error", why)
	_ = s.close() // An error here would only repeat the corruption.
	s.unusable.Store(true)
	s.reached.Store(0)
	created, err := m.recreate(ctx, s.path)
	if err != nil {
		return fmt.Errorf("read model: %w", err) // The next Apply tries again.
	}
	switch {
	case s == m.next:
		created.goal = max(created.goal, m.current.position())
		m.next = created
	case m.next != nil: // The rebuild continues and will replace the empty database.
		m.current = created
		m.next.goal = max(m.next.goal, s.position())
	default:
		m.current = created
	}
	return nil
}
