package cmd

import (
	"go/ast"
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"
)

// wholeReads lists the files and directories that may read without a limit, and what they read. None of it is a file
// that a user names.
var wholeReads = map[string]string{
	"cmd/shardy-bench":                      "/proc, and the logs of its own processes",
	"cmd/shardy/internal/site":              "the files of tests",
	"cmd/shardy/examples/sources.go":        "the program that it has just compiled",
	"cmd/internal/storage/backup/keys.go":   "the plain text of bytes in memory",
	"cmd/internal/storage/backup/reader.go": "a stored blob",
	"gateway/agent/sandbox/prepare/memo.go": "its own cache",
	"cmd/shardy/process/process.go":         "the address file of its own process",
	"docs/examples":                         "a chunk",
	"events/pebblelog":                      "its own segments",
	"events/saved/snapshot.go":              "its own snapshot",
	"gateway/agent/blobs.go":                "a cached blob whose size it has checked",
	"gateway/agent/sandbox":                 "/proc",
	"gateway/operator/owners.go":            "a stored blob",
	"gateway/operator/renew.go":             "a stored blob",
	"mesh":                                  "its own blocks and state",
	"projections/dashboard/submit.go":       "a part of a request of limited size",
	"projections/openwork/otherlog.go":      "its own marker",
	"projections/transparency/storage.go":   "its own tiles",
}

// calledName returns the function that a node calls, such as "os.ReadFile", or "" if it is not a call.
func calledName(n ast.Node) string {
	if call, ok := n.(*ast.CallExpr); ok {
		return types.ExprString(call.Fun)
	}
	return ""
}

func isUnboundedRead(n ast.Node) bool {
	switch calledName(n) {
	case "os.ReadFile", "tls.LoadX509KeyPair":
		return true
	case "io.ReadAll":
		source := calledName(n.(*ast.CallExpr).Args[0])
		return source != "io.LimitReader" && source != "http.MaxBytesReader"
	}
	return false
}

// A user who names the wrong file must get an error before the memory is full.
func TestReadsAreBounded(t *testing.T) {
	allowed := slices.Collect(maps.Keys(wholeReads))
	var found []string
	for _, s := range sources(t) {
		if strings.HasSuffix(s.file, "_test.go") || strings.HasSuffix(s.dir, "test") {
			continue
		}
		for n := range ast.Preorder(s.ast) {
			if !isUnboundedRead(n) {
				continue
			}
			found = append(found, s.file)
			if !under(s.file, allowed) {
				t.Errorf("%s: %s has no limit; use package written", sourceSet.Position(n.Pos()), calledName(n))
			}
		}
	}
	for _, entry := range allowed {
		if !slices.ContainsFunc(found, func(file string) bool { return under(file, []string{entry}) }) {
			t.Errorf("%s has no unbounded read; remove it from wholeReads", entry)
		}
	}
}
