package cli

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

func TestCommandsShowReportsAsUnverifiedText(t *testing.T) {
	tasks := make(chan actors.Task, 16)
	chunkJob := sync.OnceValue(func() string { return (<-tasks).Spec.Segment.Job })
	world := operatortest.StartWith(t, scriptConfig(), func(d *operator.Deps) {
		d.TaskReports = func(context.Context, *operatorv1.GetTaskReportsRequest) []*operatorv1.TaskReport {
			return []*operatorv1.TaskReport{{Job: chunkJob(), TaskFuel: 7e10, Stdout: "step 1\nstep 2\x1b[2J\u009b\n", Stderr: "careful\n"}}
		}
	})
	world.Do(func(_ *operatortest.World, task actors.Task) { tasks <- task })
	s := newScript(t)
	s.env["SHARDY_ADDRESS"] = world.URL
	s.write("in", []byte("text"))
	s.check("run program.wasm --input in --segment 1m --time-limit 1h --detach", core.ExitOK, "")
	id := strings.TrimSpace(s.out)
	expect := func(command string, code int, wants ...string) {
		t.Helper()
		s.check(command, code, "")
		for _, want := range wants {
			if !strings.Contains(s.out+s.err, want) || strings.ContainsAny(s.out, "\x1b\u009b") {
				t.Errorf("%s has printed %q and %q, want %q and no control characters", command, s.out, s.err, want)
			}
		}
	}
	expect("pipeline tail "+id, core.ExitOK, "chunk 0 at 7s, unverified", "stdout| step 1\n", `stdout| step 2\u001b`, "stderr| careful\n")
	expect("job tail "+chunkJob()+" --json", core.ExitOK, `"fuel":70000000000`)
	expect("job describe "+chunkJob(), core.ExitOK, "report 7s (unverified)")
	expect("pipeline describe "+id, core.ExitOK, "UNVERIFIED-OUTPUT", "7s", "step 2")
	expect("pipeline watch "+id+" --timeout 2s", core.ExitTimeout, "1 chunk at 7s (unverified)", "unverified output of chunk 0: step 2")
	s.check("pipeline cancel "+id+" --yes", core.ExitOK, "")
	expect("pipeline tail "+id+" --follow", core.ExitOK, "has ended")

	target, err := url.Parse(world.URL)
	if err != nil {
		t.Fatal(err)
	}
	earlier := http.NewServeMux()
	earlier.Handle("/", httputil.NewSingleHostReverseProxy(target))
	earlier.Handle(op.TaskReportServiceGetTaskReportsProcedure, http.NotFoundHandler())
	server := httptest.NewServer(earlier)
	defer server.Close()
	s.env["SHARDY_ADDRESS"] = server.URL
	s.check("pipeline tail "+id, core.ExitRefused, "upgrade it")
}
