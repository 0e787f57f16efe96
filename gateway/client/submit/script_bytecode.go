package submit

import (
	"context"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// checkAll is a bound, in wrong chunks per million, that the referee can establish only by computing every chunk.
const checkAll = 1

// bytecode returns the records of the bytecode of the script's packages. A pipeline of the runtime compiles them,
// under the same pool and rules as the script's own jobs.
//
// Every chunk runs this bytecode, and so does the referee when it checks a chunk. A sample of the script's chunks thus
// proves nothing unless the referee has confirmed all of the bytecode, including that of reused verdicts. If it has
// not, there is none, and jobs read the sources. The exception is a deployment that takes no samples: its runs state
// that they rest on votes alone, which is also true of their bytecode.
func (s *script) bytecode(
	ctx context.Context, ws *Workspace, api *Remote, runtime *eventv1.JobSpec,
) ([]byte, error) {
	sources := pythonjob.SourceChunks(s.packages)
	if len(sources) == 0 {
		return nil, nil
	}
	f := &Request{Options: s.req.forPackages(runtime)}
	work, err := f.jobSpec(runtime.GetModule())
	if err != nil {
		return nil, err
	}
	job, err := Upload(ctx, api, &Chunks{InMemory: [][]byte{pythonjob.CompileJob()}})
	if err != nil {
		return nil, err
	}
	work.Shared = slices.Concat(runtime.GetShared(), job)
	ws.Logf("compiling the packages of %s", s.Name)
	c := &computation{
		ws:            ws,
		api:           api,
		req:           f,
		batch:         Batch{Title: "packages of " + s.Name, work: work, Chunks: Chunks{InMemory: sources}},
		implicitBound: s.req.MaxWrong == 0,
	}
	err = c.run(ctx)
	code := connect.CodeOf(err)
	refused := c.result.ID == "" && (code == connect.CodeInvalidArgument || code == connect.CodeFailedPrecondition)
	if refused && c.implicitBound { // A deployment without a referee refuses every bound. Any other refusal recurs.
		f.MaxWrong = 0
		err = c.run(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("compile the packages: %w", err)
	}
	if report := c.ended.GetSample(); report != nil && int(report.Checked) < len(sources) {
		ws.Warn("the referee cannot check bytecode, so each job compiles its imports: give it a CPU budget")
		return nil, nil
	}
	return ReadOutputs(ctx, ws, api, c.result.ID)
}
