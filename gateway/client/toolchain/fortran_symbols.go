package toolchain

import (
	"regexp"
	"slices"
	"strings"
)

// This file reads flang's dump of a file's symbols, which shows how each scope has declared the procedures that it calls.

// procedureUses describes the procedures of one name in all scopes of a file.
type procedureUses struct {
	isIntrinsic  bool // A scope has flang's intrinsic.
	isDeclared   bool // A scope has declared an external or dummy procedure, or the file has a recursive one.
	isUndeclared bool // A scope calls an external procedure of which it has declared at most the type.
}

var (
	// The groups are the indentation, the kind and the name.
	scopeLine = regexp.MustCompile(`^( *)(\w+) scope: (\w*)`)
	// The groups are the name, the attributes, the flags, the kind, and the details.
	symbolLine = regexp.MustCompile(`^ +(\w+)((?:, [\w()]+)*)(?: \(([\w, ]*)\))?[^:]*: (\w+)(.*)`)
	// The group is the procedure that has the entry.
	entryDetails = regexp.MustCompile(` entry in (\w+)`)
)

type symbol struct {
	name       string
	attributes string // each after a comma
	flags      string
	kind       string
	details    string
}

func (s symbol) has(attribute string) bool { return strings.Contains(s.attributes, ", "+attribute) }

// hidesProcedure reports whether a generic name is also that of a specific procedure, which the dump then leaves out.
func (s symbol) hidesProcedure() bool {
	return s.kind == "Generic" && strings.Contains(s.details, "(specific)")
}

// A scope lists its symbols before the scopes that it contains.
type scope struct {
	symbols  map[string]symbol
	isLoaded bool // It belongs to a module of another file, or of flang.
}

// parseSymbols returns the uses by name.
func parseSymbols(dump string) map[string]procedureUses {
	const indentBytes = 2
	uses := map[string]procedureUses{}
	var open []scope // the global one first
	for line := range strings.Lines(dump) {
		if m := scopeLine.FindStringSubmatch(line); m != nil {
			open = open[:min(len(m[1])/indentBytes, len(open))]
			inner := scope{symbols: map[string]symbol{}}
			if len(open) > 0 {
				outer := open[len(open)-1]
				inner.isLoaded = outer.isLoaded
				if m[2] == "Module" { // A submodule is listed within its parent, which may be loaded.
					inner.isLoaded = strings.Contains(outer.symbols[m[3]].flags, "ModFile")
				}
			}
			open = append(open, inner)
		} else if m := symbolLine.FindStringSubmatch(line); m != nil && len(open) > 0 {
			s := symbol{name: m[1], attributes: m[2], flags: m[3], kind: m[4], details: m[5]}
			open[len(open)-1].symbols[s.name] = s
			uses[s.name] = uses[s.name].with(s, open)
		}
	}
	if len(open) > 0 {
		addRecursive(uses, open[0])
	}
	return uses
}

// addRecursive marks the procedures and entries that can call themselves, for which they need no declaration.
func addRecursive(uses map[string]procedureUses, global scope) {
	for name, s := range global.symbols {
		if m := entryDetails.FindStringSubmatch(s.details); m != nil {
			s = global.symbols[m[1]]
		}
		if s.has("RECURSIVE") {
			u := uses[name]
			u.isDeclared = true
			uses[name] = u
		}
	}
}

// with adds a symbol of the last of the open scopes.
func (u procedureUses) with(s symbol, open []scope) procedureUses {
	last := len(open) - 1
	isInHost := func(host scope) bool { return host.symbols[s.name].name != "" }
	switch {
	case last == 0, s.has("POINTER"):
	case s.kind == "HostAssoc":
		// flang adds a procedure without any declaration to the global scope.
		u.isUndeclared = u.isUndeclared || s.has("EXTERNAL") && !slices.ContainsFunc(open[1:last], isInHost)
	case s.has("EXTERNAL"), s.hidesProcedure():
		u.isDeclared = true
	case s.kind != "ProcEntity" || open[last].isLoaded:
	case s.has("INTRINSIC"):
		u.isIntrinsic = true
	case strings.Contains(s.flags, "Function"):
		u.isUndeclared = true
	}
	return u
}
