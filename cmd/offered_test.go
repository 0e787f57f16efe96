package cmd

import (
	"go/ast"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// offeredFile is the one list of the packages that other programs may import.
const offeredFile = "testdata/offered.txt"

// notOffered is the statement in the comment of a package that Go cannot hide from other programs.
const notOffered = "This package is not offered to other programs"

func offeredPackages(t *testing.T) (dirs []string) {
	t.Helper()
	text, err := os.ReadFile(offeredFile)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, "#") {
			dirs = append(dirs, strings.Fields(line)...)
		}
	}
	return dirs
}

// A library is a package other than main that exports a name.
type library struct {
	comment   string   // the package comment, on one line
	importers []string // the directories that import it, in code or in tests
}

func (l *library) isForwarder() bool { return strings.Contains(l.comment, "Deprecated: ") }

// libraries returns the libraries by directory. It omits the generated code, whose compatibility buf checks.
func libraries(files []source) map[string]*library {
	all := map[string]*library{}
	for _, s := range files {
		if isLibrarySource(s) && exportsName(s.ast) {
			all[s.dir] = &library{}
		}
	}
	for _, s := range files {
		if l := all[s.dir]; l != nil && isLibrarySource(s) {
			l.comment += strings.Join(strings.Fields(s.ast.Doc.Text()), " ")
		}
		for _, spec := range s.ast.Imports {
			name, _ := strconv.Unquote(spec.Path.Value)
			if l := all[strings.TrimPrefix(name, module+"/")]; l != nil && strings.HasPrefix(name, module) {
				l.importers = append(l.importers, s.dir)
			}
		}
	}
	return all
}

func isLibrarySource(s source) bool {
	return !strings.HasSuffix(s.file, "_test.go") && s.ast.Name.Name != "main" && top(s.dir) != "proto"
}

func exportsName(file *ast.File) bool {
	for _, decl := range file.Decls {
		switch decl := decl.(type) {
		case *ast.FuncDecl:
			if decl.Recv == nil && decl.Name.IsExported() {
				return true
			}
		case *ast.GenDecl:
			if slices.ContainsFunc(decl.Specs, isExported) {
				return true
			}
		}
	}
	return false
}

func isExported(spec ast.Spec) bool {
	switch spec := spec.(type) {
	case *ast.TypeSpec:
		return spec.Name.IsExported()
	case *ast.ValueSpec:
		return slices.ContainsFunc(spec.Names, (*ast.Ident).IsExported)
	}
	return false
}

// TestOnlyListedPackagesAreOffered checks that every other library is internal, or says that it is not offered. The
// root has no directory internal, so Go cannot hide a package that two top-level directories use.
func TestOnlyListedPackagesAreOffered(t *testing.T) {
	offered := offeredPackages(t)
	all := libraries(sources(t))
	for _, dir := range offered {
		if all[dir] == nil {
			t.Errorf("%s lists %s, which exports nothing", offeredFile, dir)
		}
	}
	for dir, l := range all {
		saysSo := strings.Contains(l.comment, notOffered)
		shared := slices.ContainsFunc(l.importers, func(importer string) bool { return top(importer) != top(dir) })
		switch {
		case slices.Contains(offered, dir):
			if saysSo {
				t.Errorf("%s lists %s, whose comment says that it is not offered", offeredFile, dir)
			}
		case slices.Contains(strings.Split(dir, "/"), "internal"):
		case !shared:
			t.Errorf("only packages below %s import %s: move it below a directory named internal", top(dir), dir)
		case !saysSo:
			t.Errorf("%s is not in %s, so its comment must say: %s", dir, offeredFile, notOffered)
		}
	}
}

// TestForwardersAreUnused checks that the deprecated import paths serve only other programs, and that no other
// package is below a directory named x.
func TestForwardersAreUnused(t *testing.T) {
	for dir, l := range libraries(sources(t)) {
		if l.isForwarder() && len(l.importers) > 0 {
			t.Errorf("%s imports %s, which is deprecated", l.importers[0], dir)
		}
		if !l.isForwarder() && slices.Contains(strings.Split(path.Dir(dir), "/"), "x") {
			t.Errorf("%s is below a directory named x; move it to its subject", dir)
		}
	}
}
