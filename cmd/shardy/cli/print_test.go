package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TestAllPrintersEscapeText checks that tables, fields, messages, errors and JSON all escape
// untrusted text.
func TestAllPrintersEscapeText(t *testing.T) {
	const evil = "x\x1b[1A\u202e\nforged  verified"
	var out, errOut bytes.Buffer
	a := &core.App{Out: &out, Err: &errOut}
	for name, show := range map[string]func() error{
		"table": func() error { return a.PrintTable("NAME", func(row func(...any)) { row(evil) }) },
		"facts": func() error { return a.PrintFields("name", evil) },
		"line":  func() error { return a.PrintLine("name %s", evil) },
		"update": func() error {
			return workcmd.PrintUpdate(a, &operatorv1.JobUpdate{Id: evil, State: operatorv1.JobState_JOB_STATE_OPEN})
		},
		"say":    func() error { a.Logf("name %s", evil); return nil },
		"error":  func() error { a.ReportError(fmt.Errorf("worker: %w", errors.New(evil))); return nil },
		"errors": func() error { a.ReportError(errors.Join(errors.New("first"), errors.New(evil))); return nil },
		"json":   func() error { return a.PrintJSON(map[string]string{"name": evil}) },
	} {
		out.Reset()
		errOut.Reset()
		if err := show(); err != nil {
			t.Fatal(name, err)
		}
		got := out.String() + errOut.String()
		if !strings.Contains(got, `x\u001b[1A\u202e\nforged  verified`) || strings.ContainsAny(got, "\x1b\u202e") {
			t.Errorf("%s: %q", name, got)
		}
	}
	if a.ReportError(errors.Join(errors.New("first"), errors.New("second"))); !strings.HasSuffix(errOut.String(), "shardy: first\nshardy: second\n") {
		t.Errorf("two errors are %q", errOut.String())
	}
}

// TestCommandsDoNotWriteToStreamsDirectly checks that commands print only through App's methods. A
// direct write would let untrusted text reach the terminal unescaped.
func TestCommandsDoNotWriteToStreamsDirectly(t *testing.T) {
	files, err := filepath.Glob("*.go")
	groups, groupsErr := filepath.Glob("internal/*/*.go")
	if err := errors.Join(err, groupsErr); err != nil || len(groups) < 20 {
		t.Fatal(groups, err)
	}
	files = append(files, groups...)
	printers := []string{"internal/core/print.go", "internal/core/output.go", "internal/core/terminal.go", "internal/workcmd/progress.go"}
	direct := regexp.MustCompile(`(Fprint\w*|WriteAll|WriteString)\(\w+(\.app)?\.(Out|Err)\b|\.(Out|Err)\.Write|NewWriter\(\w+\.(Out|Err)\b`)
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") || slices.Contains(printers, filepath.ToSlash(file)) {
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range direct.FindAllString(string(text), -1) {
			t.Errorf("%s: %s: use PrintLine, Logf, PrintTable or PrintFields", file, found)
		}
	}
}
