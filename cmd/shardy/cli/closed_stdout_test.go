//go:build unix

package cli

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// withClosedStdout runs shardy in a process whose stdout has no reader, and whose stdin stays open after the input.
func (s *script) withClosedStdout(input []byte, args ...string) syscall.WaitStatus {
	reader, stdout, err := os.Pipe()
	if err != nil {
		s.t.Fatal(err)
	}
	reader.Close()
	defer stdout.Close()
	var messages bytes.Buffer
	c := exec.CommandContext(s.t.Context(), os.Args[0], append(args, "--timeout", "5m")...)
	c.Stdout, c.Stderr, c.Env = stdout, &messages, []string{asShardy + "=1"}
	for k, v := range s.env {
		c.Env = append(c.Env, k+"="+v)
	}
	stdin, err := c.StdinPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		s.t.Fatal(err)
	}
	_, _ = stdin.Write(input) // The command may exit before it has read everything.
	_ = c.Wait()
	s.err = messages.String()
	return c.ProcessState.Sys().(syscall.WaitStatus)
}

func TestClosedStdoutInterruptsRun(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newParallelScript(t)
	status := s.withClosedStdout(longText(), "run", s.path("echo.wasm"), "--split", "lines")
	if p := s.onlyPipeline(); status.ExitStatus() != core.ExitFailed || p.State != operatorv1.PipelineState_PIPELINE_STATE_CANCELLED ||
		!strings.Contains(s.err, "was cancelled") {
		t.Errorf("exit %d, and the pipeline is %v: %s", status.ExitStatus(), p.State, s.err)
	}
	if status := s.withClosedStdout(nil, "pipeline", "list"); status.Signal() != syscall.SIGPIPE || s.err != "" {
		t.Errorf("another command: status %#x, want a quiet SIGPIPE: %s", status, s.err)
	}
}
