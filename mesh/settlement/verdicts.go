package settlement

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
)

// blockBytes is the least space that a file is assumed to take.
const blockBytes = 4 << 10

// verdictDir holds the verdicts of the latest ranges, from which workers check their pay. No payment
// depends on them. It is safe for concurrent use.
type verdictDir struct {
	dir   pageDir
	limit int64        // in bytes
	added atomic.Int64 // bytes written since the last call of prune
}

func newVerdictDir(path string, limit int64) *verdictDir {
	v := &verdictDir{dir: pageDir(path), limit: limit}
	v.added.Store(limit) // An earlier process may have had a higher limit.
	return v
}

func (v *verdictDir) write(name [32]byte, content []byte) error {
	v.added.Add(max(int64(len(content)), blockBytes))
	return v.dir.write(name, content)
}

// prune removes the oldest files, if a sixteenth of the limit has been written since the last time. It
// leaves space for as much again.
func (v *verdictDir) prune() error {
	step := v.limit / 16
	if v.added.Load() < step {
		return nil
	}
	v.added.Store(0)
	entries, err := os.ReadDir(string(v.dir))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	var files []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil { // A temporary file may have been renamed.
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	var total int64
	var failure error
	for _, f := range files {
		total += max(f.Size(), blockBytes)
		if total > v.limit-step {
			failure = cmp.Or(failure, os.Remove(filepath.Join(string(v.dir), f.Name())))
		}
	}
	return failure
}

// Verdicts returns a page of verdicts by its SHA-256, or the list of a range's pages by their root. The
// error wraps os.ErrNotExist if it is not kept.
func (s *Settlement) Verdicts(name [32]byte) ([]byte, error) { return s.verdicts.dir.read(name) }
