package library

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/client/toolchain/internal/sysroot"
)

// buildingVariable names the recipe whose script is running; see build.sh.
const buildingVariable = "SHARDY_RECIPE"

// A Store keeps the libraries that have been built.
type Store struct {
	Dir string // an absolute path
	// Compiler returns text that changes with everything by which the compilers affect a library.
	Compiler func(Recipe) (string, error)
	Progress io.Writer
}

// Get returns the directory of a library, after it has built it and those that it needs if necessary. Concurrent calls wait
// for one build, even across processes.
func (s Store) Get(ctx context.Context, r Recipe) (string, error) {
	if err := checkDeclared(r, os.Getenv(buildingVariable)); err != nil {
		return "", err
	}
	compiler, err := s.Compiler(r)
	if err != nil {
		return "", err
	}
	hash := sha256.New()
	fmt.Fprintln(hash, compiler, must(sysroot.HeadersHash()), must(files.ReadFile("recipe.sh")), r.buildInputs())
	// No lock is held yet, so builds that need each other's libraries cannot deadlock.
	for _, name := range r.Needs {
		needed, err := s.Get(ctx, must(Named(name)))
		if err != nil {
			return "", err
		}
		fmt.Fprintln(hash, filepath.Base(needed))
	}
	dir := filepath.Join(s.Dir, fmt.Sprintf("%s-%.8x", r.Name, hash.Sum(nil)))
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	if err := s.build(ctx, r, dir); err != nil {
		// The error does not wrap an exit status, which would pass for that of a compiler that has explained itself.
		return "", fmt.Errorf("cannot build the library %s (%v): correct the cause above, name your own copy with -I and -L, "+
			"or do without it by setting SHARDY_LIBRARIES=none", r.Title, err)
	}
	return dir, nil
}

// checkDeclared refuses a library that a running recipe does not need. The hash would miss it, and a recipe that asked for
// itself would wait for its own lock.
func checkDeclared(r Recipe, building string) error {
	if building == "" {
		return nil
	}
	user, err := Named(building)
	if err == nil && !slices.ContainsFunc(user.WithNeeds()[1:], func(n Recipe) bool { return n.Name == r.Name }) {
		return fmt.Errorf("the recipe %s uses the library %s, which is not among its needs", building, r.Name)
	}
	return err
}

// buildInputs returns the content of the files that the build reads, by their paths.
func (r Recipe) buildInputs() map[string][]byte {
	inputs := readTree(r.files())
	for path := range inputs {
		if path == "recipe.json" || strings.HasPrefix(path, "test") || strings.HasPrefix(path, "tools/") {
			delete(inputs, path)
		}
	}
	return inputs
}

func readTree(tree fs.FS) map[string][]byte {
	contents := map[string][]byte{}
	err := fs.WalkDir(tree, ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			contents[path], err = fs.ReadFile(tree, path)
		}
		return err
	})
	return must(contents, err)
}

func (s Store) build(ctx context.Context, r Recipe, dir string) error {
	if runtime.GOOS != "linux" {
		return fmt.Errorf("it can only be built on Linux, and not on %s", runtime.GOOS)
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	scripts, err := os.MkdirTemp("", "shardy-library-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scripts)
	if err := os.CopyFS(scripts, files); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(scripts, "debian.sh"), sysroot.Downloader, 0o600); err != nil {
		return err
	}
	build := exec.CommandContext(ctx, "bash", filepath.Join(scripts, "build.sh"), self, r.Name, r.Title+" "+r.Version, dir)
	build.Stderr = s.Progress
	return build.Run()
}
