//go:build unix

package backup

import (
	"io/fs"
	"os"
	"syscall"
)

// handOver gives the files that root has restored below dir to the owner of the data directory. That is the user of
// the service, who could not read them otherwise.
func handOver(dir, dataDir string) error {
	info, err := os.Stat(dataDir)
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	if os.Geteuid() != 0 || owner.Uid == 0 {
		return nil
	}
	root, err := os.OpenRoot(dir) // The owner could add links that lead out of the directory.
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && entry.Name() == "lost+found" {
			return fs.SkipDir
		}
		info, err := root.Lstat(name)
		if err != nil || info.Sys().(*syscall.Stat_t).Uid != 0 {
			return err
		}
		return root.Lchown(name, int(owner.Uid), int(owner.Gid))
	})
}
