package audit

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	auditv1 "github.com/shardy-network/orchestrator/proto/shardy/audit/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Runner runs a module on an input in a sandbox. An error means that the run has no result, not
// that the module failed.
type Runner interface {
	Run(ctx context.Context, module, input []byte, spec *eventv1.JobSpec) (Run, error)
}

// Run is the result of running a module. A failed run has an empty output.
type Run struct {
	Status eventv1.ResultStatus
	Fuel   uint64
	Output [32]byte // SHA-256
}

// Rerun is the outcome of running a bundle's module again.
type Rerun struct {
	Ran      bool   `json:"ran"`
	Why      string `json:"why,omitempty"` // the reason, if the module was not run
	Status   string `json:"status,omitempty"`
	Fuel     uint64 `json:"fuel,omitempty"`
	Checksum string `json:"checksum,omitempty"` // hex
	Agrees   bool   `json:"agrees"`             // the result matches the verdict
}

func (r *Rerun) agrees() bool { return r != nil && r.Ran && r.Agrees }

// rerun runs the module and compares its result with the verdict and with each contradicted result.
func (out *Checked) rerun(ctx context.Context, c *Case, contents bundleBlobs, runner Runner, found *findings) error {
	out.Rerun = &Rerun{}
	spec := out.Story.GetSpec()
	var module [32]byte
	if _, ok := proof.InputOf(spec); !ok || !copyHash(&module, spec.GetModule()) {
		out.Rerun.Why = "the job has no valid module or input hash"
		return nil
	}
	code, err := contents.Get(ctx, module)
	if err == nil {
		var data []byte
		if data, err = contents.moduleInput(ctx, spec); err == nil {
			return out.runAndCompare(ctx, c, code, data, runner, found)
		}
	}
	if !errors.Is(err, events.ErrNotFound) {
		return err
	}
	out.Rerun.Why = "the bundle holds no module, or lacks part of the input"
	if of := spec.Segment; of != nil {
		out.Rerun.Why += "; states are not kept, so check the whole chunk, which is job " + of.Job
	}
	if out.Deleted != "" {
		out.Rerun.Why = out.Deleted
	}
	return nil
}

// moduleInput returns the bytes that the module receives: the shared data followed by the input.
func (h bundleBlobs) moduleInput(ctx context.Context, spec *eventv1.JobSpec) ([]byte, error) {
	input, err := h.Get(ctx, [32]byte(spec.Input.Sha256))
	if err != nil || len(spec.Shared) == 0 {
		return input, err
	}
	var all []byte
	for _, b := range spec.Shared {
		part, err := h.Get(ctx, [32]byte(b.Sha256))
		if err != nil {
			return nil, err
		}
		all = append(all, part...)
	}
	return append(all, input...), nil
}

func (out *Checked) runAndCompare(ctx context.Context, c *Case, module, input []byte, runner Runner, found *findings) error {
	run, err := runner.Run(ctx, module, input, out.Story.GetSpec())
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		out.Rerun.Why = fmt.Sprintf("the sandbox produced no result: %v", err)
		return nil
	}
	sum := runSum(run)
	r := out.Rerun
	r.Ran, r.Status, r.Fuel, r.Checksum = true, phrase.Of(run.Status), run.Fuel, hex.EncodeToString(sum[:])
	for i := range out.Contradicted {
		x := &out.Contradicted[i]
		x.Refuted = x.Said != r.Checksum
		if !x.Refuted {
			found.add(&c.records[len(c.records)-1], Executed, "slot %d is contradicted, but its result matches the rerun of the module", x.Slot)
		}
	}
	if status, failed := chainFailure(out.Story); failed {
		r.Agrees = status == run.Status
		if !r.Agrees {
			found.add(&c.records[len(c.records)-1], Executed, "the verdict is %s, but the rerun of the module gives %s", phrase.Of(status), r.Status)
		}
		return nil
	}
	decided, ok := decidedSum(out.Story)
	if !ok {
		return nil
	}
	if r.Agrees = decided == sum; !r.Agrees {
		found.add(&c.records[len(c.records)-1], Executed, "the verdict accepted %x, but the rerun of the module gives %x (%s, %d fuel)", decided, sum, r.Status, r.Fuel)
	}
	return nil
}

// chainFailure returns the status with which a job in segments has failed. Its fuel includes restoring the last state,
// so its checksum is not that of an uninterrupted run.
func chainFailure(s *auditv1.Story) (status eventv1.ResultStatus, failed bool) {
	if !segment.Chained(s.Spec) || len(s.Rounds) == 0 {
		return 0, false
	}
	status = s.Rounds[len(s.Rounds)-1].Verdict.GetStatus()
	return status, status > eventv1.ResultStatus_RESULT_STATUS_OK
}
