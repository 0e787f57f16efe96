package blobs

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/events/durable"
)

// claimSuffix follows a pack's key in the name of the directory that holds the claims on that pack.
const claimSuffix = ".edit"

// A packClaim provides compare-and-swap for a pack in a directory, without locks or timeouts. It is the temporary file
// that will replace the pack. A process creates this file, removes all other claims on the pack, and only then reads
// the pack. Of two processes, the later one therefore either reads what the earlier one has written, or has removed
// the file that the earlier one was going to rename.
type packClaim struct {
	dir  *localDir
	id   packID
	file *os.File
}

func (f *localDir) claimsOf(id packID) string { return f.path(id.key() + claimSuffix) }

// claim begins the replacement of a pack. The caller must release the result.
func (f *localDir) claim(id packID) (*packClaim, error) {
	dir, name := f.claimsOf(id), rand.Text()+".tmp"
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return nil, lostIfMissing(err)
	}
	c := &packClaim{f, id, file}
	claims, err := os.ReadDir(dir)
	for _, other := range claims {
		if other.Name() != name {
			err = errors.Join(err, ignoreMissing(os.Remove(filepath.Join(dir, other.Name()))))
		}
	}
	if err == nil && len(claims) > 1 { // A removed file may have held content that is about to be erased.
		err = durable.SyncDir(dir)
	}
	if err != nil {
		c.release()
		return nil, lostIfMissing(err)
	}
	return c, nil
}

// isClaimed reports whether a process may be about to replace a pack.
func (f *localDir) isClaimed(id packID) bool {
	claims, err := os.ReadDir(f.claimsOf(id))
	return len(claims) > 0 || ignoreMissing(err) != nil
}

// touchPack sets a pack's modification time to now. If it reports true, the pack has the given size, and a concurrent
// sweep keeps it. A sweep that has seen the earlier time had claimed the pack before. It therefore either still has
// that claim, or has changed the pack's size.
func (f *localDir) touchPack(id packID, size int64) bool {
	if _, ok := f.touch(id.key()); !ok || f.isClaimed(id) {
		return false
	}
	info, err := os.Stat(f.path(id.key()))
	return err == nil && info.Size() == size
}

// commit durably replaces the pack, or returns errPackChanged.
func (c *packClaim) commit(data []byte) error {
	_, err := c.file.Write(data)
	if err := errors.Join(err, c.file.Sync(), c.file.Close()); err != nil {
		return err
	}
	if err := os.Rename(c.file.Name(), c.dir.path(c.id.key())); err != nil {
		return lostIfMissing(err)
	}
	return c.dir.sync(c.id.key())
}

// release removes what is left of the claim. Each step fails harmlessly after a commit or beside another claim.
func (c *packClaim) release() {
	_ = c.file.Close()
	_ = os.Remove(c.file.Name())
	_ = os.Remove(filepath.Dir(c.file.Name()))
}

func lostIfMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return errPackChanged
	}
	return err
}
