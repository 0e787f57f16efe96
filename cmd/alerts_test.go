package cmd

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

const deployDir = "../docs/deploy"

// selector matches a metric of ours, and the label matchers that follow it.
var selector = regexp.MustCompile(`\b(shardy_[a-z_]+)(?:\{([^}]*)\})?`)

func TestAlertsAndPanelsUseExistingMetrics(t *testing.T) {
	soaktest.SkipShort(t)
	all, label := definedMetrics(t), regexp.MustCompile(`([a-z]+)=`)
	for _, file := range []string{"alerts.yml", "alerts_test.yml", "grafana.json", "../how-to/monitoring.md"} {
		for _, use := range selector.FindAllStringSubmatch(readFile(t, filepath.Join(deployDir, file)), -1) {
			m, ok := all[strings.TrimSuffix(use[1], "_bucket")]
			if !ok {
				t.Errorf("%s: the metric %s does not exist", file, use[1])
				continue
			}
			for _, l := range label.FindAllStringSubmatch(use[2], -1) {
				if l[1] != "job" && l[1] != "instance" && !slices.Contains(m.labels, l[1]) {
					t.Errorf("%s: the metric %s has no label %s", file, use[1], l[1])
				}
			}
		}
	}
}

func TestEveryAlertHasATestAndARemedy(t *testing.T) {
	tests, manual := readFile(t, deployDir+"/alerts_test.yml"), readFile(t, "../docs/how-to/monitoring.md")
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(readFile(t, deployDir+"/alerts.yml"), -1)
	if len(alerts) == 0 {
		t.Fatal("alerts.yml has no alerts")
	}
	for _, alert := range alerts {
		if !strings.Contains(tests, `alertname="`+alert[1]+`"`) || !strings.Contains(manual, "`"+alert[1]+"`") {
			t.Errorf("%s needs a test in alerts_test.yml and a line in monitoring.md", alert[1])
		}
	}
}

func promtool(t *testing.T, args ...string) {
	t.Helper()
	soaktest.NeedExtra(t, soaktest.Programs("promtool"))
	if out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput(); err != nil {
		t.Fatalf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func TestAlertRules(t *testing.T) {
	promtool(t, "test", "rules", deployDir+"/alerts_test.yml")
	promtool(t, "check", "config", "--syntax-only", deployDir+"/prometheus.yml")
}

// TestPanelQueriesParse gives the queries of the Grafana dashboard to promtool as recording rules.
func TestPanelQueriesParse(t *testing.T) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(readFile(t, deployDir+"/grafana.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	rules := []byte("groups:\n- name: panels\n  rules:\n")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			rules = fmt.Appendf(rules, "  - record: panel\n    expr: '%s'\n", strings.ReplaceAll(target.Expr, "$__rate_interval", "1m"))
		}
	}
	file := filepath.Join(t.TempDir(), "panels.yml")
	if err := os.WriteFile(file, rules, 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "check", "rules", file)
}
