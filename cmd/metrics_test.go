package cmd

import (
	"flag"
	"fmt"
	"go/ast"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the files that the selected tests compare with")

// metricPackages are the packages that define metrics.
var metricPackages = []string{"projections/metrics", "cmd/shardy/orchestrator"}

type metric struct {
	kind, help string
	labels     []string
}

// text returns the value of a string literal, or "".
func text(e ast.Expr) string {
	lit, ok := e.(*ast.BasicLit)
	if !ok {
		return ""
	}
	s, _ := strconv.Unquote(lit.Value) // A number gives "".
	return s
}

// definedMetric returns the metric that a call of a constructor, or a Figure literal, defines. The end-to-end tests
// compare real scrapes with the reference, and so notice a form of definition that is missing here.
func definedMetric(n ast.Node) (name string, m metric) {
	switch n := n.(type) {
	case *ast.CallExpr:
		constructor, ok := n.Fun.(*ast.Ident)
		kinds := map[string]string{"gauge": "gauge", "counter": "counter", "vector": "counter", "histogram": "histogram"}
		if !ok || kinds[constructor.Name] == "" || len(n.Args) < 2 {
			return "", m
		}
		name, m = text(n.Args[0]), metric{kind: kinds[constructor.Name], help: text(n.Args[1])}
		for _, arg := range n.Args[2:] {
			if label := text(arg); label != "" {
				m.labels = append(m.labels, label)
			}
		}
		if name != "" && m.kind == "counter" {
			name = strings.TrimSuffix(name, "_total") + "_total"
		}
	case *ast.CompositeLit:
		m.kind = "gauge"
		for _, e := range n.Elts {
			if field, ok := e.(*ast.KeyValueExpr); ok {
				switch fmt.Sprint(field.Key) {
				case "Name":
					name = text(field.Value)
				case "Help":
					m.help = text(field.Value)
				case "Counter":
					m.kind = "counter"
				case "Label", "SecondLabel":
					m.labels = append(m.labels, text(field.Value))
				}
			}
		}
	}
	return name, m
}

// definedMetrics returns all metrics by their full names.
func definedMetrics(t *testing.T) map[string]metric {
	all := map[string]metric{}
	for _, s := range sources(t) {
		if !slices.Contains(metricPackages, s.dir) || strings.HasSuffix(s.file, "_test.go") {
			continue
		}
		for n := range ast.Preorder(s.ast) {
			if name, m := definedMetric(n); name != "" && m.help != "" {
				all["shardy_"+name] = m
			}
		}
	}
	return all
}

func TestMetricsReferenceIsCurrent(t *testing.T) {
	const page = "../docs/reference/metrics.md"
	var want strings.Builder
	want.WriteString("# Metrics\n\n" +
		"`go test ./cmd -run TestMetricsReference -rewrite` generates this page from the code.\n" +
		"[Monitoring](../how-to/monitoring.md) explains how to scrape the metrics and how to combine those of a cluster. The standard\n" +
		"`go_` and `process_` metrics are served too.\n\n" +
		"| metric | type | labels | meaning |\n| --- | --- | --- | --- |\n")
	all := definedMetrics(t)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		m := all[name]
		fmt.Fprintf(&want, "| `%s` | %s | %s | %s |\n", name, m.kind, strings.Join(m.labels, ", "), m.help)
	}
	if *rewrite {
		if err := os.WriteFile(page, []byte(want.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got := readFile(t, page); got != want.String() {
		t.Errorf("%s is out of date; run: go test ./cmd -run TestMetricsReference -rewrite", page)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}
