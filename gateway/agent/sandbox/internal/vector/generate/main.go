// Generate writes the assembly of package vector into the directory that its argument names.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/format"
	"log"
	"os"
	"path/filepath"
	"strings"

	"github.com/mmcloughlin/avo/build"
	"github.com/mmcloughlin/avo/pass"
	"github.com/mmcloughlin/avo/printer"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: generate DIRECTORY")
	}
	files, err := generate()
	for name, content := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(os.Args[1], name), content, 0o644))
	}
	if err != nil {
		log.Fatal(err)
	}
}

// generate returns the contents of the files by their names.
func generate() (map[string][]byte, error) {
	files := map[string][]byte{}
	for _, g := range []*generator{
		{set: "AVX2", lanes: 8, rows: 6},
		{set: "AVX512", lanes: 16, rows: 8},
		{set: "VNNI", lanes: 16, hasVNNI: true},
	} {
		g.Context = build.NewContext()
		g.loops()
		assembly, declarations, err := g.print()
		if err != nil {
			return nil, err
		}
		name := strings.ToLower(g.set) + "_amd64"
		files[name+".s"] = assembly
		files[name+".go"] = declarations
	}
	return files, nil
}

// loops writes the functions, and the statements that make a set of them.
func (g *generator) loops() {
	if g.hasVNNI {
		fmt.Fprintln(&g.table, "s := newAVX512()")
		g.codeStrips()
		return
	}
	fmt.Fprintf(&g.table, "s := &Set{lanes: %d, rows: %d}\n", g.lanes, g.rows)
	g.products()
	g.depthwise()
	g.winograd()
	g.arithmetic()
	g.activations()
	g.conversions()
	g.reductions()
	g.strips()
	g.writeConstants()
}

func (g *generator) print() (assembly, declarations []byte, err error) {
	file, err := g.Result()
	if err != nil {
		return nil, nil, err
	}
	if err := pass.Compile.Execute(file); err != nil {
		return nil, nil, err
	}
	config := printer.Config{Name: "go generate", Pkg: "vector"}
	assembly, err = printer.NewGoAsm(config).Print(file)
	if err != nil {
		return nil, nil, err
	}
	stubs, err := printer.NewStubs(config).Print(file)
	if err != nil {
		return nil, nil, err
	}
	source := bytes.NewBuffer(stubs)
	fmt.Fprintf(source, "\nfunc new%s() *Set {\n%sreturn s\n}\n", g.set, &g.table)
	declarations, err = format.Source(source.Bytes())
	return assembly, declarations, err
}
