package main

import (
	"runtime"
	"strings"
	"testing"
)

func TestCommandLine(t *testing.T) {
	for _, name := range []string{"HOME", "USERPROFILE", "XDG_CONFIG_HOME", "AppData", "PATH"} {
		t.Setenv(name, t.TempDir()) // No case may reach the user's files or service manager.
	}
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{args: "version", want: runtime.Version()},
		{args: "--help", want: "--sandboxes"},
		{args: "--sever x", code: 2, want: "did you mean --server"},
		{args: "servce", code: 2, want: "did you mean service"},
		{args: "service install --help", want: "every login"},
		{args: "service install --sever x", code: 2, want: "did you mean --server"},
		{args: "service install --memory 0", code: 2, want: "--memory 0"},
		{args: "service install --server ftp://x", code: 2, want: "invalid address"},
		{args: "service install --invitation secret", code: 2, want: "--invitation-file"},
		{args: "service install now", code: 2, want: "unexpected argument"},
		{args: "service install", code: 1, want: "cannot reach your service manager"},
		{args: "service uninstall", code: 3, want: "no installed service"},
	} {
		var out strings.Builder
		code := run(t.Context(), strings.Fields(c.args), &out, &out)
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: exit code %d and %q, want %d and %q", c.args, code, &out, c.code, c.want)
		}
	}
}
