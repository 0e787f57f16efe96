package cmd

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"
)

const apiFile = "testdata/api.txt"

// TestPublicAPI compares the exported names of the offered packages with the committed list. Every name in it is
// promised to other programs for ever, so a change must be a decision and not an accident.
func TestPublicAPI(t *testing.T) {
	got := publicAPI(sources(t), offeredPackages(t))
	if *rewrite {
		if err := os.WriteFile(apiFile, []byte(strings.Join(got, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	data, err := os.ReadFile(apiFile)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.FieldsFunc(string(data), func(r rune) bool { return r == '\n' || r == '\r' })
	slices.Sort(want)
	for _, line := range got {
		if _, listed := slices.BinarySearch(want, line); !listed {
			t.Errorf("added: %s", line)
		}
	}
	for _, line := range want {
		if _, exists := slices.BinarySearch(got, line); !exists {
			t.Errorf("removed: %s", line)
		}
	}
	if t.Failed() {
		t.Log("Released names must stay, and new code belongs in a package that is not offered. " +
			"If other programs need this change, run: go test ./cmd -run TestPublicAPI -rewrite")
	}
}

func TestPublicAPIFollowsEmbeddingAndAliases(t *testing.T) {
	var files []source
	for dir, text := range map[string]string{
		"events/b": "package b; type Options struct{ Size int; hidden int }; func Unlisted() {}",
		"events/a": `package a; import "` + module + `/events/b"
			type Options = b.Options
			type Server struct{ *part }
			type part struct{}
			func (*part) Stop(now, hard bool) (err error)`,
	} {
		file, err := parser.ParseFile(sourceSet, "", text, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, source{dir: dir, ast: file})
	}
	want := []string{
		"events/a: Options type = b.Options",
		"events/a: Options.Size int",
		"events/a: Server type struct",
		"events/a: Server.Stop func(bool, bool) (error)",
	}
	if got := publicAPI(files, []string{"events/a"}); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// publicAPI returns one sorted line for each exported name in dirs, with the files of all platforms and build tags.
func publicAPI(files []source, dirs []string) []string {
	r := apiReader{files: map[string][]*ast.File{}, packages: map[string]*types.Package{}, written: map[token.Pos]string{}}
	for _, s := range files {
		if !strings.HasSuffix(s.file, "_test.go") && s.ast.Name.Name != "main" {
			r.files[s.dir] = append(r.files[s.dir], s.ast)
			ast.Inspect(s.ast, r.noteDeclaration)
		}
	}
	var lines []string
	for _, dir := range dirs {
		scope := r.check(dir).Scope()
		for _, name := range scope.Names() {
			object := scope.Lookup(name)
			if !object.Exported() {
				continue
			}
			lines = append(lines, fmt.Sprintf("%s: %s %s", dir, name, r.written[object.Pos()]))
			if _, isType := object.(*types.TypeName); !isType {
				continue
			}
			for _, member := range members(object.Type()) {
				line := fmt.Sprintf("%s: %s.%s %s", dir, name, member.Name(), r.written[member.Pos()])
				lines = append(lines, strings.TrimSpace(line))
			}
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

// An apiReader resolves names within the module. It loads no dependency, so that the list is the same on every machine
// and needs no compilation. Types are therefore listed as they are written.
type apiReader struct {
	files    map[string][]*ast.File // by directory
	packages map[string]*types.Package
	written  map[token.Pos]string // the type of each declared name
}

// Import implements types.Importer.
func (r *apiReader) Import(path string) (*types.Package, error) {
	dir, ours := strings.CutPrefix(path, module+"/")
	if !ours {
		return nil, errors.ErrUnsupported
	}
	return r.check(dir), nil
}

func (r *apiReader) check(dir string) *types.Package {
	if r.packages[dir] == nil {
		config := types.Config{Importer: r, IgnoreFuncBodies: true, Error: func(error) {}}
		// The missing dependencies, and names that several platforms declare, are errors that do not affect the list.
		r.packages[dir], _ = config.Check(module+"/"+dir, sourceSet, r.files[dir], nil)
	}
	return r.packages[dir]
}

func (r *apiReader) noteDeclaration(node ast.Node) (descend bool) {
	switch n := node.(type) {
	case *ast.FuncDecl:
		r.written[n.Name.Pos()] = typeText(n.Type)
		return false
	case *ast.TypeSpec:
		keyword := "type "
		if n.Assign.IsValid() {
			keyword = "type = "
		}
		r.written[n.Name.Pos()] = keyword + typeText(n.Type)
	case *ast.Field:
		for _, name := range n.Names {
			r.written[name.Pos()] = typeText(n.Type)
		}
	case *ast.GenDecl:
		for _, spec := range n.Specs {
			if value, ok := spec.(*ast.ValueSpec); ok {
				for _, name := range value.Names {
					r.written[name.Pos()] = strings.TrimSpace(n.Tok.String() + " " + typeText(value.Type))
				}
			}
		}
	}
	return true
}

// typeText returns a type without the names of its parameters, and without its members, which have their own lines.
func typeText(expr ast.Expr) string {
	switch t := expr.(type) {
	case nil:
		return ""
	case *ast.StructType:
		return "struct"
	case *ast.InterfaceType:
		return "interface"
	case *ast.FuncType:
		return strings.TrimSpace("func" + listText(t.Params) + " " + listText(t.Results))
	}
	return types.ExprString(expr)
}

func listText(fields *ast.FieldList) string {
	if fields == nil {
		return ""
	}
	var texts []string
	for _, field := range fields.List {
		for range max(len(field.Names), 1) {
			texts = append(texts, typeText(field.Type))
		}
	}
	return "(" + strings.Join(texts, ", ") + ")"
}

// members returns the exported fields and methods of a type, including promoted ones.
func members(t types.Type) []types.Object {
	all := fields(t)
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(t).Methods() {
		all = append(all, method.Obj())
	}
	return slices.DeleteFunc(all, func(member types.Object) bool { return !member.Exported() })
}

func fields(t types.Type) (all []types.Object) {
	if pointer, ok := t.(*types.Pointer); ok {
		t = pointer.Elem()
	}
	structure, ok := t.Underlying().(*types.Struct)
	if !ok {
		return nil
	}
	for field := range structure.Fields() {
		all = append(all, field)
		if field.Embedded() {
			all = append(all, fields(field.Type())...)
		}
	}
	return all
}
