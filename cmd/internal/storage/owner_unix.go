//go:build unix

package storage

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// HandOver gives root's files below dir to the owner of the data directory.
func HandOver(dir, dataDir string) error {
	info, err := os.Stat(dataDir)
	if err != nil || os.Geteuid() != 0 {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return changeOwner(root, ownerOf(info))
}

// markers are files that the first user of a data directory, a log or a blob store creates, and that are not replaced.
var markers = []string{"server.key", "log/LOCK", "tree/lock", "LOCK", "deployment-id"}

// RepairOwner gives root's files below dir to its owner, if that user keeps a data directory, a log or a blob store there.
// It thus leaves alone a directory that was named by mistake, and one in which only root has run Shardy.
func RepairOwner(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil // Nothing can have been written there.
	}
	defer root.Close()
	info, err := root.Stat(".")
	if err != nil {
		return err
	}
	for _, name := range markers {
		marker, err := root.Lstat(name)
		if err == nil && ownerOf(marker).Uid == ownerOf(info).Uid {
			return changeOwner(root, ownerOf(info))
		}
	}
	return nil
}

func ownerOf(info fs.FileInfo) *syscall.Stat_t { return info.Sys().(*syscall.Stat_t) }

func changeOwner(root *os.Root, owner *syscall.Stat_t) error {
	if owner.Uid == 0 {
		return nil
	}
	change := func(name string, entry fs.DirEntry) error {
		if entry.IsDir() && entry.Name() == "lost+found" {
			return fs.SkipDir
		}
		info, err := entry.Info()
		if err != nil || ownerOf(info).Uid != 0 {
			return err
		}
		return root.Lchown(name, int(owner.Uid), int(owner.Gid))
	}
	return fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil {
			err = change(name, entry)
		}
		if errors.Is(err, fs.ErrNotExist) { // A running service has just removed the file.
			return nil
		}
		return err
	})
}
