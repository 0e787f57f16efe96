package provenance

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A Root is the directory that the paths of a statement must not leave. Otherwise, the outcome of a check would tell
// the statement's author which files exist on this machine. Symbolic links in it are followed wherever they lead.
type Root struct {
	levels int // from the working directory up to the root
}

// Enter changes to the directory of the statement's command. dir has the provenance file. Both paths are absolute.
func (s *Statement) Enter(root, dir string) (Root, error) {
	r, err := enter(root, dir)
	if err != nil {
		return r, err
	}
	if err := r.CheckPath("./" + s.Directory); err != nil {
		return r, err
	}
	r, err = enter(root, dir+string(filepath.Separator)+s.Directory)
	for _, f := range slices.Concat(s.Inputs, s.Subject) {
		if err == nil {
			err = r.CheckPath("./" + f.Name) // An output may be named "-".
		}
	}
	return r, err
}

// enter resolves symbolic links, because ".." leads to the real parent of a directory.
func enter(root, dir string) (Root, error) {
	root, rootErr := filepath.EvalSymlinks(root)
	dir, err := filepath.EvalSymlinks(dir)
	if err := cmp.Or(rootErr, err); err != nil {
		return Root{}, err
	}
	up, err := filepath.Rel(dir, root)
	if err != nil || up != "." && filepath.Base(up) != ".." {
		return Root{}, Uncheckedf("set --root to a directory that contains the provenance file and the command's directory")
	}
	return Root{levels: levelsUp(up)}, os.Chdir(dir)
}

// Confine refuses a path that leaves the root. It does not access the file system.
func (r Root) Confine(name string) error {
	if !IsRelative(name) {
		return CheckPath(name)
	}
	if levelsUp(name) > r.levels {
		return Uncheckedf("%.200s leads out of the directory that may be read: if you expect that, set --root to one that contains it",
			strings.TrimPrefix(name, "./"))
	}
	return nil
}

// CheckPath is like the function of that name, but confines the path first.
func (r Root) CheckPath(name string) error {
	if err := r.Confine(name); err != nil {
		return err
	}
	return CheckPath(name)
}

// levelsUp returns the number of directories by which a relative path rises above its start, at its highest point.
func levelsUp(name string) (n int) {
	for element := range strings.SplitSeq(filepath.ToSlash(filepath.Clean(name)), "/") {
		if element == ".." {
			n++
		}
	}
	return n
}

// NeededRoot returns the root that contains the statement's files, relative to the command's directory. It returns ""
// if the directory of the provenance file does.
func (s *Statement) NeededRoot() string {
	levels := 0
	for _, f := range slices.Concat(s.Inputs, s.Subject) {
		levels = max(levels, levelsUp(f.Name))
	}
	root := filepath.Clean(strings.Repeat("../", levels))
	if levelsUp(s.Locate(root)) == 0 {
		return ""
	}
	return root
}
