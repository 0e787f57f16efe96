package submit

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/client"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxWholeFuel corresponds to the longest --time-limit that does not imply segments.
const maxWholeFuel = 5 * 60 * longchunk.FuelPerSecond

// An obstacle is a reason why work cannot run in segments.
type obstacle string

func (o obstacle) Error() string { return string(o) }

const (
	errNotProgram     = obstacle("only WASI programs and Python scripts can be stopped")
	errEarlierRelease = obstacle("an orchestrator of an earlier release has admitted it")
)

// A templateFunc returns the template for some work, with its ordinary or its resumable module.
type templateFunc func(resumable bool) (*eventv1.JobSpec, error)

// withSegments returns a template with the segments that the options request or imply. Work that cannot have them is
// refused in the first case, and runs whole with a warning in the second.
func (o *Options) withSegments(
	ctx context.Context, ws *Workspace, api *Remote, name string, template templateFunc,
) (*eventv1.JobSpec, error) {
	implied := o.SegmentFuel == nil && o.Timed && o.Fuel > maxWholeFuel
	if !implied && o.segmentFuel() == 0 {
		return template(false)
	}
	work, err := o.segmented(ctx, api, template)
	why := obstacleIn(err)
	if why == "" {
		return work, err
	}
	work, err = template(false)
	switch {
	case err != nil: // The segments were not the cause.
		return nil, err
	case !implied:
		return nil, Refusedf("--segment is impossible for %s: %s; --segment 0 runs each chunk whole", name, why)
	}
	ws.Warn(fmt.Sprintf("%s runs without segments, so a chunk starts again if its worker leaves: %s", name, why))
	return work, nil
}

// SegmentJob returns the spec of a single job, whose module is admitted, with the segments that the options request or
// imply.
func (o *Options) SegmentJob(
	ctx context.Context, ws *Workspace, api *Remote, spec *eventv1.JobSpec,
) (*eventv1.JobSpec, error) {
	return o.withSegments(ctx, ws, api, "the module", func(resumable bool) (*eventv1.JobSpec, error) {
		if resumable {
			return spec, CheckResumable(ctx, api, spec.Module)
		}
		return spec, nil
	})
}

// segmentFuel returns the requested length of a segment, or 0.
func (o *Options) segmentFuel() uint64 {
	if o.SegmentFuel == nil {
		return 0
	}
	return *o.SegmentFuel
}

func (o *Options) segmented(ctx context.Context, api *Remote, template templateFunc) (*eventv1.JobSpec, error) {
	kind, kindErr := o.jobKind()
	res, err := api.GetPolicy(ctx, &operatorv1.GetPolicyRequest{})
	switch {
	case kindErr != nil || err != nil:
		return nil, cmp.Or(kindErr, err)
	case kind != eventv1.JobKind_JOB_KIND_UNSPECIFIED && kind != eventv1.JobKind_JOB_KIND_STANDARD:
		return nil, obstacle("its --kind is not standard")
	case res.Policy.GetStandard().GetMaxWrongPerMillion() > 0:
		return nil, obstacle("the deployment's policy has an allowance (max_wrong_per_million)")
	}
	work, err := template(true)
	if err != nil {
		return nil, err
	}
	work.SegmentFuel = cmp.Or(o.segmentFuel(), longchunk.DefaultSegmentFuel(work.FuelLimit, res.Policy))
	return work, nil
}

// obstacleIn returns "" unless an error may be due to the request for a resumable module.
func obstacleIn(err error) obstacle {
	refusal, ok := errors.AsType[*connect.Error](err)
	if ok && (refusal.Code() == connect.CodeInvalidArgument || client.Reason(err) == "UPGRADING") {
		return obstacle(refusal.Message())
	}
	why, _ := errors.AsType[obstacle](err)
	return why
}

// resumableProgram adds link.Settings.Resumable to the settings of a program.
func resumableProgram(bound []byte) ([]byte, error) {
	if !link.IsProgram(bound) {
		return nil, errNotProgram
	}
	program, settings, err := link.Unbind(bound)
	if err != nil {
		return nil, err
	}
	settings.Resumable = true
	return link.Bind(program, settings)
}

// admitResumable admits the resumable form of the request's program.
func admitResumable(
	ctx context.Context, api *Remote, req *operatorv1.AdmitModuleRequest,
) (*eventv1.ModuleAdmitted, error) {
	module, err := resumableProgram(req.Module)
	if err != nil {
		return nil, obstacle(err.Error())
	}
	admitted, err := api.Admit(ctx, &operatorv1.AdmitModuleRequest{Module: module, Canary: req.Canary, Shared: req.Shared})
	if err == nil && !admitted.Resumable {
		return nil, errEarlierRelease
	}
	return admitted, err
}

// CheckResumable returns an obstacle unless an admitted module is resumable. The orchestrator checks that too, but one
// of an earlier release would ignore segment_fuel.
func CheckResumable(ctx context.Context, api *Remote, module []byte) error {
	m, err := findModule(ctx, api, module)
	if err == nil && !m.GetResumable() {
		return obstacle("you have not admitted it with shardy module admit --resumable")
	}
	return err
}

// WarnIfResumedWhole warns if a resumption's --time-limit would imply segments in a new run, and the stage has none.
func WarnIfResumedWhole(ctx context.Context, ws *Workspace, api *Remote, req *operatorv1.ResumePipelineRequest) {
	if req.FuelLimit <= maxWholeFuel {
		return
	}
	jobs, _ := api.ListJobs(ctx, &operatorv1.ListJobsRequest{Pipeline: req.Id, PageSize: 1}) // The resumption reports errors.
	for _, row := range jobs.GetJobs() {
		res, err := api.GetJob(ctx, &operatorv1.GetJobRequest{Id: row.Id})
		if err == nil && res.Job.GetSpec().GetMaxStateBytes() == 0 {
			ws.Warn("the stage has no segments, so a chunk starts again if its worker leaves: only a new shardy run can add them")
		}
	}
}
