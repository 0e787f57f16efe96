package settlement

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events/durable"
)

// spill moves held payments and verdicts from memory to pages.
func (s *Settlement) spill() error {
	defer s.pace.startWork()()
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(s.settler.Spill(s.pages.write), s.settler.StoreVerdicts(s.verdicts.write))
}

// releaseHeld queues some of the held payments of pipelines that have ended.
func (s *Settlement) releaseHeld() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.settler.Releasable() {
		return nil
	}
	defer s.pace.startWork()()
	used, err := s.settler.Release(s.pages.read)
	s.usedPages = append(s.usedPages, used...)
	s.dirty = true
	s.updateQueueState()
	s.pageErr = nil
	signal(s.wakeReferee)
	if err == nil {
		return nil
	}
	// With ranges, the ledger shows which of the payments were made, so reading the log again loses none.
	if s.settler.PaysRanges() && s.recoverIfDamaged(err) {
		s.pageErr = err
		return err
	}
	s.pageErr = fmt.Errorf("%w; to rebuild them from the log, remove %s while the process is stopped", err, s.config.File)
	if s.shouldLog("page") {
		s.config.Logger.Error("cannot release held payments", "error", s.pageErr)
	}
	return s.pageErr
}

// recoverIfDamaged asks for a call of Recover if err says that a page or the state is damaged, and reports
// whether it does. s.mu must be held.
func (s *Settlement) recoverIfDamaged(err error) bool {
	if !errors.Is(err, settle.ErrCheckpoint) && !errors.Is(err, os.ErrNotExist) {
		return false
	}
	if s.requestRecovery() {
		s.config.Logger.Warn("held payments or the settlement state are unusable, so the log is read again", "error", err)
	}
	return true
}

// removeUsedPages removes the first n of s.usedPages. s.mu must be held.
func (s *Settlement) removeUsedPages(n int) {
	for _, name := range s.usedPages[:n] {
		_ = os.Remove(s.pages.path(name)) // The next Open tries again, and reports a failure.
	}
	s.usedPages = slices.Delete(s.usedPages, 0, n)
}

// pageDir is a directory with files that are named by a hash. The first write creates it.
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
