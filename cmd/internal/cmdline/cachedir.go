package cmdline

import (
	"os"
	"path/filepath"
)

// This file resolves the --cache-dir flag of the commands that run modules. The cache matters
// because a large program takes seconds to compile.

// CacheDir returns the directory that the flag's value selects, or "" for no cache. The value "none"
// disables the cache. An empty value selects shardy/name in the user's cache directory, or no cache
// if that is not writable, as for a service account without a home directory.
func CacheDir(value, name string) string {
	if value == "none" {
		return ""
	}
	if value != "" {
		if abs, err := filepath.Abs(value); err == nil { // The sandbox refuses a relative path.
			return abs
		}
		return value
	}
	base, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	dir := filepath.Join(base, "shardy", name)
	if os.MkdirAll(dir, 0o700) != nil {
		return ""
	}
	probe, err := os.MkdirTemp(dir, "probe")
	if err != nil || os.Remove(probe) != nil {
		return ""
	}
	return dir
}
