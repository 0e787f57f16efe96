// Package library builds the libraries that programs get on demand, such as GSL, from Debian's sources.
//
// A directory in recipes describes one library, and is the only thing to add for a new one:
//
//   - recipe.json says what the library provides; see [Recipe].
//   - sources.txt pins its source archives, in the format of package sysroot.
//   - build.sh fills $prefix/include and $prefix/lib. recipe.sh defines its environment and its functions.
//   - test.sh runs a part of the library's own tests as jobs, for the suite "programs".
//   - tools, which is optional, has scripts such as gsl-config for the PATH of a build.
//
// A library's directory is named after the hash of what affects its content. It appears only when it is complete, and never
// changes. The hash leaves out the code of the C library, so a recipe should state its configuration instead of probing for
// functions.
package library

import (
	"bytes"
	"embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
)

//go:embed *.sh *.cmake recipes
var files embed.FS

// A Recipe describes a library.
type Recipe struct {
	Name    string `json:"-"` // the name of its directory
	Title   string // the name in messages
	Version string
	Licence string
	// Copyleft is set if the licence has conditions for the source of a program that is passed on.
	Copyleft bool
	// Needs names the recipes that the build may use. Programs get their headers and archives too.
	Needs []string
	// Links has the values of -l. The build must write lib/libNAME.a for each.
	Links []string
	// AbsentLinks is the prefix of the values of -l for the library's other parts, which no recipe provides.
	AbsentLinks string
	// Headers has the files and directories in include by which a source file asks for the library.
	Headers []string
	// PkgConfig gives the linker's options for each name that pkg-config knows.
	PkgConfig map[string]string
	// CMake has the packages for which CMake lacks a module of its own. For each, it gives the value of -l, if any, of each
	// imported target.
	CMake map[string]map[string]string
}

// All returns the recipes in the order of their names.
var All = sync.OnceValue(func() (all []Recipe) {
	for _, entry := range must(files.ReadDir("recipes")) {
		r := Recipe{Name: entry.Name()}
		decoder := json.NewDecoder(bytes.NewReader(must(fs.ReadFile(r.files(), "recipe.json"))))
		decoder.DisallowUnknownFields()
		err := decoder.Decode(&r)
		all = append(all, must(r, err))
	}
	return all
})

// must panics on an error, which the embedded files cannot cause once they have passed the tests.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (r Recipe) files() fs.FS { return must(fs.Sub(files, "recipes/"+r.Name)) }

func find(matches func(Recipe) bool) (Recipe, bool) {
	i := slices.IndexFunc(All(), matches)
	if i < 0 {
		return Recipe{}, false
	}
	return All()[i], true
}

// Named returns the recipe with a name.
func Named(name string) (Recipe, error) {
	if r, ok := find(func(r Recipe) bool { return r.Name == name }); ok {
		return r, nil
	}
	var names []string
	for _, r := range All() {
		names = append(names, r.Name)
	}
	return Recipe{}, fmt.Errorf("there is no library %q: choose one of %s", name, strings.Join(names, ", "))
}

// WithLink returns the recipe that provides a value of -l.
func WithLink(name string) (Recipe, bool) {
	return find(func(r Recipe) bool { return slices.Contains(r.Links, name) })
}

// CheckLink explains why a value of -l is not provided, if it names a part of a library that is.
func CheckLink(name string) error {
	r, ok := find(func(r Recipe) bool { return r.AbsentLinks != "" && strings.HasPrefix(name, r.AbsentLinks) })
	if !ok {
		return nil
	}
	var provided []string
	for _, other := range All() {
		provided = append(provided, other.Links...)
	}
	if slices.Contains(provided, name) {
		return nil
	}
	provided = slices.DeleteFunc(provided, func(link string) bool { return !strings.HasPrefix(link, r.AbsentLinks) })
	return fmt.Errorf("-l%s is not among the provided parts of %s (%s): build it with `shardy build`, and name its directory with -L",
		name, r.Title, strings.Join(provided, ", "))
}

// WithHeader returns the recipe that provides a header, or a directory of headers.
func WithHeader(path string) (Recipe, bool) {
	return find(func(r Recipe) bool {
		return slices.ContainsFunc(r.Headers, func(own string) bool { return strings.HasPrefix(path+"/", own+"/") })
	})
}

// WithNeeds returns the recipe, followed by all that it needs directly or indirectly.
func (r Recipe) WithNeeds() []Recipe {
	all := []Recipe{r}
	for _, name := range r.Needs {
		all = append(all, must(Named(name)).WithNeeds()...)
	}
	return all
}
