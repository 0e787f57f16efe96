//go:build unix

package cli

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// TestOutputFlags checks that every flag that names an output file was added with core.OutputFlag,
// so that the file is checked in advance.
func TestOutputFlags(t *testing.T) {
	root, _ := newRoot(strings.NewReader(""), io.Discard, io.Discard, func(string) string { return "" }, nil)
	seen := 0
	everyCommand(root, func(c *cobra.Command) {
		c.Flags().VisitAll(func(f *pflag.Flag) {
			_, checked := f.Value.(core.OutputFlagValue)
			if checked {
				seen++
			}
			if writes := strings.Contains(f.Usage, "file to write") || strings.HasPrefix(f.Usage, "output file") || f.Name == "export" || f.Shorthand == "o"; writes && !checked {
				t.Errorf("%s --%s was not added with core.OutputFlag", c.CommandPath(), f.Name)
			}
		})
	})
	if seen < 10 {
		t.Errorf("found only %d output flags, want at least 10", seen)
	}
}

func TestOutputIsCheckedFirst(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Mkdir("folder", 0o700), os.Mkdir("closed", 0o500), os.WriteFile("file", nil, 0o600), os.WriteFile("kept", nil, 0o400),
		os.Symlink("loop", "loop")); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"folder": "is a directory", "missing/file": "no such file", "file/below": "not a directory", "new/": "no such file",
		"loop": "too many", "closed/file": "permission denied", "kept": "permission denied",
	} {
		if want == "permission denied" && os.Geteuid() == 0 {
			continue // Root ignores permissions.
		}
		if err := submit.CheckOutput(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
	// The output is checked before any input is read, so the error is not about the missing module.
	var out, errOut bytes.Buffer
	code := run(t.Context(), []string{"wasm", "run", "missing.wasm", "-o", "folder"}, strings.NewReader(""), &out, &errOut, func(string) string { return "" })
	if code != core.ExitUsage || !strings.Contains(errOut.String(), "folder is a directory") {
		t.Errorf("exit %d, %s", code, errOut.String())
	}
}
