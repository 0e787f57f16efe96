package operator

import (
	"context"
	"net/http"
	"slices"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// maxReportedChunks limits the chunks in one response, each of which costs two reads of the log.
const maxReportedChunks = 20

var taskReportServiceDecl = service{
	name: op.TaskReportServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewTaskReportServiceHandler(newTaskReportService(a), opts)
	},
	procedures: map[string]procedure{
		op.TaskReportServiceGetTaskReportsProcedure: {roles: access.Submitters},
	},
}

// taskReportService shows the workers' reports of their running tasks. It shows them only for open jobs, and a deletion
// ends its jobs first, so deleted work has none.
type taskReportService struct {
	progress  *progressReader
	pipelines *pipelineOutcomeService
}

func newTaskReportService(a *API) taskReportService {
	return taskReportService{progress: a.shared.describer.progress, pipelines: a.pipelineOutcomeService}
}

// TaskReportsForDashboard is like GetTaskReports, for a caller in this process that decides itself what its viewers may
// see.
func (a *API) TaskReportsForDashboard(ctx context.Context, req *operatorv1.GetTaskReportsRequest) (*operatorv1.GetTaskReportsResponse, error) {
	return newTaskReportService(a).get(ctx, internalAdmin, req)
}

// GetTaskReports returns the reports of a job or a pipeline.
func (svc taskReportService) GetTaskReports(ctx context.Context, req *operatorv1.GetTaskReportsRequest) (*operatorv1.GetTaskReportsResponse, error) {
	return svc.get(ctx, callerOf(ctx), req)
}

func (svc taskReportService) get(ctx context.Context, c *caller, req *operatorv1.GetTaskReportsRequest) (*operatorv1.GetTaskReportsResponse, error) {
	switch {
	case (req.Job == "") == (req.Pipeline == ""):
		return nil, invalidField("job", "or pipeline must be set, but not both")
	case req.Pipeline != "":
		return svc.ofPipeline(ctx, c, req)
	case req.Chunk != nil:
		return nil, invalidField("chunk", "needs a pipeline")
	}
	return svc.ofJob(ctx, c, req.Job)
}

func (svc taskReportService) ofJob(ctx context.Context, c *caller, id string) (*operatorv1.GetTaskReportsResponse, error) {
	job, err := svc.progress.read(ctx, c, id)
	if err != nil {
		return nil, err
	}
	of := job.spec.GetSegment()
	if of != nil && job.open {
		id = of.Job
		job, err = svc.progress.read(ctx, c, id)
		if err != nil {
			return nil, err
		}
	}
	if !job.open {
		return &operatorv1.GetTaskReportsResponse{Ended: true}, nil
	}
	reports := svc.progress.jobReports(ctx, id, job.progress)
	if of != nil {
		reports = slices.DeleteFunc(reports, func(r *operatorv1.TaskReport) bool { return r.Segment != of.Index })
	}
	return &operatorv1.GetTaskReportsResponse{Reports: reports}, nil
}

func (svc taskReportService) ofPipeline(ctx context.Context, c *caller, req *operatorv1.GetTaskReportsRequest) (*operatorv1.GetTaskReportsResponse, error) {
	v, unlock, err := svc.pipelines.lockView(ctx, c, req.Pipeline)
	if err != nil {
		return nil, err
	}
	res := &operatorv1.GetTaskReportsResponse{Ended: !v.running()}
	unlock()
	if res.Ended {
		return res, nil
	}
	chunks := 0
	for _, reports := range longchunk.ByJob(svc.progress.reports(ctx, req)) {
		job, err := svc.progress.read(ctx, c, reports[0].Job)
		if err != nil {
			return nil, err
		}
		if !job.open {
			continue
		}
		if chunks == maxReportedChunks {
			res.Truncated = true
			break
		}
		chunks++
		res.Reports = append(res.Reports, longchunk.CurrentReports(job.progress, reports)...)
	}
	return res, nil
}
