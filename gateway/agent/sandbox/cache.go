package sandbox

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// cacheFile matches the files that belong to the cache, in its directory and in the engines'
// subdirectories: blobs, compiled code and results of admission named by a hash, and partly written temporary files.
var cacheFile = regexp.MustCompile(`^([0-9a-f]{64}(\.\w*\.tmp|\.memo)?|\.blob-\w+)$`)

// TrimCache removes the oldest cache files in dir until they total at most limit bytes. Other files
// are left alone. A reader that has a file open can finish reading it after its removal. Errors are
// ignored.
func TrimCache(dir string, limit int64) {
	type file struct {
		name string
		size int64
		at   time.Time
	}
	var files []file
	total := int64(0)
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return nil
		case d.IsDir():
			if engine, _, _ := strings.Cut(d.Name(), "-"); path != dir && engine != "wazero" && engine != "wasmtime" {
				return fs.SkipDir
			}
		case d.Type().IsRegular() && cacheFile.MatchString(d.Name()):
			if info, err := d.Info(); err == nil {
				files = append(files, file{name: path, size: info.Size(), at: info.ModTime()})
				total += info.Size()
			}
		}
		return nil
	})
	if total <= limit {
		return
	}
	slices.SortFunc(files, func(a, b file) int { return cmp.Or(a.at.Compare(b.at), strings.Compare(a.name, b.name)) })
	for _, f := range files {
		if total <= limit {
			return
		}
		if os.Remove(f.name) == nil {
			total -= f.size
		}
	}
}
