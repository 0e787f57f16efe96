//go:build unix

package reload

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestEditKeepsLinkModeAndOwner(t *testing.T) {
	dir := t.TempDir()
	name, link := filepath.Join(dir, "tokens.json"), filepath.Join(dir, "link")
	uid, gid := os.Getuid(), os.Getgid()
	if uid == 0 {
		uid, gid = 1234, 5678
	}
	err := errors.Join(os.WriteFile(name, nil, 0o600), os.Chmod(name, 0o640), os.Chown(name, uid, gid), os.Symlink(name, link),
		EditTokens(t.Context(), link, add("root")))
	if err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(name)
	if err != nil {
		t.Fatal(err)
	}
	if s := info.Sys().(*syscall.Stat_t); info.Size() == 0 || info.Mode() != 0o640 || int(s.Uid) != uid || int(s.Gid) != gid {
		t.Errorf("%d bytes, mode %v, owner %d:%d", info.Size(), info.Mode(), s.Uid, s.Gid)
	}
}
