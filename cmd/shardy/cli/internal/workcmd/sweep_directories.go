package workcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// tableMarker holds the path of the table that names the numbered directories beside it, relative to itself.
const tableMarker = ".shardy-table"

// maxMarkerBytes limits the path in tableMarker.
const maxMarkerBytes = 4 << 10

// claimDirectory refuses a directory whose content must not be replaced.
func (o *sweepOutput) claimDirectory() error {
	if err := cmp.Or(o.app.DeclareOutput(o.file), outputFlags{to: o.dir, archives: true}.check()); err != nil {
		return err
	}
	w := &dirWriter{app: o.app, dir: o.dir, archives: true}
	old, err := w.leftovers()
	for i := 0; i < len(old) && err == nil; i++ {
		err = w.checkRemovable(old[i])
	}
	if err != nil {
		return err
	}
	own, err := filepath.Rel(o.dir, o.file)
	if err != nil {
		return err
	}
	marker := filepath.Join(o.dir, tableMarker)
	if earlier, err := written.File(marker, maxMarkerBytes); err == nil && string(earlier) != own {
		table := filepath.Join(o.dir, string(earlier))
		if _, err := os.Stat(table); err == nil {
			return core.Usagef("the directories in %s belong to the table %s: remove that, or choose another --output", o.dir, table)
		}
	}
	return os.WriteFile(marker, []byte(own), 0o666)
}

// writeDirectories replaces the directories of an earlier run, once all new ones are unpacked. Their numbers may now
// stand for other tasks, so the earlier table is emptied before that.
func (o *sweepOutput) writeDirectories(ctx context.Context) error {
	return core.WithTempPath(filepath.Join(o.dir, "tasks"), func(staging string) error {
		if err := o.unpackAll(ctx, staging); err != nil {
			return err
		}
		if isRegular(o.file) {
			if err := os.Truncate(o.file, 0); err != nil {
				return err
			}
		}
		w := &dirWriter{app: o.app, dir: o.dir, archives: true}
		if err := w.removeOtherNumbers(); err != nil {
			return err
		}
		for task := range o.table.Grid.Len {
			name := strconv.Itoa(task)
			err := os.Rename(filepath.Join(staging, name), filepath.Join(o.dir, name))
			if err != nil && !errors.Is(err, fs.ErrNotExist) { // A failed task has no directory.
				return err
			}
		}
		return nil
	})
}

func (o *sweepOutput) unpackAll(ctx context.Context, dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for task := range o.table.Grid.Len {
		stored, err := o.store.Get(task)
		if err == nil && stored[0] == "" {
			err = unpack(filepath.Join(dir, strconv.Itoa(task)), []byte(stored[1]))
		}
		if err := cmp.Or(err, context.Cause(ctx)); err != nil {
			return fmt.Errorf("%s: %w", o.table.Grid.Describe(task), err)
		}
	}
	return nil
}

func isRegular(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}
