package pythonjob

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// These are the limits of all packages of a job together, and of one source file, which must fit into a chunk.
const (
	maxPackageBytes = 128 << 20
	maxPackageFiles = 50_000
	maxSourceBytes  = 8 << 20
)

// nativeFile matches the names of shared libraries.
var nativeFile = regexp.MustCompile(`(?i)\.(so(\.\d+)*|pyd|dylib|dll)$`)

// A Site is the set of files that a job can import. The zero value is empty.
type Site struct {
	Provided []string // the runtime's modules, which satisfy the requirements of packages

	files     map[string][]byte
	wheels    map[string]string // File.Wheel by File.Name
	size      int64
	installed map[string]bool // the files, and the top-level directories, that pip has installed
}

// IsInstalled reports whether a file belongs to an installed package, as opposed to the user's own project.
func (s *Site) IsInstalled(name string) bool {
	top, _, _ := strings.Cut(name, "/")
	return s.installed[name] || s.installed[top]
}

func (s *Site) markInstalled(name string) {
	if s.installed == nil {
		s.installed = map[string]bool{}
	}
	s.installed[name] = true
}

// markRecorded marks the files that pip has listed in a directory's RECORD files. After `pip install --target .`, the
// user's own files are beside them. A file that a damaged list omits is searched more closely, which does no harm.
func (s *Site) markRecorded(dir fs.FS) {
	lists, _ := fs.Glob(dir, "*.dist-info/RECORD") // The pattern is well-formed.
	for _, list := range lists {
		s.markInstalled(path.Dir(list))
		rows, _ := csv.NewReader(bytes.NewReader(s.files[list])).ReadAll()
		for _, row := range rows {
			s.markInstalled(row[0])
		}
	}
}

// Files returns the files, sorted by name.
func (s *Site) Files() (files []File) {
	for _, name := range slices.Sorted(maps.Keys(s.files)) {
		files = append(files, File{Name: name, Data: s.files[name], Wheel: s.wheels[name]})
	}
	return files
}

// Add adds a package. The argument is the path of a module, a package's directory, a directory that pip has
// installed into, or a wheel. Anything else is the name of a package that the local Python has; see [Locate].
// Add omits bytecode and hidden files, and refuses native code.
func (s *Site) Add(ctx context.Context, arg string) error {
	paths := []string{arg}
	if _, err := os.Stat(arg); errors.Is(err, fs.ErrNotExist) && IsName(arg) {
		if paths, err = Locate(ctx, arg, s.Provided); err != nil {
			return err
		}
	}
	for _, p := range paths {
		if err := s.addPath(p); err != nil {
			return err
		}
	}
	return nil
}

func (s *Site) addPath(p string) error {
	info, err := os.Stat(p)
	if err != nil {
		return err
	}
	absolute, err := filepath.Abs(p) // The path "." has a name too.
	if err != nil {
		return err
	}
	name := filepath.Base(absolute)
	if parent := filepath.Base(filepath.Dir(absolute)); parent == "site-packages" || parent == "dist-packages" {
		s.markInstalled(name)
	}
	switch {
	case info.IsDir():
		return s.addDirectory(os.DirFS(p), name)
	case strings.HasSuffix(name, ".whl"):
		return s.addWheel(p)
	case strings.HasSuffix(name, ".py"), nativeFile.MatchString(name):
		dir, _ := filepath.Split(p) // The cleaned path names another file if ".." follows a symbolic link.
		return s.addFile(os.DirFS(dir+"."), name, name)
	}
	return fmt.Errorf("%s is neither a directory, a .py file nor a wheel; `pip wheel` builds a wheel from a source archive", p)
}

func (s *Site) addDirectory(dir fs.FS, name string) error {
	has := func(pattern string) bool {
		matches, _ := fs.Glob(dir, pattern) // The patterns are well-formed.
		return len(matches) > 0
	}
	switch regular := has("__init__.py"); {
	case strings.HasSuffix(name, ".dist-info"), strings.HasSuffix(name, ".egg-info"):
	case !regular && has("*.dist-info"):
		err := s.addTree(dir, func(file string) string { return file })
		s.markRecorded(dir)
		return err
	case !regular && (has("pyproject.toml") || has("setup.py")):
		return errors.New("the directory is a project: name the package's own directory in it, or its wheel")
	case strings.ContainsAny(name, " -."):
		return fmt.Errorf("a directory named %q cannot be imported: rename it, or name the modules in it", name)
	}
	return s.addTree(dir, func(file string) string { return name + "/" + file })
}

// wheelData matches the directories of a wheel whose content is installed beside its packages.
var wheelData = regexp.MustCompile(`^[^/]+\.data/(purelib|platlib)/`)

func (s *Site) addWheel(p string) error {
	wheel, err := zip.OpenReader(p)
	if err != nil {
		return fmt.Errorf("%s is not a wheel: %w", p, err)
	}
	defer wheel.Close()
	if s.wheels == nil {
		s.wheels = map[string]string{}
	}
	return s.addTree(wheel, func(file string) string {
		name := wheelData.ReplaceAllString(file, "")
		s.wheels[name] = p
		return name
	})
}

// IsOmitted reports whether jobs do not receive a file or directory of a package that has this name.
func IsOmitted(name string) bool { return strings.HasPrefix(name, ".") || name == "__pycache__" }

// addTree adds the files of a tree, each under the name that rename returns.
func (s *Site) addTree(tree fs.FS, rename func(file string) string) error {
	found := false
	err := fs.WalkDir(tree, ".", func(file string, d fs.DirEntry, err error) error {
		omitted := file != "." && err == nil && IsOmitted(d.Name())
		switch {
		case err != nil:
			return err
		case omitted && d.IsDir():
			return fs.SkipDir
		case omitted || d.IsDir():
			return nil
		}
		found = true
		return s.addFile(tree, file, rename(file))
	})
	if err == nil && !found {
		return errors.New("it has no files")
	}
	return err
}

func (s *Site) addFile(tree fs.FS, file, name string) error {
	info, err := fs.Stat(tree, file)
	switch {
	case err != nil:
		return err
	case nativeFile.MatchString(name):
		return fmt.Errorf("%s is native code, but a job can import only pure Python and the runtime's own modules", name)
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is neither a file nor a link to one", name)
	case !utf8.ValidString(name):
		return fmt.Errorf("the name %q is not UTF-8", name)
	case path.Ext(name) == ".py" && info.Size() > maxSourceBytes:
		return fmt.Errorf("%s has %d bytes, but a source file may have %d", name, info.Size(), maxSourceBytes)
	}
	data, err := readPackageFile(tree, file)
	if errors.Is(err, written.ErrTooLarge) {
		return fmt.Errorf("%w: pass large data with --data", err)
	}
	if err != nil {
		return err
	}
	if old, ok := s.files[name]; ok {
		if !bytes.Equal(old, data) {
			return fmt.Errorf("another package has a different %s", name)
		}
		return nil
	}
	if s.size += int64(len(data)); s.size > maxPackageBytes || len(s.files) == maxPackageFiles {
		return fmt.Errorf("the packages exceed %d MiB or %d files in total: pass large data with --data", maxPackageBytes>>20, maxPackageFiles)
	}
	if s.files == nil {
		s.files = map[string][]byte{}
	}
	s.files[name] = data
	return nil
}

func readPackageFile(tree fs.FS, file string) ([]byte, error) {
	f, err := tree.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return written.Read(f, file, maxPackageBytes)
}
