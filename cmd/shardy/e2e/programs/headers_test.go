package programs

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// privateHeader matches the files of the sysroot that only other headers include.
var privateHeader = regexp.MustCompile(`(^|/)__|^(bits|simde)/|^x86/scalar_`)

// publicHeaders returns the paths of the headers that a program may include, relative to the directory include.
func publicHeaders(t *testing.T) (files []string) {
	root := strings.TrimSpace(output(t, "", "", site.Binary, "cc", "-print-sysroot"))
	err := fs.WalkDir(os.DirFS(filepath.Join(root, "include")), ".", func(file string, entry fs.DirEntry, err error) error {
		isHeader := path.Ext(file) == "" || path.Ext(file) == ".h"
		if err == nil && !entry.IsDir() && isHeader && !privateHeader.MatchString(file) {
			files = append(files, file)
		}
		return err
	})
	if err != nil || !slices.Contains(files, "c++/v1/mutex") {
		t.Fatalf("found the headers %v: %v", files, err)
	}
	return files
}

func TestAnyHeaderMayComeFirst(t *testing.T) {
	needTools(t)
	for _, file := range publicHeaders(t) {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			compile := func(language, source string, flags ...string) {
				output(t, "", source, append([]string{site.Binary, "cc", "-fsyntax-only", "-x", language, "-"}, flags...)...)
			}
			name, isCXX := strings.CutPrefix(strings.TrimPrefix(file, "x86/"), "c++/v1/")
			alone := "#include <" + name + ">\n"
			if !isCXX {
				compile("c", alone)
				compile("c", alone, "-D_GNU_SOURCE")
			}
			compile("c++", alone)
			compile("c++", alone+"#include <iostream>\n")
		})
	}
}

func TestCPUSetsNeedNoOtherHeader(t *testing.T) {
	needTools(t)
	dir := writeFiles(t, map[string]string{"sets.cpp": `#include <sched.h>
		int main() {
			cpu_set_t a, *b = CPU_ALLOC(8 * sizeof a);
			CPU_ZERO(&a);
			bool equal = CPU_EQUAL(&a, b);
			CPU_FREE(b);
			return !equal;
		}`})
	output(t, dir, "", site.Binary, "wasm", "run", "sets.cpp")
}

// Debian's patches replace the headers of the intrinsics with those of SIMDe.
func TestSIMDeMayBeIncludedDirectly(t *testing.T) {
	needTools(t)
	output(t, "", "#include <simde/x86/avx.h>\n#include <emmintrin.h>\n", site.Binary, "cc", "-msse3", "-fsyntax-only", "-xc", "-")
}
