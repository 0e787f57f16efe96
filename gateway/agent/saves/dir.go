package saves

import (
	"cmp"
	"crypto/rand"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/durable"
)

const (
	ending = ".save"
	// MaxAge is the time after which a save that nobody has continued is removed.
	MaxAge = 7 * 24 * time.Hour
)

// Config configures a directory of saves.
type Config struct {
	// Path is created with the first save.
	Path string
	// Limit is the most bytes that the saves may take.
	Limit int64
	// Spare, if set, returns the bytes that can be written to the disk without harm. The saves take at most half of
	// what would be spare without them.
	Spare func() int64
	// MakeRoom, if set, is called before each save is written, and may free space elsewhere.
	MakeRoom func()
	// Log receives the reasons why tasks are not saved or restored. Default: none.
	Log *slog.Logger
}

// A Dir is a directory of saves. It is safe for concurrent use.
type Dir struct {
	cfg Config

	mu     sync.Mutex // guards the fields below, and those of the files that say so
	files  []*File    // includes those that have not been written yet
	used   int64      // the sizes of those, and of the saves that are being written
	budget writeBudget
}

// Open reads the labels of a directory's saves. It removes those that are incomplete, damaged or too old, and the oldest
// ones beyond Config.Limit.
func Open(cfg Config) *Dir {
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	d := &Dir{cfg: cfg}
	_ = durable.Sweep(cfg.Path) // The directory may not exist yet.
	entries, _ := os.ReadDir(cfg.Path)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ending) {
			d.load(filepath.Join(cfg.Path, e.Name()))
		}
	}
	d.removeExpired()
	slices.SortFunc(d.files, func(a, b *File) int { return a.written.Compare(b.written) })
	for d.used > max(cfg.Limit, 0) {
		cfg.Log.Warn("removing a saved task that exceeds the limit on disk space", "bytes", d.files[0].size, "limit", cfg.Limit)
		d.files[0].Remove()
	}
	return d
}

// limit returns the most bytes that the saves may take now.
func (d *Dir) limit() int64 {
	if d.cfg.Spare == nil {
		return d.cfg.Limit
	}
	return min(d.cfg.Limit, d.Used()/2+max(d.cfg.Spare(), 0)/2)
}

func (d *Dir) load(path string) {
	r, err := open(path)
	if err != nil {
		d.cfg.Log.Warn("removing a saved task that cannot be read", "file", path, "error", err)
		_ = os.Remove(path)
		return
	}
	defer r.Close()
	d.files = append(d.files, &File{dir: d, path: path, label: r.label, size: r.info.Size(), written: r.info.ModTime()})
	d.used += r.info.Size()
}

// Used returns the bytes that the saves take, including those that are being written.
func (d *Dir) Used() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.used
}

// New returns an empty file. The caller MUST remove or release it.
func (d *Dir) New(label []byte) *File {
	f := &File{dir: d, path: filepath.Join(d.cfg.Path, strings.ToLower(rand.Text())+ending), label: label, taken: true}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files = append(d.files, f)
	return f
}

// Take returns a save that is not in use and whose label matches, or nil. The caller MUST remove or release it.
func (d *Dir) Take(matches func(label []byte) bool) *File {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := slices.IndexFunc(d.files, func(f *File) bool { return !f.taken && matches(f.label) })
	if i < 0 {
		return nil
	}
	d.files[i].taken = true
	return d.files[i]
}

// removeIf removes the selected files, also if they are in use. It calls selected with mu held.
func (d *Dir) removeIf(selected func(*File) bool) {
	var found []*File
	d.mu.Lock()
	for _, f := range d.files {
		if selected(f) {
			found = append(found, f)
		}
	}
	d.mu.Unlock()
	for _, f := range found {
		f.Remove()
	}
}

func (d *Dir) removeExpired() {
	d.removeIf(func(f *File) bool { return !f.taken && time.Since(f.written) > MaxAge })
}

// Sweep removes the files below root that are older than age, and the directories that this leaves empty. It serves
// the directories that no process opens any more.
func Sweep(root string, age time.Duration) {
	entries, _ := os.ReadDir(root)
	for _, e := range entries {
		path := filepath.Join(root, e.Name())
		info, err := e.Info()
		if e.IsDir() {
			Sweep(path, age)
		}
		if err == nil && time.Since(info.ModTime()) > age {
			_ = os.Remove(path) // This fails for a directory that still has a save.
		}
	}
}
