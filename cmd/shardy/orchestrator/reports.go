package orchestrator

import (
	"context"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/horizon"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// reportsTimeout limits the wait for the reports of other members, which delays the description of a pipeline.
const reportsTimeout = time.Second

// taskReports implements operator.Deps.TaskReports. A task's worker may be connected to any member, so it asks all.
func (o *Orchestrator) taskReports(ctx context.Context, q *operatorv1.GetTaskReportsRequest) []*operatorv1.TaskReport {
	reports := o.gateway.TaskReports(q)
	if o.cluster == nil || !o.hosting.Load() {
		return reports
	}
	ctx, cancel := context.WithTimeout(ctx, reportsTimeout)
	defer cancel()
	peers := o.cluster.responsivePeers(func(m *eventv1.MemberJoined) bool { return m.GetRules() >= horizon.Rules })
	answers := make([]*clusterv1.QueryAnswer, len(peers))
	var asking sync.WaitGroup
	for i, m := range peers {
		asking.Go(func() { // Reports are only displayed, so those of a member that fails are left out.
			answers[i], _ = o.host.QueryAt(ctx, m.GetPeerId(), &clusterv1.Query{Kind: &clusterv1.Query_Reports{Reports: q}})
		})
	}
	asking.Wait()
	for _, a := range answers {
		reports = append(reports, a.GetReports()...)
	}
	return reports
}

// ownReports answers another member's query for reports.
func (o *Orchestrator) ownReports(q *operatorv1.GetTaskReportsRequest) *clusterv1.QueryAnswer {
	if !o.cluster.joining.Load() { // No worker connects before that, and the gateway may not exist yet.
		return new(clusterv1.QueryAnswer)
	}
	return &clusterv1.QueryAnswer{Reports: o.gateway.TaskReports(q)}
}
