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

// RunJSON runs a shardy command with --json and checks its exit code. It also checks that every
// line of stdout is JSON and that, if the command failed, the last line of stderr is a JSON error.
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
		s.Errorf("shardy %s: the last line of stderr is not a JSON error: %v\n%s", strings.Join(args, " "), err, r.ErrOut)
	}
	return r
}

// WriteFile writes data to a temporary file and returns its path.
func (s *Site) WriteFile(name string, data []byte) string {
	s.Helper()
	name = filepath.Join(s.LogDir, name)
	s.Must(os.WriteFile(name, data, 0o600))
	return name
}

// RunForID runs a command that must succeed and returns the ID that it prints.
func (s *Site) RunForID(args ...string) string {
	s.Helper()
	var r struct{ ID string }
	s.RunJSON(0, args...).JSON(s.T, &r)
	if len(r.ID) != 26 {
		s.Fatalf("shardy %s: got ID %q, want 26 characters", strings.Join(args, " "), r.ID)
	}
	return r.ID
}

// CheckState runs a describe command and checks the state that it prints.
func (s *Site) CheckState(want string, args ...string) {
	s.Helper()
	var r struct{ State string }
	if s.RunJSON(0, args...).JSON(s.T, &r); r.State != want {
		s.Errorf("shardy %s: state %q, want %q", strings.Join(args, " "), r.State, want)
	}
}

// AwaitListed runs a list command until its JSON or plain output contains text. Polling is needed
// because lists are projections that lag behind the log.
func (s *Site) AwaitListed(text string, args ...string) {
	s.Helper()
	s.Poll(fmt.Sprintf("shardy %s lists %s", strings.Join(args, " "), text), func() bool {
		return strings.Contains(s.RunJSON(0, args...).Out, text) || strings.Contains(s.MustRun(args...).Out, text)
	})
}

// Result holds the exit code and output of a command.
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

// Shardy runs a shardy command against the site's orchestrator.
func (s *Site) Shardy(args ...string) Result {
	s.Helper()
	return s.ShardyEnv(nil, args...)
}

// ShardyEnv is like Shardy, with additional environment variables.
func (s *Site) ShardyEnv(env []string, args ...string) Result {
	s.Helper()
	return Command(s.T, append([]string{"SHARDY_ADDRESS=" + s.URL(), "HOME=" + s.LogDir, "XDG_CONFIG_HOME="}, env...), args...)
}

// Command runs the shardy binary with additional environment variables and waits for it to exit.
func Command(t testing.TB, env []string, args ...string) Result {
	t.Helper()
	dependOnSources()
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

// MustRun runs a shardy command and stops the test if the command fails.
func (s *Site) MustRun(args ...string) Result {
	s.Helper()
	r := s.Shardy(args...)
	if r.Code != 0 {
		s.Fatalf("shardy %s: exit %d\n%s%s", strings.Join(args, " "), r.Code, r.Out, r.ErrOut)
	}
	return r
}
