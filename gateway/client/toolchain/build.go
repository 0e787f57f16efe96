package toolchain

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/client/toolchain/internal/library"
)

// cmakeSettings keep CMake from finding the host's libraries. They do not declare a cross-compilation, because the
// programs of a build can run. CMake then takes the host's processor for the target's, so that must not be x86.
const cmakeSettings = `set(CMAKE_HOST_SYSTEM_PROCESSOR wasm64)
set(CMAKE_C_COMPILER "${CMAKE_CURRENT_LIST_DIR}/cc")
set(CMAKE_CXX_COMPILER "${CMAKE_CURRENT_LIST_DIR}/c++")
if(EXISTS "${CMAKE_CURRENT_LIST_DIR}/gfortran")
  set(CMAKE_Fortran_COMPILER "${CMAKE_CURRENT_LIST_DIR}/gfortran")
endif()
set(CMAKE_AR "${CMAKE_CURRENT_LIST_DIR}/ar" CACHE FILEPATH "")
set(CMAKE_RANLIB "${CMAKE_CURRENT_LIST_DIR}/ranlib" CACHE FILEPATH "")
set(CMAKE_STRIP "${CMAKE_CURRENT_LIST_DIR}/strip" CACHE FILEPATH "")
set(CMAKE_SKIP_RPATH ON)
set(CMAKE_LINK_DEPENDS_USE_LINKER OFF)
list(APPEND CMAKE_FIND_ROOT_PATH [==[%s]==] ${CMAKE_PREFIX_PATH} "${CMAKE_SOURCE_DIR}" "${CMAKE_BINARY_DIR}")
list(APPEND CMAKE_FIND_ROOT_PATH "${CMAKE_CURRENT_LIST_DIR}")
list(APPEND CMAKE_LIBRARY_PATH /lib/wasm64-wasi)
set(CMAKE_FIND_ROOT_PATH_MODE_PROGRAM NEVER)
set(CMAKE_FIND_ROOT_PATH_MODE_LIBRARY ONLY)
set(CMAKE_FIND_ROOT_PATH_MODE_INCLUDE ONLY)
set(CMAKE_FIND_ROOT_PATH_MODE_PACKAGE ONLY)
include("${CMAKE_CURRENT_LIST_DIR}/libraries.cmake")
`

// configSite keeps configure from choosing assembly for x86, unless the user names a system. Setting the cached value bypasses
// config.sub, whose older versions refuse the name, and does not declare a cross-compilation either.
const configSite = `if test -z "$build_alias$host_alias"; then
  ac_cv_build=wasm64-unknown-linux-gnu
fi
`

// A Makefile may name a compiler of the host in ways that PATH does not affect, such as gfortran-12 or /usr/bin/cc. GCC and LLVM
// look for their assembler and linker in the directory that hostToolsVariable names, where they find hostToolScript instead.
const (
	hostToolsVariable = "COMPILER_PATH"
	hostToolsDir      = "host"
	hostToolScript    = `#!/bin/sh
echo "shardy: the build has called a compiler of this machine, whose output cannot be a job. Make it call gcc, g++ or gfortran" \
	"without a version or a directory, as in 'shardy build make FC=gfortran'. If the build needs native tools of its own," \
	"allow them with 'shardy build COMPILER_PATH= make'." >&2
exit 1
`
)

// Build runs a command, such as make, in an environment whose compilers and tools are those of the toolchain.
func (t Toolchain) Build(ctx context.Context, command []string) error {
	if runtime.GOOS == "windows" {
		return errors.New("a build needs a Unix shell: run it in WSL")
	}
	root, err := t.sysroot(ctx)
	if err != nil {
		return err
	}
	files, err := toolFiles(root)
	if err != nil {
		return err
	}
	dir, err := installTools(files)
	if err != nil {
		return err
	}
	// env looks for the command in the new PATH, and accepts settings such as CFLAGS=-O3 before it.
	c := t.command(ctx, "env", command...)
	return withReports(t.Err, func(setting string) error {
		c.Env = slices.Concat(c.Env, buildVariables(dir, root, os.Getenv("PATH")), []string{setting})
		return c.Run()
	})
}

func buildVariables(tools, root, path string) []string {
	// configure records these values. With full paths, a later make without Build still uses the right tools, but
	// Makefiles cannot handle a space.
	prefix := tools + "/"
	if strings.Contains(prefix, " ") {
		prefix = ""
	}
	variables := []string{
		"PATH=" + tools + ":" + path,
		"CC=" + prefix + "gcc", "CXX=" + prefix + "g++", // Some scripts optimise only if they know the name.
		hostToolsVariable + "=" + filepath.Join(tools, hostToolsDir),
		"AR=" + prefix + "ar", "RANLIB=" + prefix + "ranlib", "NM=" + prefix + "nm", "STRIP=" + prefix + "strip",
		"PKG_CONFIG_LIBDIR=" + filepath.Join(root, "lib", "pkgconfig") + ":" + tools, "PKG_CONFIG_PATH=",
		"CMAKE_TOOLCHAIN_FILE=" + filepath.Join(tools, "toolchain.cmake"),
		"CONFIG_SITE=" + filepath.Join(tools, "config.site"),
	}
	if expectsFortran() {
		for _, name := range []string{"FC", "F77", "F90", "F95"} {
			variables = append(variables, name+"="+prefix+"gfortran")
		}
	}
	return variables
}

// expectsFortran reports whether the machine has a compiler for it. If that is only gfortran, ours gives the advice to install
// flang. Without either, a project in which Fortran is optional must not find one.
func expectsFortran() bool {
	_, err := exec.LookPath("gfortran")
	return err == nil || hasFlang()
}

// script returns a shell script that passes its arguments to a program, after the given words.
func script(program, words string) string {
	return fmt.Sprintf("#!/bin/sh\nexec %s %s \"$@\"\n", safetext.QuoteShell(program), words)
}

// toolFiles returns the scripts that replace the tools which Makefiles name, and the settings of CMake.
func toolFiles(root string) (map[string]string, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	files := library.DiscoveryFiles(isOffered)
	files["toolchain.cmake"] = fmt.Sprintf(cmakeSettings, root)
	files["config.site"] = configSite
	files["strip"] = script("true", "") // The linker has kept only the names that stack traces need.
	for _, name := range []string{"cc", "gcc", "clang"} {
		files[name] = script(self, "cc "+executableFlag)
	}
	for _, name := range []string{"c++", "g++", "clang++"} {
		files[name] = script(self, "c++ "+executableFlag)
	}
	for _, name := range []string{"gfortran", "f77", "f90", "f95", "g77", "flang", flang} {
		if expectsFortran() {
			files[name] = script(self, "fortran "+executableFlag)
		}
	}
	for _, name := range []string{"as", "collect2", "ld", "ld.bfd", "ld.gold", "ld.lld"} {
		files[filepath.Join(hostToolsDir, name)] = hostToolScript
	}
	for _, name := range []string{"ar", "ranlib", "nm"} {
		path, err := findTool("llvm-" + name)
		if err != nil {
			return nil, err
		}
		files[name] = script(path, "")
		files["gcc-"+name] = files[name]
	}
	return files, nil
}

// installTools returns a directory with the files. It stays in the cache, because configured builds refer to it.
func installTools(files map[string]string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	parent := filepath.Join(cache, "shardy", "tools")
	dir := filepath.Join(parent, fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, files))))
	if exists(dir) {
		return dir, nil
	}
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return "", err
	}
	staging, err := os.MkdirTemp(parent, "new-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(staging)
	if err := os.Mkdir(filepath.Join(staging, hostToolsDir), 0o700); err != nil {
		return "", err
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(staging, name), []byte(content), 0o755); err != nil {
			return "", err
		}
	}
	if err := os.Rename(staging, dir); err != nil && !exists(dir) { // Another build may have been faster.
		return "", err
	}
	return dir, nil
}
