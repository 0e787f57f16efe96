package submit

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// tableMarker holds the path of the table that names the numbered directories beside it, relative to itself.
const tableMarker = ".shardy-table"

// maxMarkerBytes limits the path in tableMarker.
const maxMarkerBytes = 4 << 10

// claimDirectory refuses a directory whose content must not be replaced.
func (o *sweepOutput) claimDirectory() error {
	if err := cmp.Or(o.ws.DeclareOutput(o.file), OutputOptions{To: o.dir, Archives: true}.Check()); err != nil {
		return err
	}
	w := &dirWriter{ws: o.ws, dir: o.dir, archives: o.dirs}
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
	// An empty marker names no table. Another run is about to fill it, or was interrupted before it could.
	if earlier, err := written.File(marker, maxMarkerBytes); err == nil && len(earlier) > 0 {
		if string(earlier) == own {
			return nil // Writing it again would leave it empty for a moment.
		}
		table := filepath.Join(o.dir, string(earlier))
		if _, err := os.Stat(table); err == nil {
			return Usagef("the directories in %s belong to the table %s: remove that, or choose another --output", o.dir, table)
		}
	}
	return os.WriteFile(marker, []byte(own), 0o666)
}

// writeDirectories replaces the directories of an earlier run, once all new ones are unpacked. Their numbers may now
// stand for other tasks, so the earlier table is emptied before that.
func (o *sweepOutput) writeDirectories(ctx context.Context) error {
	return withTempPath(filepath.Join(o.dir, "tasks"), func(staging string) error {
		if err := o.unpackAll(ctx, staging); err != nil {
			return err
		}
		if err := o.clearTable(); err != nil {
			return err
		}
		w := &dirWriter{ws: o.ws, dir: o.dir, archives: o.dirs}
		old, err := w.leftovers()
		for i := 0; i < len(old) && err == nil; i++ {
			err = w.removeFor(old[i], filepath.Join(staging, old[i]))
		}
		for task := 0; task < o.table.Tasks.Len && err == nil; task++ {
			err = o.install(task, staging)
		}
		return err
	})
}

// hasTableInside reports whether the user has named only the directory as the output, and not the table's file.
func (o *sweepOutput) hasTableInside() bool { return o.table.Directory == "." }

func (o *sweepOutput) clearTable() error {
	if o.hasTableInside() {
		if err := o.dirs.KeepEdited(filepath.Base(o.file)); err != nil {
			return err
		}
	}
	if !isRegular(o.file) {
		return nil
	}
	return os.Truncate(o.file, 0)
}

// install moves the directory of a task out of staging, if it has one.
func (o *sweepOutput) install(task int, staging string) error {
	name := strconv.Itoa(task)
	unpacked := filepath.Join(staging, name)
	values, err := o.sent.Values(task)
	if err != nil || !isDir(unpacked) {
		return err
	}
	for i, value := range values {
		values[i] = o.sent.Names[i] + "=" + value
	}
	slices.Sort(values)                                   // A task stays the same if its parameters change their order.
	if err := o.dirs.Remove(name, unpacked); err != nil { // The user may have a file or a link with this name.
		return err
	}
	return o.dirs.Install(name, unpacked, strings.Join(values, " "))
}

func (o *sweepOutput) unpackAll(ctx context.Context, dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for task := range o.table.Tasks.Len {
		archive, _, err := o.store.get(task)
		if archive != nil {
			err = unpackFiles(filepath.Join(dir, strconv.Itoa(task)), archive)
		}
		if err := cmp.Or(err, context.Cause(ctx)); err != nil {
			return fmt.Errorf("%s: %w", o.describe(task), err)
		}
	}
	return nil
}

func isRegular(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

func isDir(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}
