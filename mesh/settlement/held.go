package settlement

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/shardy-network/orchestrator/events/durable"
)

// spillHeld moves held payments from memory to pages.
func (s *Settlement) spillHeld() error {
	defer s.pace.startWork()()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settler.Spill(s.pages.write)
}

// releaseHeld queues some of the held payments of pipelines that have ended.
func (s *Settlement) releaseHeld() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.settler.Releasable() {
		return
	}
	defer s.pace.startWork()()
	used, err := s.settler.Release(s.pages.read)
	s.usedPages = append(s.usedPages, used...)
	s.dirty = true
	s.updateQueueState()
	s.pageErr = nil
	if err == nil {
		return
	}
	s.pageErr = fmt.Errorf("%w; to rebuild them from the log, remove %s while the process is stopped", err, s.config.File)
	if s.shouldLog("page") {
		s.config.Logger.Error("cannot release held payments", "error", s.pageErr)
	}
}

// removeUsedPages removes the first n of s.usedPages. s.mu must be held.
func (s *Settlement) removeUsedPages(n int) {
	for _, name := range s.usedPages[:n] {
		_ = os.Remove(s.pages.path(name)) // The next Open tries again, and reports a failure.
	}
	s.usedPages = slices.Delete(s.usedPages, 0, n)
}

// pageDir is a directory with one file for each page of held payments. The first write creates it.
type pageDir string

func (d pageDir) path(name [32]byte) string {
	return filepath.Join(string(d), hex.EncodeToString(name[:]))
}

func (d pageDir) read(name [32]byte) ([]byte, error) { return diskStorage{d.path(name)}.read() }

func (d pageDir) write(name [32]byte, page []byte) error {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	if err := durable.SyncDir(filepath.Dir(string(d))); err != nil {
		return err
	}
	return diskStorage{d.path(name)}.write(page)
}

// removeExcept removes every file that is not one of the given pages.
func (d pageDir) removeExcept(names [][32]byte) error {
	files, err := os.ReadDir(string(d))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	keep := map[string]bool{}
	for _, name := range names {
		keep[d.path(name)] = true
	}
	for _, f := range files {
		path := filepath.Join(string(d), f.Name())
		if keep[path] {
			continue
		}
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}
