package tenants

import (
	"context"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// readOvercharge returns the fuel that a job's tenant was charged in excess of the referee's own, given the record
// that corrects the verdict. The time in the result is that of the charge.
func readOvercharge(ctx context.Context, log projections.StreamReader, correction *events.Record) (endedJob, error) {
	var job endedJob
	var charged, actual uint64
	for e, err := range logread.Deletable(log, correction.Stream).Entries(ctx, events.Span{}) {
		if err != nil && !logread.Undecodable(err) {
			return endedJob{}, err
		}
		if e.Rev >= correction.Rev {
			break
		}
		switch f := e.Fact.(type) {
		case *eventv1.JobSubmitted:
			if f.Spec.GetRecomputation() > 0 || segment.Chained(f.Spec) { // Nothing was charged for it.
				return endedJob{}, nil
			}
			job.tenant = f.Spec.GetTenant()
		case *eventv1.RefereeDecided:
			actual = f.Fuel
		case *eventv1.TaskVerified:
			if f.Corrects {
				charged = min(charged, f.Fuel)
			} else {
				charged = f.Fuel
				job.atUs = f.AtUs
			}
		}
	}
	job.overcharge = charged - min(charged, actual)
	return job, nil
}

// refund removes an overcharge from the day on which it was counted. u.mu must be held.
func (u *Usage) refund(job endedJob) {
	a := u.accounts[job.tenant]
	if a == nil || job.overcharge == 0 {
		return
	}
	day := dayOf(job.atUs)
	counts := a.days[day]
	fuel := min(job.overcharge, counts.VerifiedFuel)
	counts.VerifiedFuel -= fuel
	a.days[day] = counts
	a.total.VerifiedFuel -= fuel
}
