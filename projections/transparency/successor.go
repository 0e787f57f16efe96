package transparency

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
)

// successor is the storage of a tree with the second origin. It is a subdirectory, so that the old
// tree stays as it is, and an earlier release can continue it after a rollback.
type successor struct{ storage }

const successorDir = "2/"

func (s successor) read(name string) ([]byte, error)       { return s.files().read(name) }
func (s successor) create(files []file) error              { return s.files().create(files) }
func (s successor) replace(name string, data []byte) error { return s.files().replace(name, data) }

func (s successor) list(dir string) ([]string, error) { return s.files().list(dir) }
func (s successor) remove(name string) error          { return s.files().remove(name) }

func (s successor) readAt(name string, at, n int64) ([]byte, int64, error) {
	return s.files().readAt(name, at, n)
}

func (s successor) extend(name string, at int64, data []byte) error {
	return s.files().extend(name, at, data)
}

func (s successor) files() storage { return subdirectory{s.storage, successorDir} }

// subdirectory is the part of a storage whose names begin with prefix.
type subdirectory struct {
	storage
	prefix string
}

func (s subdirectory) read(name string) ([]byte, error) { return s.storage.read(s.prefix + name) }

func (s subdirectory) list(dir string) ([]string, error) {
	return s.storage.list(path.Join(s.prefix, dir))
}

func (s subdirectory) remove(name string) error { return s.storage.remove(s.prefix + name) }

func (s subdirectory) readAt(name string, at, n int64) ([]byte, int64, error) {
	return s.storage.readAt(s.prefix+name, at, n)
}

func (s subdirectory) create(files []file) error {
	moved := make([]file, len(files))
	for i, f := range files {
		moved[i] = file{s.prefix + f.name, f.data}
	}
	return s.storage.create(moved)
}

func (s subdirectory) replace(name string, data []byte) error {
	return s.storage.replace(s.prefix+name, data)
}

func (s subdirectory) extend(name string, at int64, data []byte) error {
	return s.storage.extend(s.prefix+name, at, data)
}

// startSuccessor makes the successor the tree's storage. The scope file makes that durable, so it
// is written after any other file. The caller must hold t.mu or have exclusive access to t.
func (t *Tree) startSuccessor() error {
	next := successor{t.dir}
	if err := next.replace(scopeFile, []byte(scopeOwn)); err != nil {
		return fmt.Errorf("write the scope file: %w", err)
	}
	t.dir, t.scope = next, scopeOwn
	return nil
}

// moveToSuccessor continues a tree without foreign leaves in a copy, once it has the second origin.
// An earlier release compares only the last tile with the log. If it found a tree that has skipped a
// record, it would continue that tree, and sign other roots than its peers under the first origin.
// The caller must hold t.mu.
func (t *Tree) moveToSuccessor() error {
	if _, moved := t.dir.(successor); moved || !t.watch.changed {
		return nil
	}
	if err := copyTree(t.dir, successor{t.dir}, t.written); err != nil {
		return fmt.Errorf("copy the tree for the second origin: %w", err)
	}
	return t.startSuccessor()
}

// copyBatch is the number of files that copyTree holds in memory.
const copyBatch = 1024

// copyTree copies the files of a tree with size leaves. It omits missing files, which the copy
// rebuilds as the original would.
func copyTree(from, to storage, size int64) error {
	var batch []file
	add := func(name string) error {
		data, err := from.read(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		if batch = append(batch, file{name, data}); len(batch) == copyBatch {
			err, batch = to.create(batch), nil
		}
		return err
	}
	for level, full := 0, size>>tileHeight; full > 0; level, full = level+1, full>>tileHeight {
		for n := range full {
			if err := add(tileName(level, n)); err != nil {
				return err
			}
		}
	}
	if err := to.create(batch); err != nil {
		return err
	}
	// A crash must not leave a part of one of these, because a successor may start without a copy.
	for _, name := range []string{positionsFile, edgeFile, checkpointsFile, sizesFile, clusterSizesFile} {
		data, err := from.read(name)
		if err == nil {
			err = to.replace(name, data)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
