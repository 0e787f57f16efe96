package toolchain

import (
	"regexp"
	"strings"
)

// Within a handler or a cleanup, which LLVM calls a funclet, each call must name that funclet. Otherwise it becomes a trap.
// clang 19 omits the name from the call that initialises a thread_local variable at its first use, and so do the calls
// that adaptListing adds.

var (
	unnamedCall = regexp.MustCompile(`(?m)^  (%\S+ = )?call [^@]*@(_ZTW|__shardy_report_|shardy\.frexp\.)[^\s(]+\(.*\)( #\d+)?$`)
	blockLabel  = regexp.MustCompile(`^("[^"]*"|[^\s"]+):`)
	// The groups are the result, the instruction and the enclosing funclet, which for a catchpad is its catchswitch.
	padDefinition = regexp.MustCompile(`^  (%\S+) = (catchswitch|catchpad|cleanuppad) within (\S+)`)
	handlerExit   = regexp.MustCompile(`^  catchret from (\S+) `)
	branchTarget  = regexp.MustCompile(`\blabel %("[^"]*"|[^\s,\]"]+)`)
)

// withFuncletBundles adds the missing names to a listing.
func withFuncletBundles(listing string) string {
	if !strings.Contains(listing, "pad within ") {
		return listing
	}
	functions := strings.SplitAfter(listing, "\n}\n")
	for n, function := range functions {
		if !strings.Contains(function, "pad within ") || !unnamedCall.MatchString(function) {
			continue
		}
		var out strings.Builder
		funclets := findFunclets(function)
		block := ""
		for line := range strings.Lines(function) {
			if m := blockLabel.FindStringSubmatch(line); m != nil {
				block = m[1]
			}
			if funclet := funclets[block]; strings.HasPrefix(funclet, "%") && unnamedCall.MatchString(line) {
				line = strings.TrimSuffix(line, "\n") + ` [ "funclet"(token ` + funclet + ") ]\n"
			}
			out.WriteString(line)
		}
		functions[n] = out.String()
	}
	return strings.Join(functions, "")
}

// A basicBlock has what decides the funclets of a block and of its successors.
type basicBlock struct {
	begins     string // the funclet that begins here, if any
	leaves     string // the handler that returns from here, if any
	successors []string
}

// findFunclets returns the funclet of each block that a handler or a cleanup can reach, or "none".
func findFunclets(function string) map[string]string {
	blocks, parents := readBlocks(function)
	funclets := map[string]string{}
	var pending []string
	for label, b := range blocks {
		if b.begins != "" {
			funclets[label] = b.begins
			pending = append(pending, label)
		}
	}
	for ; len(pending) > 0; pending = pending[1:] {
		b := blocks[pending[0]]
		funclet := funclets[pending[0]]
		if b.leaves != "" {
			funclet = parents[parents[b.leaves]]
		}
		for _, next := range b.successors {
			if _, ok := funclets[next]; !ok && blocks[next] != nil {
				funclets[next] = funclet
				pending = append(pending, next)
			}
		}
	}
	return funclets
}

// readBlocks returns the blocks by their labels, and the enclosing funclet or catchswitch of each.
func readBlocks(function string) (blocks map[string]*basicBlock, parents map[string]string) {
	blocks = map[string]*basicBlock{}
	parents = map[string]string{}
	b := &basicBlock{}
	for line := range strings.Lines(function) {
		if m := blockLabel.FindStringSubmatch(line); m != nil {
			b = &basicBlock{}
			blocks[m[1]] = b
		}
		if m := padDefinition.FindStringSubmatch(line); m != nil {
			b.begins = m[1]
			parents[m[1]] = m[3]
		}
		if m := handlerExit.FindStringSubmatch(line); m != nil {
			b.leaves = m[1]
		}
		for _, m := range branchTarget.FindAllStringSubmatch(line, -1) {
			b.successors = append(b.successors, m[1])
		}
	}
	return blocks, parents
}
