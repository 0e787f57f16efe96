package submit

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/gateway/client"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// This file has the download of an output whose first check needs hours more. The pipeline is still running then.

// An uncheckedDownload lets the downloads of an outputSource end before such a check.
type uncheckedDownload struct {
	taken atomic.Bool // one of them has done so
	// command returns the command line that waits for the check, and then writes the output again.
	command func() string
}

// onUnchecked returns the value for client.OutputOptions.OnUnchecked.
func (s outputSource) onUnchecked() func() {
	if s.unchecked == nil {
		return nil
	}
	return func() { s.unchecked.taken.Store(true) }
}

// tookUnchecked reports whether a download has ended before the pipeline.
func (s outputSource) tookUnchecked() bool { return s.unchecked != nil && s.unchecked.taken.Load() }

// wait is like client.Client.Wait, but returns as soon as a download of the source would end. It fails if one has taken
// an output that has changed since, so the state that it returns describes the output that the user has.
func (s outputSource) wait(ctx context.Context) (*operatorv1.Pipeline, error) {
	if s.unchecked == nil {
		return s.api.Wait(ctx, s.id, nil)
	}
	return s.api.WaitForOutput(ctx, s.id, func(p *operatorv1.Pipeline) error {
		if p.GetUncheckedOutputChanged() && s.tookUnchecked() {
			return Failedf("%s; discard the output, and get the right one with: %s", sample.Changed, s.unchecked.command())
		}
		return nil
	})
}

// awaitEnd is like wait, but accepts a pipeline that has ended in any way.
func (s outputSource) awaitEnd(ctx context.Context) error {
	_, err := s.wait(ctx)
	if _, ended := errors.AsType[*client.EndedError](err); ended {
		return nil
	}
	return err
}

// IsUnchecked reports whether a pipeline offers its outputs unchecked. p may be nil.
func IsUnchecked(p *operatorv1.Pipeline) bool { return p.GetCheckDueUs() != 0 }

// hasOutput reports whether a pipeline has all the outputs that a download can expect.
func hasOutput(p *operatorv1.Pipeline) bool {
	return p.GetState() == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED || IsUnchecked(p)
}

// checkedCommand returns the command that waits for a pipeline's check, and then writes this output.
func (f OutputOptions) checkedCommand(ws *Workspace, id string) string {
	if f.To == "-" {
		f.To = ""
	}
	return ws.CommandLine("pipeline output %s --wait-for-check%s", id, f.arguments())
}

// checkedCommand returns the command that waits for the pipeline's check, and then writes all files of the run.
func (c *computation) checkedCommand() string {
	if command := c.attachCommand("--wait-for-check"); command != "" {
		return command
	}
	return c.output.checkedCommand(c.ws, c.result.ID)
}

// logLater tells the user of an unchecked output how to get the result of the check.
func logLater(ws *Workspace, id, command string) {
	ws.Logf("the check continues on the orchestrator, and may replace the output")
	ws.Logf("  wait for it, and write the checked output:  %s", command)
	ws.Logf("  see its progress or its statement:          %s", ws.CommandLine("pipeline describe %s", id))
}
