package cli

import (
	"context"
	"regexp"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
)

// manualDeadline is a context that exceeds its deadline when the test closes expired.
type manualDeadline struct {
	context.Context
	expired chan struct{}
}

func (c manualDeadline) Done() <-chan struct{} { return c.expired }

func (c manualDeadline) Err() error {
	select {
	case <-c.expired:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

// TestWaitingCommandsExplainTheDelay checks that run and "job submit --wait" report which worker
// has the job, and that after a timeout run says how to manage the pipeline.
func TestWaitingCommandsExplainTheDelay(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newParallelScript(t)
	s.world.Do(operatortest.Hold)
	s.write("a", []byte("keep me waiting"))
	s.write("b", []byte("keep me waiting too"))
	ctx := manualDeadline{context.Background(), make(chan struct{})}
	expire := sync.OnceFunc(func() { close(ctx.expired) })
	defer expire()

	runOut, runCode := s.start(ctx, "run", s.path("echo.wasm"), "--input", s.path("a"))
	jobOut, jobCode := s.start(ctx, "job", "submit", admitEcho(t, s), "--input", s.path("b"), "--wait")
	hint := regexp.MustCompile(`(?m)^being computed: slot [01] is assigned to worker`)
	eventually(t, "both commands explain the delay", func() bool {
		return hint.MatchString(runOut.String()) && hint.MatchString(jobOut.String())
	})
	expire()

	if code := <-jobCode; code != core.ExitTimeout {
		t.Errorf("job submit: exit code %d, want %d\n%s", code, core.ExitTimeout, jobOut)
	}
	if code := <-runCode; code != core.ExitTimeout {
		t.Errorf("run: exit code %d, want %d\n%s", code, core.ExitTimeout, runOut)
	}
	for _, want := range []string{`^the pipeline continues to run on the orchestrator`, `shardy pipeline cancel [0-9a-z]{26}$`} {
		if !regexp.MustCompile("(?m)" + want).MatchString(runOut.String()) {
			t.Errorf("the output of run does not match %s:\n%s", want, runOut)
		}
	}
}
