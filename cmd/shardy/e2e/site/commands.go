package site

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// Want runs a command line, checks its exit code, and that with --json every line of stdout is JSON, or the last line
// of stderr if it failed.
func (s *Site) RunJSON(code int, args ...string) Result {
	s.Helper()
	r := s.Shardy(append(args, "--json")...)
	if r.Code != code {
		s.Fatalf("shardy %s: exit %d, want %d\n%s%s", strings.Join(args, " "), r.Code, code, r.Out, r.ErrOut)
	}
	for line := range strings.Lines(r.Out) {
		if !json.Valid([]byte(line)) {
			s.Errorf("shardy %s: stdout is not JSON: %s", strings.Join(args, " "), line)
		}
	}
	if code == 0 {
		return r
	}
	lines := strings.Split(strings.TrimSpace(r.ErrOut), "\n")
	var f struct {
		Error string
		Exit  int
	}
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &f); err != nil || f.Error == "" || f.Exit != code {
		s.Errorf("shardy %s: the error is not told as JSON: %v\n%s", strings.Join(args, " "), err, r.ErrOut)
	}
	return r
}

// File writes a file for a command line.
func (s *Site) WriteFile(name string, data []byte) string {
	s.Helper()
	name = filepath.Join(s.LogDir, name)
	s.Must(os.WriteFile(name, data, 0o600))
	return name
}

// Submitted runs a command that prints an id.
func (s *Site) RunForID(args ...string) string {
	s.Helper()
	var r struct{ ID string }
	s.RunJSON(0, args...).JSON(s.T, &r)
	if len(r.ID) != 26 {
		s.Fatalf("shardy %s: id %q", strings.Join(args, " "), r.ID)
	}
	return r.ID
}

func (s *Site) CheckState(want string, args ...string) {
	s.Helper()
	var r struct{ State string }
	if s.RunJSON(0, args...).JSON(s.T, &r); r.State != want {
		s.Errorf("shardy %s: state %q, want %q", strings.Join(args, " "), r.State, want)
	}
}

// Listed waits until a list has what a decision put there: lists follow the log.
func (s *Site) AwaitListed(what string, args ...string) {
	s.Helper()
	s.Poll(fmt.Sprintf("shardy %s has %s", strings.Join(args, " "), what), func() bool {
		return strings.Contains(s.RunJSON(0, args...).Out, what) || strings.Contains(s.MustRun(args...).Out, what)
	})
}

// Result is what a command line left behind.
type Result struct {
	Code        int
	Out, ErrOut string
}

// JSON decodes the last line of stdout.
func (r Result) JSON(t *testing.T, v any) {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(r.Out), "\n")
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), v); err != nil {
		t.Fatalf("stdout is not JSON: %v\n%s%s", err, r.Out, r.ErrOut)
	}
}

// Shardy runs a command line against the site.
func (s *Site) Shardy(args ...string) Result {
	s.Helper()
	return s.ShardyEnv(nil, args...)
}

func (s *Site) ShardyEnv(env []string, args ...string) Result {
	s.Helper()
	return Command(s.T, append([]string{"SHARDY_ADDRESS=" + s.URL(), "HOME=" + s.LogDir, "XDG_CONFIG_HOME="}, env...), args...)
}

// Command runs the binary to its end.
func Command(t testing.TB, env []string, args ...string) Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Timeout(60*time.Second))
	defer cancel()
	c := exec.CommandContext(ctx, Binary, args...)
	var out, errOut bytes.Buffer
	c.Stdout, c.Stderr, c.Env = &out, &errOut, append(os.Environ(), env...)
	err := c.Run()
	var exit *exec.ExitError
	if err != nil && (!errors.As(err, &exit) || ctx.Err() != nil) {
		t.Fatalf("shardy %s: %v\n%s", strings.Join(args, " "), err, errOut.String())
	}
	return Result{c.ProcessState.ExitCode(), out.String(), errOut.String()}
}

// OK runs a command line that must succeed.
func (s *Site) MustRun(args ...string) Result {
	s.Helper()
	r := s.Shardy(args...)
	if r.Code != 0 {
		s.Fatalf("shardy %s: exit %d\n%s%s", strings.Join(args, " "), r.Code, r.Out, r.ErrOut)
	}
	return r
}
