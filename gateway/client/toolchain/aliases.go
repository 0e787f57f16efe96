package toolchain

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Within one call, the dummy arguments of a procedure do not overlap each other or any global variable. flang 19 tells LLVM so by
// giving each argument a type of its own for type-based alias analysis. That is wrong once a procedure is inlined twice: after
// `call step(a, b); call step(b, a)`, the second call may read b before the first has written it.
//
// This file replaces those types with scopes, which LLVM duplicates for each inlined call.

var (
	// The groups are the node of a type, its name, and the node of its parent.
	aliasType = regexp.MustCompile(`(?m)^(!\d+) = !\{!"([^"\n]*)", (!\d+), i64 0\}$`)
	// The groups are the node of a tag, and that of its type.
	aliasTag = regexp.MustCompile(`(?m)^(!\d+) = !\{(!\d+), !\d+, i64 0\}$`)
)

// firstAddedNode is above the numbers of flang's own nodes of metadata.
const firstAddedNode = 500_000_000

type aliasTags struct {
	dummies map[string]string // For the tag of each dummy argument, this has the type of any data.
	globals map[string]bool   // the tags of the data that no dummy argument overlaps
	added   *strings.Builder
	nodes   int
}

func newAliasTags(listing string) aliasTags {
	a := aliasTags{dummies: map[string]string{}, globals: map[string]bool{}, added: &strings.Builder{}}
	names, parents := map[string]string{}, map[string]string{}
	for _, m := range aliasType.FindAllStringSubmatch(listing, -1) {
		names[m[1]] = m[2]
		parents[m[1]] = m[3]
	}
	for _, m := range aliasTag.FindAllStringSubmatch(listing, -1) {
		switch class, _, _ := strings.Cut(names[m[2]], "/"); class {
		case "dummy arg data":
			a.dummies[m[1]] = parents[parents[m[2]]]
		case "global data", "direct data":
			a.globals[m[1]] = true
		}
	}
	return a
}

// add defines a node, and returns its name. The format can refer to that name as %[1]s.
func (a *aliasTags) add(format string, args ...any) string {
	a.nodes++
	name := fmt.Sprintf("!%d", firstAddedNode+a.nodes)
	fmt.Fprintf(a.added, "%[1]s = "+format+"\n", append([]any{name}, args...)...)
	return name
}

func (a *aliasTags) addList(nodes ...string) string {
	return a.add("!{%[2]s}", strings.Join(nodes, ", "))
}

// withScopes returns the edited lines of a procedure, and the instructions that declare the scopes at its start.
func (a *aliasTags) withScopes(lines []string) (edited []string, declarations string) {
	const marker = ", !tbaa "
	var tags []string
	for _, line := range lines {
		if _, tag, _ := strings.Cut(line, marker); a.dummies[tag] != "" && !slices.Contains(tags, tag) {
			tags = append(tags, tag)
		}
	}
	if len(tags) == 0 {
		return lines, ""
	}
	domain := a.add("distinct !{%[1]s}")
	var scopes []string
	for range tags {
		scopes = append(scopes, a.add("distinct !{%[1]s, %[2]s}", domain))
	}
	replacements := map[string]string{}
	for n, tag := range tags {
		own, others := a.addList(scopes[n]), a.addList(slices.Concat(scopes[:n], scopes[n+1:])...)
		anyData := a.addList(a.dummies[tag], a.dummies[tag], "i64 0")
		replacements[tag] = fmt.Sprintf("%s, !alias.scope %s, !noalias %s", anyData, own, others)
		declarations += fmt.Sprintf("  call void @llvm.experimental.noalias.scope.decl(metadata %s)\n", own)
	}
	all := a.addList(scopes...)
	for _, line := range lines {
		if instruction, tag, _ := strings.Cut(line, marker); replacements[tag] != "" {
			line = instruction + marker + replacements[tag]
		} else if a.globals[tag] {
			line += ", !noalias " + all
		}
		edited = append(edited, line)
	}
	return edited, declarations
}
