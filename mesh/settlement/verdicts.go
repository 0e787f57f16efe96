package settlement

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	// blockBytes is the least space that a file is assumed to take.
	blockBytes = 4 << 10
	// disclosureTime is the least time for which the verdicts of a paid range are kept. A worker that is paid
	// too little reads them within 12 minutes, and stops if it cannot.
	disclosureTime = 15 * time.Minute
	// excessInterval is the time between two attempts to prune a directory that exceeds its limit, and the least time
	// between two searches for files that are too old.
	excessInterval = time.Minute
)

// verdictDir holds the verdicts of the latest ranges, from which workers check their pay. No payment
// depends on them. A file's modification time is that of its range's payment, or else that of its creation.
// It is safe for concurrent use, except that calls of prune MUST NOT overlap.
type verdictDir struct {
	dir   pageDir
	limit int64         // in bytes
	age   time.Duration // at which a file is removed; 0 for no limit
	added atomic.Int64  // bytes written since the last call of prune
	// retry is the time of the next prune while the limit is exceeded or age is set, and otherwise zero.
	retry time.Time
}

func newVerdictDir(path string, limit int64, age time.Duration) *verdictDir {
	v := &verdictDir{dir: pageDir(path), limit: limit, age: age}
	v.added.Store(limit) // An earlier process may have had a higher limit.
	return v
}

func (v *verdictDir) write(name [32]byte, content []byte) error {
	v.added.Add(max(int64(len(content)), blockBytes))
	return v.dir.write(name, content)
}

// markPaid starts the disclosure time of a range's files.
func (v *verdictDir) markPaid(names [][32]byte, now time.Time) (err error) {
	for _, name := range names {
		err = cmp.Or(err, os.Chtimes(v.dir.path(name), now, now))
	}
	return err
}

// prune removes the oldest files, if a sixteenth of the limit has been written or a sixteenth of the age has passed
// since the last time. It leaves space for as much again.
//
// It keeps the files that unpaid returns and those within their disclosure time, and returns an error if they
// exceed the limit.
func (v *verdictDir) prune(now time.Time, unpaid func() [][32]byte) error {
	step := v.limit / 16
	if v.added.Load() < step && (v.retry.IsZero() || now.Before(v.retry)) {
		return nil
	}
	v.added.Store(0)
	v.retry = time.Time{}
	if v.age > 0 {
		v.retry = now.Add(max(v.age/16, excessInterval))
	}
	// This precedes the listing, so a range that is paid meanwhile is either named here or has a new time.
	needed := map[string]bool{}
	for _, name := range unpaid() {
		needed[filepath.Base(v.dir.path(name))] = true
	}
	entries, err := os.ReadDir(string(v.dir))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	var total int64
	var old []fs.FileInfo
	for _, e := range entries {
		info, err := e.Info()
		switch {
		case err != nil: // A temporary file may have been renamed.
		case needed[e.Name()] || now.Sub(info.ModTime()) < disclosureTime:
			total += max(info.Size(), blockBytes)
		default:
			old = append(old, info)
		}
	}
	var failure error
	if total > v.limit {
		v.retry = now.Add(excessInterval)
		failure = fmt.Errorf("the verdicts of unpaid ranges and of the last 15 minutes are kept although they take %d bytes, "+
			"and the limit is %d: raise --settle-keep-bytes", total, v.limit)
	}
	slices.SortFunc(old, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, f := range old {
		total += max(f.Size(), blockBytes)
		if total > v.limit-step || v.age > 0 && now.Sub(f.ModTime()) > v.age {
			failure = cmp.Or(failure, os.Remove(filepath.Join(string(v.dir), f.Name())))
		}
	}
	return failure
}

// pruneVerdicts removes old verdicts if they take too much space or are too old.
func (s *Settlement) pruneVerdicts() error {
	return s.verdicts.prune(s.now(), func() [][32]byte {
		s.mu.Lock()
		defer s.mu.Unlock()
		return slices.Concat(s.settler.UnpaidVerdicts())
	})
}

// observeCursor calls Settler.Observe, and starts the disclosure time of a range that is paid. s.mu must be held.
func (s *Settlement) observeCursor(cursor *ledgerv1.Cursor) bool {
	_, closed := s.settler.UnpaidVerdicts()
	known := s.settler.Observe(cursor)
	if _, left := s.settler.UnpaidVerdicts(); len(left) > 0 {
		return known
	}
	if err := s.verdicts.markPaid(closed, s.now()); err != nil && s.shouldLog("verdicts") {
		s.config.Logger.Error("the verdicts of a paid range may be removed early", "error", err)
	}
	return known
}

// Verdicts returns a page of verdicts by its SHA-256, or the list of a range's pages by their root. The
// error wraps os.ErrNotExist if it is not kept.
func (s *Settlement) Verdicts(name [32]byte) ([]byte, error) { return s.verdicts.dir.read(name) }
