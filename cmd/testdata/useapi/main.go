// Useapi prints a program that uses every exported name, field and method of some packages, each with its exact type.
// If that program compiles against a later version of the packages, then so do other programs that use them.
//
// The suite "released" needs this beside apidiff, which reports a type as changed when it moves behind an alias.
//
//	useapi PACKAGE...
//
// It runs in the directory of the module whose packages it reads.
package main

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
)

func main() {
	exports, err := exportFiles(os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}
	loader := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	var p program
	for _, path := range os.Args[1:] {
		pkg, err := loader.Import(path)
		if err != nil {
			log.Fatal(err)
		}
		for _, name := range pkg.Scope().Names() {
			if token.IsExported(name) {
				p.use(pkg.Scope().Lookup(name))
			}
		}
	}
	fmt.Println("package main")
	for i, path := range p.imports {
		fmt.Printf("import p%d %q\n", i, path)
	}
	// The compiler gives some unnamed results a name that starts with "#", which is not valid in source.
	fmt.Printf("func main() {}\n%s", strings.ReplaceAll(p.body.String(), "#", "_"))
}

// exportFiles compiles the packages, and returns the files with their export data and that of their dependencies.
func exportFiles(paths []string) (map[string]string, error) {
	list := exec.Command("go", append([]string{"list", "-deps", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)
	list.Stderr = os.Stderr
	out, err := list.Output()
	files := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
	}
	return files, err
}

// A program is a list of declarations. It imports each package as "p" and its index in imports.
type program struct {
	imports []string
	body    strings.Builder
}

func (p *program) declare(format string, args ...any) { fmt.Fprintf(&p.body, format+"\n", args...) }

func (p *program) qualify(pkg *types.Package) string {
	if !slices.Contains(p.imports, pkg.Path()) {
		p.imports = append(p.imports, pkg.Path())
	}
	return fmt.Sprint("p", slices.Index(p.imports, pkg.Path()))
}

// assign declares that the expression can be assigned to the type. If other programs cannot write that type, it only
// declares that the expression exists.
func (p *program) assign(params string, t types.Type, expression string) {
	if !isWritable(t) {
		t = types.Universe.Lookup("any").Type()
	}
	p.declare("func _(%s) { var _ %s = %s }", params, types.TypeString(t, p.qualify), expression)
}

func (p *program) use(object types.Object) {
	t, typeArgs := instantiate(object)
	name := p.qualify(object.Pkg()) + "." + object.Name() + typeArgs
	switch object.(type) {
	case *types.Const:
		p.declare("const _ = %s", name)
		if basic, ok := t.(*types.Basic); !ok || basic.Info()&types.IsUntyped == 0 {
			p.assign("", types.NewPointer(t), "new("+name+")")
		}
	case *types.Var:
		p.assign("", types.NewPointer(t), "&"+name)
	case *types.Func:
		p.assign("", t, name)
	case *types.TypeName:
		p.useType(name, t)
	}
}

func (p *program) useType(name string, t types.Type) {
	param := "v " + name
	p.assign(param, types.NewPointer(t), "&v")
	if types.Comparable(t) {
		p.declare("var _ map[%s]bool", name)
	}
	if underlying := t.Underlying(); isWritable(underlying) {
		switch underlying.(type) {
		case *types.Struct:
		case *types.Interface: // Other programs may implement it, so it must not gain a method.
			p.assign("v "+types.TypeString(underlying, p.qualify), t, "v")
		default:
			p.declare("func _(%s) { _ = (*%s)(&v) }", param, types.TypeString(underlying, p.qualify))
		}
	}
	p.useFields(param, t)
	values := types.NewMethodSet(t)
	for method := range values.Methods() {
		if method.Obj().Exported() {
			p.assign("f func() "+name, method.Type(), "f()."+method.Obj().Name()) // The receiver is not addressable.
		}
	}
	for method := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if method.Obj().Exported() && values.Lookup(nil, method.Obj().Name()) == nil {
			p.assign(param, method.Type(), "v."+method.Obj().Name())
		}
	}
}

// useFields uses the fields that a selector reaches in t, including promoted ones.
func (p *program) useFields(param string, t types.Type) {
	for _, name := range fieldNames(t) {
		if field, _, _ := types.LookupFieldOrMethod(t, true, nil, name); field != nil {
			if _, ok := field.(*types.Var); ok {
				p.assign(param, types.NewPointer(field.Type()), "&v."+name)
			}
		}
	}
}

func fieldNames(t types.Type) (names []string) {
	if pointer, ok := t.(*types.Pointer); ok {
		t = pointer.Elem()
	}
	if s, ok := t.Underlying().(*types.Struct); ok {
		for field := range s.Fields() {
			if field.Exported() {
				names = append(names, field.Name())
			}
			if field.Embedded() {
				names = append(names, fieldNames(field.Type())...)
			}
		}
	}
	return names
}

// instantiate returns the type of an object. For a generic object, it chooses type arguments and returns them too.
func instantiate(object types.Object) (t types.Type, typeArgs string) {
	generic, ok := object.Type().(interface{ TypeParams() *types.TypeParamList })
	if _, isVar := object.(*types.Var); isVar || !ok || generic.TypeParams().Len() == 0 {
		return object.Type(), ""
	}
	n := generic.TypeParams().Len()
	for _, arg := range []types.Type{types.Typ[types.Int], types.Typ[types.String]} {
		if t, err := types.Instantiate(nil, object.Type(), slices.Repeat([]types.Type{arg}, n), true); err == nil {
			return t, "[" + strings.Repeat(arg.String()+",", n) + "]"
		}
	}
	log.Fatalf("neither int nor string satisfies the constraints of %s", object)
	return nil, ""
}

// isWritable reports whether a program in another module can write the type.
func isWritable(t types.Type) bool {
	isHidden := func(object types.Object) bool {
		return object.Pkg() != nil && (!object.Exported() || strings.Contains(object.Pkg().Path()+"/", "/internal/"))
	}
	var parts []types.Type
	switch t := t.(type) {
	case interface {
		Obj() *types.TypeName
		TypeArgs() *types.TypeList
	}:
		if isHidden(t.Obj()) {
			return false
		}
		parts = slices.Collect(t.TypeArgs().Types())
	case *types.Map:
		parts = []types.Type{t.Key(), t.Elem()}
	case interface{ Elem() types.Type }:
		parts = []types.Type{t.Elem()}
	case *types.Signature:
		for _, v := range slices.AppendSeq(slices.Collect(t.Params().Variables()), t.Results().Variables()) {
			parts = append(parts, v.Type())
		}
	case *types.Struct:
		for field := range t.Fields() {
			if !field.Exported() {
				return false
			}
			parts = append(parts, field.Type())
		}
	case *types.Interface:
		parts = slices.Collect(t.EmbeddedTypes())
		for method := range t.Methods() {
			if !method.Exported() {
				return false
			}
			parts = append(parts, method.Type())
		}
	}
	return !slices.ContainsFunc(parts, func(part types.Type) bool { return !isWritable(part) })
}
