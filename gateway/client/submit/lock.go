package submit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/durable"
)

const lockPoll = 10 * time.Millisecond

// Locked calls do while no other process changes the set. Commands that share a pipeline write at the same moment.
func (s *taskDirs) Locked(ctx context.Context, do func() error) error {
	dir := filepath.Join(s.Dir, recordDir)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for {
		lock, err := durable.Lock(filepath.Join(dir, "lock"))
		if err == nil {
			return cmp.Or(do(), durable.Unlock(lock))
		}
		if !errors.Is(err, durable.ErrLocked) || !hasLocks(dir) {
			return do()
		}
		if err := ctxtime.Sleep(ctx, lockPoll); err != nil {
			return err
		}
	}
}

// hasLocks reports whether a file in dir can be locked at all, which some network file systems refuse.
func hasLocks(dir string) bool {
	name := filepath.Join(dir, fmt.Sprint("lock-", os.Getpid()))
	defer os.Remove(name)
	lock, err := durable.Lock(name)
	return err == nil && durable.Unlock(lock) == nil
}
