package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ArchiveDir returns the directory that holds the archives of a local log, or the links to them.
func ArchiveDir(logDir string) string { return filepath.Join(logDir, "archive") }

// CheckArchives returns an error if this process may not write to an archive of the local log that it has opened. The
// log still serves then, but cannot erase content.
func CheckArchives(logDir string) error {
	entries, _ := os.ReadDir(ArchiveDir(logDir)) // Opening the log has reported any error.
	for _, entry := range entries {
		dir, err := filepath.EvalSymlinks(filepath.Join(ArchiveDir(logDir), entry.Name()))
		if err != nil || entry.Name() == "lost+found" {
			continue
		}
		probe := filepath.Join(dir, "writable")
		err = errors.Join(os.WriteFile(probe, nil, 0o600), os.Remove(probe))
		var remedy string
		switch {
		case errors.Is(err, syscall.EROFS):
			remedy = "mount it for writing, add it to the unit's ReadWritePaths,"
		case errors.Is(err, fs.ErrPermission):
			remedy = "give it to the service's user with chown -R,"
		default:
			continue
		}
		return fmt.Errorf("deletions cannot finish, because the archive %s is not writable; %s and restart", dir, remedy)
	}
	return nil
}
