package toolchain

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
)

var (
	commonLine = regexp.MustCompile(`(?m)^@(\S+) = common (?:\w+ )*?global (.*?) \S+(?:, align .*)?$`)
	typeLine   = regexp.MustCompile(`(?m)^(%\S+) = type (.*)$`)
	typeName   = regexp.MustCompile(`%[^\s,\]]+`)
	equalSizes = strings.NewReplacer("ptr", "i64", "float", "i32", "double", "i64")
)

// withWeakCommons edits a listing of LLVM.
//
// A native linker gives a common variable its largest size, but this one takes the first weak definition, which may be
// too small. Each variable therefore gets a strong symbol, in a group that is named after its type. The linker keeps one
// group of each name, so it reports that symbol as a duplicate exactly if the types differ.
func withWeakCommons(listing string) string {
	if !strings.Contains(listing, " = common ") {
		return listing
	}
	types := layouts{definitions: map[string]string{}, hashes: map[string]string{}}
	for _, m := range typeLine.FindAllStringSubmatch(listing, -1) {
		types.definitions[m[1]] = m[2]
	}
	return commonLine.ReplaceAllStringFunc(listing, func(line string) string {
		m := commonLine.FindStringSubmatch(line)
		name := strings.Trim(m[1], `"`)
		group := `$"` + name + " " + types.hash(m[2]) + `"`
		symbol := `@"` + name + ` has different types in two files; declare it as extern in one"`
		return strings.Replace(line, " = common ", " = weak ", 1) + "\n" +
			group + " = comdat any\n" +
			symbol + " = hidden constant i8 0, comdat(" + group + ")"
	})
}

// layouts identifies types by their structure, because their names differ between files.
type layouts struct{ definitions, hashes map[string]string }

func (l layouts) hash(text string) string {
	text = typeName.ReplaceAllStringFunc(text, func(name string) string {
		if definition, ok := l.definitions[name]; ok {
			delete(l.definitions, name)
			l.hashes[name] = l.hash(definition)
		}
		return l.hashes[name]
	})
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(equalSizes.Replace(text))))
}
