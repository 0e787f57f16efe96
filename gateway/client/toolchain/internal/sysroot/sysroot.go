// Package sysroot finds or builds the headers and libraries with which `shardy cc` compiles C and C++ programs.
//
// The sysroot is built from Debian's packages in sources.txt, by scripts that the binary contains. compile.sh builds
// the libraries of others, which takes minutes and is cached. extend.sh then adds our own files in seconds:
//
//   - libc has the functions of Linux that wasi-libc lacks, or that behave differently there.
//   - include has the missing headers, and additions has text that is appended to existing ones.
//
// A sysroot's directory is named after the hash of these inputs, so a binary never uses one of another version. The
// directory appears only when it is complete, and never changes.
package sysroot

import (
	"context"
	"crypto/sha256"
	"embed"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
)

//go:embed *.sh *.awk sources.txt config_site.h all:additions all:include libc
var inputs embed.FS

// Downloader is the script debian.sh, for other builds from Debian's sources.
//
//go:embed debian.sh
var Downloader []byte

// Name returns the name of the sysroot's directory.
func Name() (string, error) {
	hash, err := hashInputs("")
	return "sysroot-" + hash, err
}

// HeadersHash returns a hash of the inputs that can affect the compilation of a file, as opposed to a link.
func HeadersHash() (string, error) { return hashInputs("libc") }

func hashInputs(skippedDir string) (string, error) {
	hash := sha256.New()
	err := fs.WalkDir(inputs, ".", func(path string, entry fs.DirEntry, err error) error {
		if path == skippedDir {
			return fs.SkipDir
		}
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := inputs.ReadFile(path)
		fmt.Fprintf(hash, "%s %d %s", path, len(content), content)
		return err
	})
	return fmt.Sprintf("%.8x", hash.Sum(nil)), err
}

// Build builds the sysroot as dir, and reports its progress. Concurrent calls wait for one build, even across
// processes.
func Build(ctx context.Context, dir string, progress io.Writer) error {
	remedy := "unpack this release's shardy-sysroot archive in " + filepath.Dir(dir)
	if runtime.GOOS != "linux" {
		return fmt.Errorf("the C and C++ libraries can only be built on Linux: %s", remedy)
	}
	scripts, err := os.MkdirTemp("", "shardy-sysroot-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scripts)
	if err := os.CopyFS(scripts, inputs); err != nil {
		return err
	}
	// The scripts are passed to bash, because embedded files are not executable.
	build := exec.CommandContext(ctx, "bash", filepath.Join(scripts, "build.sh"), dir)
	build.Stderr = progress
	if err := build.Run(); err != nil {
		return fmt.Errorf("cannot build the C and C++ libraries (%v): correct the cause above, or %s", err, remedy)
	}
	return nil
}
