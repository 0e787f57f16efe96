package cmd

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

const module = "github.com/shardy-network/orchestrator"

// layers assigns each package to a layer. The longest matching prefix applies.
var layers = map[string]int{
	"proto":                 0,
	"events/blocks":         0,
	"events":                1,
	"gateway/wire":          1,
	"gateway/written":       1,
	"actors":                2,
	"events/memlog":         3,
	"events/pebblelog":      3,
	"events/blobs":          3,
	"events/kurrent":        3,
	"events/esdbserver":     3,
	"events/eventstest":     3,
	"projections":           3,
	"actors/crew":           3,
	"actors/host":           4,
	"gateway":               5,
	"mesh":                  5,
	"projections/dashboard": 5,
	"docs/examples":         0,
	"cmd":                   6,
}

// importers lists, for each external dependency, the only directories that may import it. The rule
// covers tests too, except for net and math/rand.
var importers = map[string][]string{
	"github.com/asynkron/protoactor-go": {"actors/host", "mesh/transport"},
	"github.com/libp2p":                 {"mesh"},
	"github.com/cometbft":               {"mesh/consensus"},
	"github.com/EventStore":             {"events/kurrent", "events/esdbserver"}, // esdbserver uses it only in tests
	"google.golang.org/grpc":            {"events/kurrent", "events/esdbserver", "proto"},
	"github.com/gorilla/websocket":      {"gateway/socket"},
	"github.com/cockroachdb/pebble":     {"events/pebblelog", "events/saved", "events/internal/guardedfs"},
	"modernc.org/sqlite":                {"projections/readmodel"},
	"golang.org/x/mod":                  {"projections/transparency", "projections/audit", "actors/ledger", "actors/checkpoint", "events/version"},
	"github.com/prometheus":             {"projections/metrics"},
	"go.opentelemetry.io":               {"projections/traces"},
	"github.com/chromedp":               {"gateway/browser", "projections/dashboard", "cmd"},
	"github.com/evanw/esbuild":          {"gateway/browser"},
	"github.com/tetratelabs/wazero":     {"gateway/agent/sandbox", "gateway/client/toolchain"},
	"github.com/bytecodealliance":       {"gateway/agent/sandbox"},
	"github.com/elastic/go-seccomp-bpf": {"gateway/agent/sandbox"},
	"github.com/mmcloughlin/avo":        {"gateway/agent/sandbox/internal/vector/generate"},
	"github.com/landlock-lsm":           {"gateway/agent/sandbox"},
	"github.com/ebitengine/purego":      {"gateway/agent/gpu"},
	"connectrpc.com":                    {"gateway/operator", "gateway/client", "mesh/verify", "proto", "cmd"},
	"github.com/spf13/cobra":            {"cmd"},
	"github.com/shirou/gopsutil":        {"gateway/agent/limits"},
	"github.com/aws":                    {"events/blobs"},
	"github.com/mholt/acmez":            {"cmd/internal/server/autotls"},
	"filippo.io/age":                    {"cmd/internal/storage/backup"},
	"github.com/sugarme":                {"gateway/client/inference/internal/textmodel"},
	"github.com/dlclark/regexp2":        {"gateway/client/inference/internal/textmodel"},
	"github.com/ardanlabs/jinja":        {"gateway/client/inference/internal/chat"},
	"gocloud.dev":                       {"events/blobs"},
	"github.com/consensys/gnark-crypto": {"actors/verification/proof"},
	"net":                               {"gateway", "proto", "cmd", "mesh", "projections/dashboard", "projections/leaderboard", "projections/metrics", "projections/transparency", "events/kurrent", "events/esdbserver", "events/blobs/s3test"},
	"time/tzdata":                       {},
	"math/rand":                         {},
}

// banned lists the protoactor-go functions that were observed to lose messages or to race.
var banned = []string{
	"RequestFuture", "SetReceiveTimeout", "SendRepeatedly", "Stash", "Bounded", "BoundedDropping",
	"NewExponentialBackoffStrategy", "SubscribeWithPredicate", "WithMetricProviders",
}

var rootEntries = []string{
	"actors", "events", "projections", "gateway", "mesh", "cmd", "proto", "go.mod", "go.sum", "README.md", "LICENSE",
	"docs",
}

type source struct {
	dir, file string // slash-separated, relative to the repository root
	ast       *ast.File
	lines     int
}

// sources returns every Go file of the repository. The files are parsed once, and callers must not
// modify the result.
func sources(t *testing.T) []source {
	t.Helper()
	soaktest.SkipShort(t)
	out, err := parsedSources()
	if err != nil {
		t.Fatal(err)
	}
	if len(out) < 20 {
		t.Fatalf("found only %d Go files: the walk is broken", len(out))
	}
	return out
}

var (
	sourceSet     = token.NewFileSet()
	parsedSources = sync.OnceValues(parseSources)
)

func parseSources() ([]source, error) {
	var out []source
	err := filepath.WalkDir("..", func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (d.Name() == "testdata" || strings.HasPrefix(d.Name(), ".") && d.Name() != "..") {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(p, ".go") {
			return nil
		}
		rel, err := filepath.Rel("..", p)
		if err != nil {
			return err
		}
		f, err := parser.ParseFile(sourceSet, p, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		rel = filepath.ToSlash(rel)
		out = append(out, source{path.Dir(rel), rel, f, sourceSet.Position(f.End()).Line})
		return nil
	})
	return out, err
}

func layerOf(dir string) (int, bool) {
	for d := dir; d != "." && d != "/"; d = path.Dir(d) {
		if f, ok := layers[d]; ok {
			return f, true
		}
	}
	return 0, false
}

func top(dir string) string { return strings.SplitN(dir, "/", 2)[0] }

func under(dir string, roots []string) bool {
	return slices.ContainsFunc(roots, func(r string) bool { return dir == r || strings.HasPrefix(dir, r+"/") })
}

// TestImportsPointToLowerLayers checks that a package imports only lower layers, or packages of its
// own layer within the same top-level directory.
func TestImportsPointToLowerLayers(t *testing.T) {
	for _, s := range sources(t) {
		own, ok := layerOf(s.dir)
		if !ok {
			t.Errorf("%s: no layer is assigned to %s", s.file, s.dir)
			continue
		}
		test := strings.HasSuffix(s.file, "_test.go") || strings.HasSuffix(s.dir, "test") || path.Base(s.dir) == "story"
		for _, imp := range s.ast.Imports {
			name, err := strconv.Unquote(imp.Path.Value)
			if err != nil {
				t.Fatal(err)
			}
			rel, ours := strings.CutPrefix(name, module+"/")
			if !ours {
				checkExternalImport(t, s, name, test)
				continue
			}
			layer, ok := layerOf(rel)
			switch {
			case !ok:
				t.Errorf("%s imports %s, which has no layer", s.file, rel)
			case s.file == "gateway/client/main_test.go": // The client's examples run against a whole orchestrator.
			case layer > own:
				t.Errorf("%s (layer %d) imports %s from a higher layer (%d)", s.file, own, rel, layer)
			case layer == own && top(rel) != top(s.dir) && !test:
				t.Errorf("%s (layer %d) imports %s, which is in the same layer but another top-level directory", s.file, own, rel)
			}
		}
	}
}

func checkExternalImport(t *testing.T, s source, name string, test bool) {
	t.Helper()
	for prefix, roots := range importers {
		if name != prefix && !strings.HasPrefix(name, prefix+"/") || test && (prefix == "net" || prefix == "math/rand") {
			continue
		}
		if prefix == "net" && name != "net" && name != "net/http" || name == "math/rand/v2" {
			continue
		}
		if test && prefix == "github.com/tetratelabs/wazero" && s.dir == "actors/workload/wasm/memory64" {
			continue // Only an engine can show that two lowerings of a function behave alike.
		}
		if !under(s.dir, roots) {
			t.Errorf("%s imports %s; only %v may", s.file, name, roots)
		}
	}
}

// clockFuncs lists the functions of package time that read or wait for a clock. Durations are plain
// values and are allowed, as are seeded random number generators.
var clockFuncs = []string{"Now", "Since", "Until", "After", "AfterFunc", "Sleep", "NewTimer", "NewTicker", "Tick"}

// pureElsewhere lists the decision code outside actors, as directories or files.
var pureElsewhere = []string{
	"gateway/internal/tasktable",
	"gateway/agent/sharing/fairshare.go",
	"gateway/agent/sharing/plan.go",
}

// TestDecisionPackagesArePure checks that decision code uses no clock, unseeded randomness,
// goroutine, channel, lock or file.
func TestDecisionPackagesArePure(t *testing.T) {
	shells := []string{"actors/host", "actors/crew", "actors/story"}
	forbidden := []string{"sync", "sync/atomic", "crypto/rand", "os", "context", "net", "net/http", "log/slog", "io/fs"}
	for _, name := range pureElsewhere {
		if _, err := os.Stat(filepath.Join("..", name)); err != nil {
			t.Error(err)
		}
	}
	for _, s := range sources(t) {
		pure := top(s.dir) == "actors" && !under(s.dir, shells) || under(s.file, pureElsewhere)
		if !pure || strings.HasSuffix(s.file, "_test.go") {
			continue
		}
		for _, imp := range s.ast.Imports {
			if name, _ := strconv.Unquote(imp.Path.Value); slices.Contains(forbidden, name) {
				t.Errorf("%s must be pure but imports %s", s.file, name)
			}
		}
		ast.Inspect(s.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt, *ast.ChanType, *ast.SelectStmt, *ast.SendStmt:
				t.Errorf("%s must be pure but uses goroutines or channels", s.file)
			case *ast.SelectorExpr:
				if pkg, ok := n.X.(*ast.Ident); ok && (pkg.Name == "time" && slices.Contains(clockFuncs, n.Sel.Name) ||
					pkg.Name == "rand" && !strings.HasPrefix(n.Sel.Name, "New")) {
					t.Errorf("%s must be pure but uses %s.%s", s.file, pkg.Name, n.Sel.Name)
				}
			}
			return true
		})
	}
}

// TestBannedCalls checks that the host avoids the parts of protoactor-go that lose messages or
// race.
func TestBannedCalls(t *testing.T) {
	for _, s := range sources(t) {
		if !under(s.dir, []string{"actors/host"}) {
			continue
		}
		ast.Inspect(s.ast, func(n ast.Node) bool {
			if sel, ok := n.(*ast.SelectorExpr); ok && slices.Contains(banned, sel.Sel.Name) {
				t.Errorf("%s uses %s", s.file, sel.Sel.Name)
			}
			return true
		})
	}
}

// logLoops lists, for each method that reads the log, the files and directories apart from package logread that may
// loop over its result.
var logLoops = map[string][]string{
	// These pass events on to other readers, and derive no state from them.
	"Read": {"gateway/operator/events.go"},
	"Tail": {"gateway/operator/events.go", "events/esdbserver/hub.go", "cmd/internal/storage/times.go"},
	// These search, copy or verify the log in one pass. An index that continues from a position uses a Scanner.
	"ReadAll": {
		// The horizon reads the gaps that a Scanner hides, and stops in the middle of the log.
		"actors/host/horizon/gaps.go",
		"actors/host/horizon/survey.go",
		"actors/host/horizon/sweep.go",
		"actors/host/recovery.go",
		"cmd/shardy/cli/internal/auditcmd",
		"cmd/internal/storage",
		"mesh/settlement",
		"projections/audit",
		"projections/erasures.go",
		"projections/references.go",
		"projections/survey.go",
		"projections/transparency",
	},
}

// TestLogIsReadThroughLogread checks that no package has a loop of its own for reading a stream, catching up or
// following the log. Each such loop would decide again how to treat missing streams, unknown facts and outages.
func TestLogIsReadThroughLogread(t *testing.T) {
	for _, s := range sources(t) {
		test := strings.HasSuffix(s.file, "_test.go") || strings.HasSuffix(s.dir, "test")
		if test || under(s.dir, []string{"events/logread", "cmd/shardy/internal/site"}) {
			continue
		}
		for n := range ast.Preorder(s.ast) {
			if loop, ok := n.(*ast.RangeStmt); ok {
				checkLogLoop(t, s, loop)
			}
		}
	}
}

// checkLogLoop recognises the log's methods by their names and their three arguments.
func checkLogLoop(t *testing.T, s source, loop *ast.RangeStmt) {
	t.Helper()
	for n := range ast.Preorder(loop.X) {
		call, ok := n.(*ast.CallExpr)
		if !ok || len(call.Args) != 3 {
			continue
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		if allowed, reads := logLoops[method.Sel.Name]; reads && !under(s.file, allowed) {
			t.Errorf("%s loops over the log's %s; use package events/logread", s.file, method.Sel.Name)
		}
	}
}

// TestPackageLayout checks that every package has exactly one package comment and a specific name,
// that no source file is too long, and that the repository root contains only the expected entries.
func TestPackageLayout(t *testing.T) {
	vagueNames := []string{"util", "utils", "common", "helper", "helpers", "manager", "base", "impl", "types", "misc"}
	docs := map[string]int{}
	for _, s := range sources(t) {
		if strings.HasSuffix(s.ast.Name.Name, "_test") || strings.HasSuffix(s.file, "_test.go") {
			continue
		}
		if slices.Contains(vagueNames, s.ast.Name.Name) {
			t.Errorf("%s: package name %s is too vague; name the package after its subject", s.file, s.ast.Name.Name)
		}
		n := docs[s.dir]
		if s.ast.Doc != nil {
			n++
		}
		docs[s.dir] = n
		generated := ast.IsGenerated(s.ast)
		if s.lines > 700 && !generated {
			t.Errorf("%s has %d lines, more than the limit of 700; split it by subject", s.file, s.lines)
		}
	}
	for dir, n := range docs {
		if n != 1 && !strings.HasPrefix(dir, "proto/") {
			t.Errorf("%s has %d package docs, want 1", dir, n)
		}
	}
	entries, err := os.ReadDir("..")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") && !slices.Contains(rootEntries, e.Name()) {
			t.Errorf("%s does not belong in the repository root", e.Name())
		}
	}
	for _, dir := range rootEntries[:7] {
		if _, err := os.Stat(filepath.Join("..", dir, "doc.go")); err != nil {
			t.Errorf("%s has no doc.go", dir)
		}
	}
}
