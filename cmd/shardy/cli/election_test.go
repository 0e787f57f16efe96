package cli

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	actorhost "github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// scriptWith returns a script whose orchestrator has modified dependencies.
func scriptWith(t *testing.T, change func(*operator.Deps)) *script {
	s := &script{t: t, dir: t.TempDir(), world: operatortest.StartWith(t, scriptConfig(), change)}
	s.env = map[string]string{"SHARDY_ADDRESS": s.world.URL, "SHARDY_TOKEN": "root", "XDG_CONFIG_HOME": s.path("config")}
	s.write("echo.wasm", operatortest.EchoModule)
	s.write("in", []byte("input"))
	return s
}

// unacknowledged executes every command, but reports the first submission as failed.
type unacknowledged struct {
	operator.Orchestrator
	failure atomic.Pointer[error]
}

func (u *unacknowledged) outcome(cmd *eventv1.Command, err error) error {
	if cmd.GetSubmitJob() == nil && cmd.GetSubmitPipeline() == nil {
		return err
	}
	if failure := u.failure.Swap(nil); failure != nil {
		return errors.Join(err, *failure)
	}
	return err
}

func (u *unacknowledged) Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	reply, err := u.Orchestrator.Do(ctx, to, cmd)
	return reply, u.outcome(cmd, err)
}

func (u *unacknowledged) Tell(to actors.Address, cmd *eventv1.Command, done func(any, error)) {
	u.Orchestrator.Tell(to, cmd, func(reply any, err error) { done(reply, u.outcome(cmd, err)) })
}

func TestSubmissionThatFailedAfterItsWriteRunsOnce(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	host := new(unacknowledged)
	s := scriptWith(t, func(d *operator.Deps) { host.Orchestrator, d.Orchestrator = d.Orchestrator, host })
	module := admitEcho(t, s)
	for i, failure := range []error{events.ErrUnavailable, context.DeadlineExceeded, actorhost.ErrFenced} {
		s.write("in", fmt.Append(nil, "input ", i))
		for _, args := range [][]string{
			{"job", "submit", module, "--input", s.path("in"), "--wait", "--timeout", "100s"},
			{"run", s.path("echo.wasm"), "--input", s.path("in"), "--output", "-", "--no-reuse"},
		} {
			host.failure.Store(&failure)
			if code := s.shardy(args); code != 0 || !strings.Contains(s.err, "retrying for up to 30s") {
				t.Fatalf("%s after %v: exit code %d: %s", args[0], failure, code, s.err)
			}
		}
	}
	// Each of the three pipelines has one job.
	for event, want := range map[string]int{"PipelineSubmitted": 3, "JobSubmitted": 6} {
		if s.shardy([]string{"event", "read", "--type", event}); strings.Count(s.out, "\n") != want {
			t.Errorf("want %d of %s:\n%s", want, event, s.out)
		}
	}
}

// unconfirmed executes every command, and calls interrupt instead of confirming a submission while it is set.
type unconfirmed struct {
	operator.Orchestrator
	interrupt atomic.Pointer[context.CancelFunc]
}

func (u *unconfirmed) outcome(cmd *eventv1.Command, err error) error {
	interrupt := u.interrupt.Load()
	if interrupt == nil || cmd.GetSubmitJob() == nil && cmd.GetSubmitPipeline() == nil {
		return err
	}
	(*interrupt)()
	return events.ErrUnavailable
}

func (u *unconfirmed) Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	reply, err := u.Orchestrator.Do(ctx, to, cmd)
	return reply, u.outcome(cmd, err)
}

func (u *unconfirmed) Tell(to actors.Address, cmd *eventv1.Command, done func(any, error)) {
	u.Orchestrator.Tell(to, cmd, func(reply any, err error) { done(reply, u.outcome(cmd, err)) })
}

func TestInterruptedSubmissionSaysHowToRepeatIt(t *testing.T) {
	t.Parallel()
	host := new(unconfirmed)
	s := scriptWith(t, func(d *operator.Deps) { host.Orchestrator, d.Orchestrator = d.Orchestrator, host })
	s.write("pipeline.json", []byte(`{"input": "in", "stages": [{"program": "echo.wasm"}]}`))
	job := []string{"job", "submit", admitEcho(t, s), "--input", s.path("in")}
	run := []string{"run", s.path("echo.wasm"), "--input", s.path("in"), "--detach"}
	for _, c := range []struct {
		first, again []string
		event        string
		want         int
	}{
		{job, job, "JobSubmitted", 1},
		{run, run, "PipelineSubmitted", 1},
		{[]string{"pipeline", "submit", s.path("pipeline.json")}, []string{"run", s.path("pipeline.json"), "--detach"}, "PipelineSubmitted", 2},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		host.interrupt.Store(&cancel)
		out, code := s.start(ctx, c.first...)
		<-code
		host.interrupt.Store(nil)
		id := regexp.MustCompile(`interrupted; .* may or may not .* --request-id (\w+)`).FindStringSubmatch(out.String())
		if id == nil {
			t.Fatalf("%s: %s", c.first, out)
		}
		if s.shardy(append(c.again, "--request-id", id[1])) != 0 {
			t.Fatal(s.err)
		}
		if s.shardy([]string{"event", "read", "--type", c.event}); strings.Count(s.out, "\n") != c.want {
			t.Errorf("%s: want %d of %s:\n%s", c.first, c.want, c.event, s.out)
		}
	}
}

func TestTailAfterAPositionNeedsNoStatus(t *testing.T) {
	t.Parallel()
	var lean atomic.Bool
	s := scriptWith(t, func(d *operator.Deps) {
		d.Status = func(context.Context) (*operatorv1.GetStatusResponse, error) {
			if lean.Load() {
				return nil, operator.ErrNoFullNode
			}
			return new(operatorv1.GetStatusResponse), nil
		}
	})
	if s.shardy([]string{"job", "submit", admitEcho(t, s), "--input", s.path("in"), "--wait"}) != 0 {
		t.Fatal(s.err)
	}
	lean.Store(true)
	if code := s.shardy([]string{"status", "--json"}); code != core.ExitUnavailable || !strings.Contains(s.err, "NO_FULL_NODE") {
		t.Errorf("status: exit code %d: %s", code, s.err)
	}
	if code := s.shardy([]string{"event", "tail", "--after", "1", "--limit", "1"}); code != 0 || firstWord(s.out) != "2" {
		t.Errorf("tail: exit code %d: %s%s", code, s.out, s.err)
	}
}

func TestCommandsWaitForTheLog(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var log *eventstest.Faults
	s := scriptWith(t, func(d *operator.Deps) {
		log = eventstest.Faulty(d.Log.(events.Log))
		d.Log = log
	})
	module := admitEcho(t, s)
	submit := func() string {
		if s.shardy([]string{"job", "submit", module, "--input", s.path("in")}) != 0 {
			t.Fatal(s.err)
		}
		return firstWord(s.out)
	}
	verified := submit()
	if s.shardy([]string{"job", "watch", verified}) != 0 {
		t.Fatal(s.err)
	}
	s.world.Do(operatortest.Hold)
	for _, args := range [][]string{
		{"status"}, {"job", "describe", verified[:20]}, {"job", "watch", verified}, {"event", "read"}, {"job", "cancel", submit(), "--yes"},
	} {
		end := log.Outage()
		out, code := s.start(t.Context(), args...)
		eventually(t, fmt.Sprint(args, " reports the outage"), func() bool { return strings.Contains(out.String(), "temporarily unavailable") })
		end()
		if got := <-code; got != 0 || strings.Count(out.String(), "available again") != 1 {
			t.Errorf("%s: exit code %d: %s", args, got, out)
		}
	}
	defer log.Outage()()
	if code := s.shardy([]string{"status", "--timeout", "300ms"}); code != core.ExitTimeout || !strings.Contains(s.err, "timed out after 300ms") {
		t.Errorf("exit code %d: %s", code, s.err)
	}
}

func TestPositionInsideARecordIsAUsageError(t *testing.T) {
	t.Parallel()
	s := scriptWith(t, func(d *operator.Deps) { d.Log = eventstest.Offsets{Log: d.Log.(events.Log)} })
	if s.shardy([]string{"job", "submit", admitEcho(t, s), "--input", s.path("in"), "--wait"}) != 0 {
		t.Fatal(s.err)
	}
	for _, command := range []string{"read", "tail"} {
		if code := s.shardy([]string{"event", command, "--after", "301", "--limit", "1"}); code != core.ExitUsage || !strings.Contains(s.err, "after 301: the log has no event") {
			t.Errorf("%s: exit code %d: %s", command, code, s.err)
		}
		if code := s.shardy([]string{"event", command, "--after", "300", "--limit", "1"}); code != 0 || firstWord(s.out) != "600" {
			t.Errorf("%s: exit code %d: %s%s", command, code, s.out, s.err)
		}
	}
	watch, err := core.DialAt("root", s.world.URL).WatchJobs(t.Context(), &operatorv1.WatchJobsRequest{After: new(uint64(301))})
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Close()
	for watch.Receive() {
	}
	if core.Reason(watch.Err()) != "BAD_POSITION" {
		t.Errorf("WatchJobs: %v", watch.Err())
	}

	ctx, cancel := context.WithCancel(t.Context())
	out, code := s.start(ctx, "event", "tail", "--after", "3000000")
	eventually(t, "tail says that the position is beyond the end", func() bool { return strings.Contains(out.String(), "the log ends at position") })
	cancel()
	<-code
}
