package library

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// DiscoveryFiles returns the files by which pkg-config, CMake and scripts such as gsl-config find the libraries. They belong
// in one directory with the compiler cc, and do not depend on what has been built. As on Linux, the options that they give
// name no directories, because the compiler finds the headers and archives itself.
func DiscoveryFiles(isOffered func(Recipe) bool) map[string]string {
	found := map[string]string{}
	var cmake strings.Builder
	cmake.Write(must(files.ReadFile("find.cmake")))
	for _, r := range All() {
		if !isOffered(r) {
			continue
		}
		fmt.Fprintf(&cmake, "shardy_offer(%s [[^(%s)(/|$)]] [[^(lib)?(%s)(\\.a|\\.so)?$]])\n", r.Name, anyOf(r.Headers), anyOf(r.Links))
		for name, options := range r.PkgConfig {
			found[name+".pc"] = fmt.Sprintf("prefix=/usr\nincludedir=/usr/include\nlibdir=/usr/lib\n"+
				"Name: %s\nDescription: %s\nVersion: %s\nLibs: %s\n", name, r.Title, r.Version, options)
		}
		for name, targets := range r.CMake {
			found[name+"Config.cmake"] = r.cmakeConfig(targets)
			found[name+"ConfigVersion.cmake"] = fmt.Sprintf("shardy_check_version(%s)\n", r.Version)
		}
		for path, content := range readTree(r.files()) {
			if name, ok := strings.CutPrefix(path, "tools/"); ok {
				found[name] = string(content)
			}
		}
	}
	found["libraries.cmake"] = cmake.String()
	return found
}

// anyOf returns a regular expression for the names. Without names, it matches nothing.
func anyOf(names []string) string {
	if len(names) == 0 {
		return ".^"
	}
	return strings.ReplaceAll(regexp.QuoteMeta(strings.Join(names, " ")), " ", "|")
}

func (r Recipe) cmakeConfig(targets map[string]string) string {
	var text strings.Builder
	fmt.Fprintf(&text, "shardy_begin_package(%s)\n", r.Name)
	for _, target := range slices.Sorted(maps.Keys(targets)) {
		fmt.Fprintf(&text, "shardy_add_target(%s %q)\n", target, targets[target])
	}
	return text.String() + "shardy_end_package()\n"
}
