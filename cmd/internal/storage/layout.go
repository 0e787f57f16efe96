package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// OpenWorkFile is the name of the file in a data directory in which package openwork saves the open
// jobs and pipelines.
const OpenWorkFile = "openwork"

// UsageFile is the name of the file in a data directory in which package tenants saves the usage.
const UsageFile = "usage"

// ContributionsFile is the name of the file in a data directory in which package leaderboard saves its counts.
const ContributionsFile = "contributions"

// HoldingsDir is the name of the directory in a data directory in which package holdings saves its index.
const HoldingsDir = "holdings"

// TreeDir is the name of the directory in a data directory that holds the Merkle tree of the log.
const TreeDir = "tree"

// DiskHistoryFile is the name of the file in a data directory in which package diskspace saves its samples. They
// describe this machine's disks, so a backup omits them.
const DiskHistoryFile = "disk-history.json"

// VotedFile is the name of the file in a data directory that records how far the orchestrator's key has voted on each
// chain. It lies beside that key, and so survives the loss of MeshDir.
const VotedFile = "voted.json"

// LogDir returns the directory of the embedded log within a data directory.
func LogDir(dataDir string) string { return filepath.Join(dataDir, "log") }

// BlobDir returns the default directory of the blob store within a data directory.
func BlobDir(dataDir string) string { return filepath.Join(dataDir, "blobs") }

// MeshDir returns the directory of the ledger's files within a data directory.
func MeshDir(dataDir string) string { return filepath.Join(dataDir, "mesh") }

func lacksLog(dataDir string) bool {
	_, err := os.Stat(LogDir(dataDir))
	return errors.Is(err, fs.ErrNotExist)
}

// IsBackup reports whether dir is a backup as "shardy log backup" writes it: the log's files are
// directly in dir, and not in a log subdirectory as in a data directory.
func IsBackup(dir string) bool {
	entries, _ := os.ReadDir(dir) // the error is reported when the directory is opened
	return lacksLog(dir) &&
		slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), "MANIFEST-") })
}

// These files mark a data directory whose restore is unfinished, and a destination of "shardy backup".
const (
	RestoreFile = "restore-unfinished.json"
	BackupFile  = "shardy-backup.json"
)

// RefuseBackup returns an error if a backup or an unfinished restore was given in place of a data directory.
func RefuseBackup(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, RestoreFile)); err == nil {
		return fmt.Errorf("%w: the restore into %s is unfinished. Run the same `shardy restore` again to finish it",
			ErrMismatch, dir)
	}
	if _, err := os.Stat(filepath.Join(dir, BackupFile)); err == nil {
		return fmt.Errorf("%s holds backups and is not a data directory. Restore it with `shardy restore %[1]s --data-dir DIR`", dir)
	}
	if !IsBackup(dir) {
		return nil
	}
	return fmt.Errorf("%s is a backup of an event log, not a data directory. To restore it, copy it to DIR/log, "+
		"run `shardy log adopt --data-dir DIR`, and use --data-dir DIR", dir)
}

// RefuseNewLog returns an ErrMismatch if opening the embedded log would create an empty one in a directory that belongs
// to a deployment.
func RefuseNewLog(dataDir string) error {
	r, err := readDir(dataDir)
	if err != nil || r.ID.isZero() || !lacksLog(dataDir) {
		return err
	}
	return fmt.Errorf("%w: the data directory %s belongs to deployment %s, but has no log. Name the deployment's log with --log, "+
		"or put it back at %s; a new log needs a new data directory", ErrMismatch, dataDir, r.ID, LogDir(dataDir))
}
