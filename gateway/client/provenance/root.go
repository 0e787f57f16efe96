package provenance

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// A Root is the directory that the paths of a statement must not leave. Otherwise, the outcome of a check would tell
// the statement's author which files exist on this machine. That includes the targets of symbolic links.
type Root struct {
	dir, working string // the root and the working directory, absolute and without symbolic links
}

// Enter changes to the directory of the statement's command. dir has the named provenance file. It and root are absolute.
func (s *Statement) Enter(root, dir, name string) (Root, error) {
	r, err := enter(root, dir)
	if err != nil {
		return r, err
	}
	if err := cmp.Or(r.CheckPath("./"+s.Directory), r.Confine(name+OutputsSuffix)); err != nil {
		return r, err
	}
	r, err = enter(root, dir+separator+s.Directory)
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
	if !contains(root, dir) {
		return Root{}, Uncheckedf("set --root to a directory that contains the provenance file and the command's directory")
	}
	return Root{dir: root, working: dir}, os.Chdir(dir)
}

// Confine refuses a path that leaves the root. It accesses nothing outside the root.
func (r Root) Confine(name string) error {
	if !IsRelative(name) {
		return CheckPath(name)
	}
	if _, inside := r.resolve(r.working, name, new(maxLinks)); !inside {
		return Uncheckedf("%.200s leads out of the directory that may be read: if you expect that, set --root to one that contains it",
			strings.TrimPrefix(name, "./"))
	}
	return nil
}

// maxLinks exceeds the number of symbolic links that operating systems follow in one path.
const maxLinks = 64

// resolve follows a path from a directory, as long as it stays in the root. links is the number that it may still follow.
func (r Root) resolve(at, name string, links *int) (_ string, inside bool) {
	if filepath.IsAbs(name) {
		name, inside = strings.CutPrefix(name+separator, strings.TrimSuffix(r.dir, separator)+separator)
		if !inside {
			return "", false
		}
		at = r.dir
	} else if filepath.VolumeName(name) != "" || strings.HasPrefix(name, separator) { // These are possible on Windows.
		return "", false
	}
	for element := range strings.SplitSeq(filepath.ToSlash(name), "/") {
		at = filepath.Join(at, element)
		if !contains(r.dir, at) {
			return "", false
		}
		target, err := os.Readlink(at)
		if errors.Is(err, syscall.ENAMETOOLONG) && len(at) >= shortestPathLimit { // The path could still be opened through its links.
			return "", false
		}
		if err != nil {
			continue
		}
		*links--
		if *links < 0 {
			return "", false
		}
		at, inside = r.resolve(filepath.Dir(at), target, links)
		if !inside {
			return "", false
		}
	}
	return at, true
}

const (
	separator         = string(filepath.Separator)
	shortestPathLimit = 1024 // that of macOS, in bytes
)

// contains reports whether a path is dir or lies below it, by their names.
func contains(dir, path string) bool {
	below, err := filepath.Rel(dir, path)
	return err == nil && below != ".." && !strings.HasPrefix(below, ".."+separator)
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

// NeededRoot returns the root that contains the statement's files and the targets of some further links. It is relative
// to the command's directory, which must be the current one. It is "" if the directory of the provenance file will do.
func (s *Statement) NeededRoot(links []string) string {
	here, _ := os.Getwd() // Without it, no root is suggested.
	here, _ = filepath.EvalSymlinks(here)
	r := Root{dir: here, working: here}
	levels := 0
	names := slices.Clone(links)
	for _, f := range slices.Concat(s.Inputs, s.Subject) {
		names = append(names, f.Name)
	}
	for _, name := range names {
		for r.Confine(name) != nil && filepath.Dir(r.dir) != r.dir {
			r.dir = filepath.Dir(r.dir)
			levels++
		}
	}
	root := filepath.Clean(strings.Repeat("../", levels))
	if levelsUp(s.Locate(root)) == 0 {
		return ""
	}
	return root
}
