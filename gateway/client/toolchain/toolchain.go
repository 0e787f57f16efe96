package toolchain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"

	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
	"github.com/shardy-network/orchestrator/gateway/client/toolchain/internal/sysroot"
)

// ErrMissing reports that a program of LLVM is not installed.
var ErrMissing = errors.New("compiling C or C++ needs clang 19")

// A Toolchain runs the compiler and the other tools with these standard streams. When a tool fails, it has written the
// cause to Err, and the error is an [exec.ExitError].
type Toolchain struct {
	In       io.Reader
	Out, Err io.Writer
}

// flang is the name of the Fortran compiler in LLVM 19.
const flang = "flang-new"

// errNoFlang is an [ErrMissing] with another text.
type errNoFlang struct{}

func (errNoFlang) Error() string {
	return "compiling Fortran needs flang 19, but flang-new-19 is not installed: run `sudo apt-get install flang-19`"
}

func (errNoFlang) Unwrap() error { return ErrMissing }

// findTool returns the path of a program of LLVM 19. Only Debian adds the version to the names of all of them.
func findTool(name string) (string, error) {
	if path, err := exec.LookPath(name + "-19"); err == nil {
		return path, nil
	}
	if clang, err := exec.LookPath("clang-19"); err == nil {
		if path, err := exec.LookPath(filepath.Join(filepath.Dir(clang), name)); err == nil {
			return path, nil
		}
	}
	if name == flang {
		return "", errNoFlang{}
	}
	install := "sudo apt-get install clang-19 lld-19 llvm-19"
	if runtime.GOOS != "linux" {
		install = "conda install -c conda-forge clang=19 lld=19 llvm-tools=19"
	}
	return "", fmt.Errorf("%w, but %s-19 is not installed: run `%s`", ErrMissing, name, install)
}

func (t Toolchain) run(ctx context.Context, tool string, args ...string) error {
	path, err := findTool(tool)
	if err != nil {
		return err
	}
	return t.command(ctx, path, args...).Run()
}

func (t Toolchain) command(ctx context.Context, path string, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, path, args...)
	c.Stdin = t.In
	c.Stdout = t.Out
	c.Stderr = t.Err
	// These variables name the host's headers. The last one is set by a build, for the host's compilers only.
	c.Env = append(os.Environ(), "CPATH=", "C_INCLUDE_PATH=", "CPLUS_INCLUDE_PATH=", hostToolsVariable+"=")
	return c
}

// sysroot returns the directory of the sysroot, which it builds if necessary. A package installs it in share/shardy
// beside the binary's directory. Otherwise it lies among the runtimes.
func (t Toolchain) sysroot(ctx context.Context) (string, error) {
	name, err := sysroot.Name()
	if err := cmp.Or(err, checkOffers()); err != nil {
		return "", err
	}
	if self, err := os.Executable(); err == nil {
		if packaged := filepath.Join(filepath.Dir(self), "..", "share", "shardy", name); exists(packaged) {
			return packaged, nil
		}
	}
	dir, err := pythonjob.DefaultDir(name)
	if err != nil {
		return "", err
	}
	dir, err = filepath.Abs(dir)
	if err != nil || exists(dir) {
		return dir, err
	}
	if _, err := findTool("clang"); err != nil {
		return "", err
	}
	return dir, sysroot.Build(ctx, dir, t.Err)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
