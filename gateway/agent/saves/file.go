package saves

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

var errRemoved = errors.New("the task has ended")

// A File holds the latest save of one task. Remove and Exists may be called at any time, and the other methods by the
// goroutine that runs the task.
type File struct {
	dir  *Dir
	path string

	// changing is held while the file is replaced or removed, which can take seconds. It precedes dir.mu.
	changing sync.Mutex

	// dir.mu guards these fields.
	label   []byte
	size    int64 // 0 if there is no save
	written time.Time
	taken   bool
	removed bool

	// These describe the run in progress, at its first pause or at its last attempt to save.
	since     time.Time // zero before that pause
	sinceFuel uint64
	failing   bool // the last attempt has failed, which has been logged
}

// Label returns the label of the latest save. The caller MUST NOT modify it.
func (f *File) Label() []byte {
	f.dir.mu.Lock()
	defer f.dir.mu.Unlock()
	return f.label
}

// Exists reports whether the file has a save.
func (f *File) Exists() bool {
	f.dir.mu.Lock()
	defer f.dir.mu.Unlock()
	return f.size > 0
}

// Restore implements sandbox.Keeper. If the save cannot be opened, reading it fails.
func (f *File) Restore() io.ReadCloser {
	f.since = time.Time{}
	if !f.Exists() {
		return nil
	}
	r, err := open(f.path)
	if err == nil && !bytes.Equal(r.label, f.Label()) {
		err = errors.Join(errors.New("the file belongs to another task"), r.Close())
	}
	if err != nil {
		return io.NopCloser(failedReader{err: err})
	}
	return r
}

type failedReader struct{ err error }

func (r failedReader) Read([]byte) (int, error) { return 0, r.err }

// Due reports whether a task should be saved at this pause. It MUST be called at each. intervalFuel is the most fuel
// that the task's client wants between two saves, or 0.
func (f *File) Due(p *sandbox.Pause, intervalFuel uint64) bool {
	now := time.Now()
	if f.since.IsZero() {
		f.since = now
		f.sinceFuel = 0
		if f.Exists() {
			f.sinceFuel = p.FuelUsed
		}
	}
	return isDue(now.Sub(f.since), p.FuelUsed-f.sinceFuel, intervalFuel, f.HasBudget())
}

// HasBudget reports whether the directory's rate of writes allows for a save that is not necessary.
func (f *File) HasBudget() bool {
	f.dir.mu.Lock()
	defer f.dir.mu.Unlock()
	return f.dir.budget.allows(time.Now())
}

// Write saves a paused task. The task can continue after an error.
func (f *File) Write(p *sandbox.Pause, label []byte) error {
	err := f.write(p, label)
	f.since = time.Now()
	f.sinceFuel = p.FuelUsed
	if err != nil && !f.failing && !f.isRemoved() {
		f.dir.cfg.Log.Warn("cannot save a task; it loses its progress if this process stops", "error", err)
	}
	f.failing = err != nil
	return err
}

func (f *File) write(p *sandbox.Pause, label []byte) error {
	d := f.dir
	image, size, err := p.Image()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(d.cfg.Path, 0o700); err != nil {
		return err
	}
	size = fileSize(label, size)
	if err := f.reserve(size); err != nil {
		return err
	}
	defer d.addUsed(-size)
	if d.cfg.MakeRoom != nil {
		d.cfg.MakeRoom()
	}
	temp, err := os.CreateTemp(d.cfg.Path, "*"+durable.Ending)
	if err != nil {
		return err
	}
	defer os.Remove(temp.Name()) // It no longer exists after the rename.
	if err := errors.Join(encode(temp, label, image), temp.Sync(), temp.Close()); err != nil {
		return err
	}
	if err := f.replace(temp.Name(), label, size); err != nil {
		return err
	}
	return durable.SyncDir(d.cfg.Path)
}

// reserve counts the size of a new save as used. If that helps, it first gives up the saves that are not in use, and
// then this file's previous one.
func (f *File) reserve(size int64) error {
	d := f.dir
	limit := d.limit()
	d.mu.Lock()
	defer d.mu.Unlock()
	unneeded := slices.DeleteFunc(slices.Clone(d.files), func(other *File) bool { return other.taken })
	slices.SortFunc(unneeded, func(a, b *File) int { return a.written.Compare(b.written) })
	needed := d.used - f.size
	for _, other := range unneeded {
		needed -= other.size
	}
	if needed+size > limit {
		return fmt.Errorf("its %d MiB exceed the %d MiB of disk space that are left for saves", size>>20+1, max(limit-needed, 0)>>20)
	}
	d.used += size
	d.budget = d.budget.spend(size, time.Now())
	for _, other := range append(unneeded, f) {
		if d.used <= limit {
			break
		}
		other.taken = true
		d.mu.Unlock()
		other.clear(other != f)
		d.mu.Lock()
	}
	return nil
}

func (d *Dir) addUsed(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.used += bytes
}

func (f *File) isRemoved() bool {
	f.dir.mu.Lock()
	defer f.dir.mu.Unlock()
	return f.removed
}

// replace makes a complete temporary file the save.
func (f *File) replace(temp string, label []byte, size int64) error {
	f.changing.Lock()
	defer f.changing.Unlock()
	if f.isRemoved() {
		return errRemoved
	}
	if err := os.Rename(temp, f.path); err != nil {
		return err
	}
	d := f.dir
	d.mu.Lock()
	defer d.mu.Unlock()
	d.used += size - f.size
	f.size = size
	f.label = label
	f.written = time.Now()
	return nil
}

// Discard removes a save that could not be restored, so that the task starts from its input.
func (f *File) Discard(cause error) {
	f.dir.cfg.Log.Warn("removing a saved task that cannot be restored", "error", cause)
	f.clear(false)
}

// Remove removes the save. Later writes fail.
func (f *File) Remove() { f.clear(true) }

// Release keeps the save, if there is one, for a later call of [Dir.Take].
func (f *File) Release() {
	if !f.Exists() {
		f.Remove()
		return
	}
	f.dir.mu.Lock()
	defer f.dir.mu.Unlock()
	f.taken = false
}

func (f *File) clear(forGood bool) {
	f.changing.Lock()
	defer f.changing.Unlock()
	if f.Exists() {
		if err := os.Remove(f.path); err != nil && !errors.Is(err, os.ErrNotExist) {
			f.dir.cfg.Log.Warn("cannot remove a saved task", "error", err)
		}
	}
	d := f.dir
	d.mu.Lock()
	defer d.mu.Unlock()
	d.used -= f.size
	f.size = 0
	if forGood {
		f.removed = true
		d.files = slices.DeleteFunc(d.files, func(other *File) bool { return other == f })
	}
}
