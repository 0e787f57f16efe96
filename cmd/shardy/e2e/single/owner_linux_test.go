package single

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

func TestCommandsOfRootLeaveFilesToTheService(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can change the owner of a file")
	}
	const service = 1234
	s := site.Open(t, site.QuickPolicy())
	s.Stop()
	ownedBy := func(user uint32, dir string) (names []string) {
		s.Must(filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
			if err == nil && info.Sys().(*syscall.Stat_t).Uid == user {
				names = append(names, name)
			}
			return err
		}))
		return names
	}

	s.Must(os.Chown(s.Dir, service, service))
	s.MustRun("audit", "replay", "--data-dir", s.Dir)
	if names := ownedBy(service, s.Dir); len(names) != 1 {
		t.Errorf("root's own deployment was given to the owner of its directory: %v", names)
	}

	otherDisk := filepath.Join(t.TempDir(), "log")
	s.Must(os.Rename(filepath.Join(s.Dir, "log"), otherDisk))
	s.Must(os.Symlink(otherDisk, filepath.Join(s.Dir, "log")))
	s.Must(os.Symlink(s.LogDir, filepath.Join(s.Dir, "unrelated")))
	filesOfRoot := func() []string { return append(ownedBy(0, s.Dir), ownedBy(0, otherDisk)...) }
	for _, name := range filesOfRoot() {
		s.Must(os.Lchown(name, service, service))
	}
	for _, command := range []string{"log archive --before 1ms", "log sweep", "audit replay", "serve"} {
		if command == "serve" {
			s.Start()
			s.Stop()
		} else {
			s.MustRun(append(strings.Fields(command), "--data-dir", s.Dir)...)
		}
		if names := filesOfRoot(); len(names) > 0 {
			t.Errorf("%s has left files of root: %v", command, names)
		}
	}
	if names := ownedBy(service, s.LogDir); len(names) > 0 {
		t.Errorf("a link has led to other files: %v", names)
	}
}
