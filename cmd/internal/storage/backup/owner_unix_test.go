//go:build unix

package backup

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
)

func TestRootRestoresForTheOwnerOfTheDataDirectory(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can change the owner of a file")
	}
	const service = 1234
	w, from := newWorld(t), t.TempDir()
	w.work(1)
	w.backup(from)
	cfg := target(t, from)
	cfg.Copy.Target = logcopy.Side{}
	cfg.Copy.Dir = t.TempDir()
	cfg.Copy.Bucket = t.TempDir()
	check(t, os.Chown(cfg.Copy.Dir, service, service))
	_, err := Restore(t.Context(), cfg)
	check(t, err)
	for _, dir := range []string{cfg.Copy.Dir, cfg.Copy.Bucket} {
		check(t, filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
			if err == nil && info.Sys().(*syscall.Stat_t).Uid != service {
				t.Errorf("%s belongs to another user", name)
			}
			return err
		}))
	}
}
