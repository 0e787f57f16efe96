package pythonjob

import (
	"regexp"
	"slices"
	"strings"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// IsRuntime reports whether a runtime's name is that of a Python interpreter, such as python or python-pandas.
func IsRuntime(name string) bool { return name == Runtime || strings.HasPrefix(name, Runtime+"-") }

// usable returns the runtimes that can run this package's jobs.
func usable(runtimes []*eventv1.Runtime) []*eventv1.Runtime {
	return slices.DeleteFunc(slices.Clone(runtimes), func(r *eventv1.Runtime) bool {
		return !IsRuntime(r.GetName()) || r.GetProtocol() != Protocol
	})
}

// NativePackages returns the packages after which runtimes are named, such as pandas. They cannot be sent with a job,
// unlike their requirements, of which a user may prefer another version.
func NativePackages(runtimes []*eventv1.Runtime) (names []string) {
	for _, r := range usable(runtimes) {
		names = append(names, strings.Split(r.Name, "-")[1:]...)
	}
	return names
}

// Wanted returns the modules that a runtime should provide. These are the given imports and those of the packages,
// unless the packages contain them or no runtime does.
//
// Many libraries import pandas within a function or a try statement if it is there, so only the statements at the
// top level of a package's files count. In a single module, which is usually the user's own, all of them count.
func Wanted(runtimes []*eventv1.Runtime, imports []string, packages []File) (modules []string) {
	wanted := map[string]bool{}
	imports = slices.Clone(imports)
	for _, f := range packages {
		if strings.HasSuffix(f.Name, ".py") && !strings.Contains(f.Name, "/tests/") {
			imports = append(imports, findImports(f.Data, !strings.Contains(f.Name, "/"))...)
		}
	}
	for _, name := range imports {
		wanted[name] = true
	}
	for _, f := range packages {
		delete(wanted, f.TopModule())
	}
	for _, r := range usable(runtimes) {
		for _, name := range r.Provides {
			if wanted[name] {
				modules = append(modules, name)
				delete(wanted, name)
			}
		}
	}
	return modules
}

// FirstWith returns the first Python runtime that has all the modules, or nil. It serves orchestrators that lack
// ChooseRuntime.
func FirstWith(runtimes []*eventv1.Runtime, modules []string) *eventv1.Runtime {
	for _, r := range usable(runtimes) {
		if !slices.ContainsFunc(modules, func(name string) bool { return !slices.Contains(r.Provides, name) }) {
			return r
		}
	}
	return nil
}

// TopModule returns the name of the top-level module or package that the file belongs to.
func (f File) TopModule() string {
	top, _, _ := strings.Cut(strings.TrimSuffix(f.Name, ".py"), "/")
	return top
}

var importStatement = regexp.MustCompile(`(?:^|[;:])\s*(?:from\s+(\w+)[\w.]*\s+import\b|import\s+([\w.,\s]+))`)

// Imports returns the top-level modules that the import statements of a script name. Text in a string can be mistaken
// for a statement, which at worst selects a larger runtime.
func Imports(source []byte) []string { return findImports(source, true) }

func findImports(source []byte, indented bool) (modules []string) {
	text := strings.NewReplacer("\\\n", " ", "\\\r\n", " ", "\ufeff", "").Replace(string(source))
	for line := range strings.Lines(text) {
		if !indented && (line[0] == ' ' || line[0] == '\t') {
			continue
		}
		line, _, _ = strings.Cut(line, "#")
		if !strings.Contains(line, "import") {
			continue
		}
		for _, match := range importStatement.FindAllStringSubmatch(line, -1) {
			for clause := range strings.SplitSeq(match[1]+match[2], ",") {
				if words := strings.Fields(strings.ReplaceAll(clause, ".", " ")); len(words) > 0 {
					modules = append(modules, words[0])
				}
			}
		}
	}
	return modules
}
