package programs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

const libraryPackage = "../../../../gateway/client/toolchain/internal/library"

func TestLibrariesPassTheirOwnTests(t *testing.T) {
	needTools(t)
	scripts, err := filepath.Abs(libraryPackage)
	if err != nil {
		t.Fatal(err)
	}
	recipes, err := os.ReadDir(filepath.Join(scripts, "recipes"))
	if err != nil {
		t.Fatal(err)
	}
	userCache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	cache := filepath.Join(userCache, "shardy", "sysroot-build")
	for _, recipe := range recipes {
		t.Run(recipe.Name(), func(t *testing.T) {
			dir := filepath.Join(scripts, "recipes", recipe.Name())
			output(t, "", "", "testdata/download.sh", cache, dir)
			output(t, t.TempDir(), "", site.Binary, "build", "shardy="+site.Binary, "archives="+cache+"/archives", "JOBS=1",
				"bash", scripts+"/recipe.sh", dir+"/test.sh")
		})
	}
}

const bzip2Program = "#include <bzlib.h>\n#include <stdio.h>\n" + `int main() { printf("%.5s\n", BZ2_bzlibVersion()); }`

// withoutLibraries gives the test runtimes that have the sysroot, and nothing else.
func withoutLibraries(t *testing.T) (libraries string) {
	root := strings.TrimSpace(output(t, "", "", site.Binary, "cc", "-print-sysroot"))
	runtimes := t.TempDir()
	output(t, runtimes, "", "ln", "-s", root)
	t.Setenv("SHARDY_RUNTIMES", runtimes)
	return filepath.Join(runtimes, "libraries")
}

func TestLibraryIsBuiltOnceAndGivesTheSameProgramAnywhere(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{
		"p.c":      bzip2Program,
		"has.c":    "#if __has_include(<bzlib.h>)\n#error a library is visible only because it has been built\n#endif",
		"Makefile": "all: a.wasm b.wasm c.wasm\n%.wasm:\n\t$(CC) -o $@ p.c -lbz2\n",
	})
	output(t, dir, "", site.Binary, "cc", "-o", "usual.wasm", "p.c", "-lbz2")
	output(t, dir, "", site.Binary, "cc", "-c", "has.c")
	withoutLibraries(t)
	out, err := command(t, dir, "", site.Binary, "build", "make", "-j3").CombinedOutput()
	if err != nil || strings.Count(string(out), "building bzip2") != 1 {
		t.Fatalf("%v: %s", err, out)
	}
	checkEqual(t, readFile(t, dir, "c.wasm"), readFile(t, dir, "usual.wasm"))
	checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p.c"), "1.0.8\n")
}

func TestOwnCopyOfLibraryTakesPrecedence(t *testing.T) {
	needTools(t)
	libraries := withoutLibraries(t)
	dir := writeFiles(t, map[string]string{
		"p.c":     bzip2Program,
		"bzlib.h": "const char *BZ2_bzlibVersion(void);",
		"own.c":   `const char *BZ2_bzlibVersion(void) { return "own"; }`,
		"CMakeLists.txt": `cmake_minimum_required(VERSION 3.21)
			project(p C)
			find_path(HEADERS bzlib.h PATHS ${CMAKE_SOURCE_DIR} REQUIRED)
			find_library(ARCHIVE bz2 PATHS ${CMAKE_SOURCE_DIR} REQUIRED)
			include_directories(${HEADERS})
			add_executable(q p.c)
			target_link_libraries(q ${ARCHIVE})`,
	})
	output(t, dir, "", site.Binary, "build", "sh", "-c", "cc -c own.c && ar rc libbz2.a own.o && cc -I. -o p p.c -lbz2 -L. && cmake . && make")
	checkEqual(t, output(t, dir, "", "sh", "-c", "./p && ./q"), "own\nown\n")
	if _, err := os.Stat(libraries); err == nil {
		t.Error("a library was built")
	}
}

func TestFailedDownloadIsNotTakenForAbsence(t *testing.T) {
	needTools(t)
	libraries := withoutLibraries(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("DEBIAN_MIRROR", "file://"+t.TempDir())
	dir := writeFiles(t, map[string]string{"conftest.c": bzip2Program})
	for _, args := range [][]string{{"build", "sh", "-c", "cc conftest.c 2>log || echo no"}, {"cc", "conftest.c"}} {
		out, err := command(t, dir, "", append([]string{site.Binary}, args...)...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "cannot download") || !strings.Contains(string(out), "the library bzip2") {
			t.Errorf("%v gives %v: %s", args, err, out)
		}
	}
	if left, _ := filepath.Glob(libraries + "/*/lib"); len(left) > 0 {
		t.Errorf("the failure has left %v", left)
	}
}

func TestBuildSystemsFindLibrary(t *testing.T) {
	needTools(t)
	files := map[string]string{
		"p.c": bzip2Program,
		"CMakeLists.txt": `cmake_minimum_required(VERSION 3.21)
			project(p C)
			find_package(BZip2 1.0.8 REQUIRED)
			add_executable(p p.c)
			target_link_libraries(p BZip2::BZip2)`,
		"configure.ac": `AC_INIT([p], [1])
			AC_PROG_CC
			AC_LANG_WERROR
			AC_CHECK_LIB([bz2], [BZ2_bzlibVersion], [], [AC_MSG_ERROR([no archive])])
			AC_CHECK_HEADER([bzlib.h], [], [AC_MSG_ERROR([no header])])
			$CC -o p p.c $LIBS`,
	}
	for name, script := range map[string]string{
		"cmake":      `"$0" build cmake . && make`,
		"autoconf":   `autoconf && ./configure CC="$0 cc"`,
		"pkg-config": `"$0" build sh -c 'cc -c p.c && cc -o p p.o $(pkg-config --libs "bzip2 >= 1")'`,
		"host path":  `"$0" cc -c p.c && "$0" cc -o p p.o /usr/lib/x86_64-linux-gnu/libbz2.a`,
	} {
		t.Run(name, func(t *testing.T) {
			if name == "autoconf" { // Its tests must not notice the build of the library.
				withoutLibraries(t)
			}
			dir := writeFiles(t, files)
			output(t, dir, "", "sh", "-c", script, site.Binary)
			checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p"), "1.0.8\n")
		})
	}
}

// scientificProgram uses all the larger libraries, and prints values that are known without them.
const scientificProgram = `#include <Eigen/Core>
#include <boost/rational.hpp>
#include <fftw3.h>
#include <gmp.h>
#include <gsl/gsl_sf_gamma.h>
#include <lzma.h>
#include <cstdio>
int main() {
	double in[4] = {1, 2, 3, 4}, out[4];
	fftw_execute(fftw_plan_r2r_1d(4, in, out, FFTW_R2HC, FFTW_ESTIMATE));
	mpz_t n;
	mpz_init(n);
	mpz_ui_pow_ui(n, 2, 70);
	std::printf("%g %d %g %s %g %x\n", Eigen::Vector2d(3, 4).norm(), boost::rational<int>(6, 8).numerator(), out[0],
		mpz_get_str(0, 10, n), gsl_sf_fact(5), lzma_crc32((const uint8_t *)"123456789", 9, 0));
}`

func TestLargerLibrariesWorkTogether(t *testing.T) {
	needTools(t)
	files := map[string]string{
		"p.cpp": scientificProgram,
		"CMakeLists.txt": `cmake_minimum_required(VERSION 3.10)
			project(p C CXX)
			find_package(Boost 1.70 REQUIRED COMPONENTS system)
			find_package(Eigen3 3.3 REQUIRED NO_MODULE)
			find_package(FFTW3 REQUIRED)
			find_package(GSL 2 REQUIRED)
			find_package(LibLZMA 5 REQUIRED)
			find_package(PkgConfig REQUIRED)
			pkg_check_modules(GMP REQUIRED IMPORTED_TARGET gmp)
			add_executable(p p.cpp)
			target_link_libraries(p ${Boost_LIBRARIES} Eigen3::Eigen FFTW3::fftw3 GSL::gsl LibLZMA::LibLZMA PkgConfig::GMP)`,
	}
	for name, script := range map[string]string{
		"one command": `"$0" c++ -o p p.cpp`,
		"cmake":       `"$0" build cmake . && make`,
		"pkg-config": `"$0" build sh -c 'c++ -c p.cpp $(pkg-config --cflags eigen3) $(gsl-config --cflags) &&
			c++ -o p p.o $(pkg-config --libs fftw3 gmp liblzma) $(gsl-config --libs)'`,
	} {
		t.Run(name, func(t *testing.T) {
			dir := writeFiles(t, files)
			out, err := command(t, dir, "", "sh", "-c", script, site.Binary).CombinedOutput()
			if err != nil || strings.Count(string(out), "GSL (GPL 3 or later)") != 1 {
				t.Fatalf("want one note about the licence, got %v: %s", err, out)
			}
			checkEqual(t, output(t, dir, "", site.Binary, "wasm", "run", "p"), "5 3 10 1180591620717411303424 120 cbf43926\n")
			if libraries := os.Getenv("SHARDY_RUNTIMES"); libraries != "" && strings.Contains(readFile(t, dir, "p"), libraries) {
				t.Error("an assertion has put the directory of a library into the program")
			}
		})
	}
}

func TestAbsentPartOfBoostIsExplained(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{"p.c": "int main() {}"})
	out, err := command(t, dir, "", site.Binary, "cc", "p.c", "-lboost_python").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "boost_program_options") {
		t.Errorf("got %v: %s", err, out)
	}
}

func TestOptionalLibraryCanBeDeclined(t *testing.T) {
	needTools(t)
	libraries := withoutLibraries(t)
	t.Setenv("SHARDY_LIBRARIES", "gsl,xz")
	dir := writeFiles(t, map[string]string{"conftest.c": bzip2Program, "own.h": "", "CMakeLists.txt": `cmake_minimum_required(VERSION 3.21)
		project(p NONE)
		find_path(BZIP bzlib.h)
		find_path(OWN NAMES own.h DOC "" PATHS ${CMAKE_SOURCE_DIR} REQUIRED)
		file(WRITE found ${BZIP})`})
	got := output(t, dir, "", site.Binary, "build", "sh", "-c", "cmake . >&2 && ! cc -c conftest.c && cat found")
	checkEqual(t, got, "BZIP-NOTFOUND")
	if _, err := os.Stat(libraries); err == nil {
		t.Error("a library was built")
	}
}
