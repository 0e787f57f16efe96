package dashboard

import (
	"context"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A reportSource is Deps.TaskReports, and may be nil.
type reportSource func(context.Context, *operatorv1.GetTaskReportsRequest) (*operatorv1.GetTaskReportsResponse, error)

// find returns no reports if the lookup fails, because the rest of a page does not depend on them.
func (source reportSource) find(ctx context.Context, req *operatorv1.GetTaskReportsRequest) []*operatorv1.TaskReport {
	if source == nil {
		return nil
	}
	res, _ := source(ctx, req)
	return res.GetReports()
}

// A reportView is one worker's unverified report.
type reportView struct {
	Worker, Computed string
	Received         cell
	Stdout, Stderr   string
}

func newReportViews(v Viewer, reports []*operatorv1.TaskReport) (views []reportView) {
	if !v.seesContent() {
		return nil
	}
	for _, r := range reports {
		views = append(views, reportView{
			Worker:   fmt.Sprintf("%.8x", r.Worker),
			Computed: longchunk.Time(r.Fuel).String(),
			Received: timeCell(time.UnixMicro(r.ReceivedUs)),
			Stdout:   sanitizeLines(r.Stdout),
			Stderr:   sanitizeLines(r.Stderr),
		})
	}
	return views
}
