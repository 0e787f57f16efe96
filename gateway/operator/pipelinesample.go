package operator

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const boundField = "max_wrong_per_million"

// requestedBound returns the bound that a client's spec requests, in wrong chunks per million, or 0.
func requestedBound(spec *eventv1.PipelineSpec) (uint32, error) {
	if spec.Sample.GetMaxWrongPerMillion() != 0 {
		return 0, invalidField("sample", "must not be set: to request a bound, set max_wrong_per_million in a stage's policy")
	}
	bound := sample.LeastBound(spec)
	if bound >= sample.Unbounded {
		return 0, invalidField(boundField,
			fmt.Sprintf("%d allows every chunk to be wrong: want 1 to %d", bound, sample.Unbounded-1))
	}
	return bound, nil
}

// chooseSample returns the sample for a new pipeline whose policies are resolved, or nil if it has none.
func (svc *pipelineService) chooseSample(
	spec *eventv1.PipelineSpec, p *eventv1.Policy, bound uint32,
) (*eventv1.SampleSpec, error) {
	unchecked := slices.IndexFunc(spec.Stages, func(s *eventv1.StageSpec) bool {
		return s.Template.Kind != eventv1.JobKind_JOB_KIND_STANDARD ||
			s.Policy.Referee == eventv1.RefereeMode_REFEREE_MODE_NEVER
	})
	optedOut := false
	svc.pools.View(spec.Pool, func(s *pool.State) { optedOut = s.Settings.GetNoSample() })
	switch {
	case bound == 0 && (unchecked >= 0 || optedOut):
		return nil, nil
	case unchecked >= 0:
		return nil, invalidField(boundField,
			fmt.Sprintf("cannot be established, because the referee does not check stage %d: "+
				"it needs the kind standard, and a policy whose referee mode is not never", unchecked))
	case bound > 0 && p.RefereeCpuMsPerMinute == 0 && svc.referees == 0:
		return nil, invalidField(boundField, "cannot be established, because the referee has no CPU budget: "+
			"an operator can raise the policy's referee_cpu_ms_per_minute and restart, or name trusted workers with serve --referee")
	}
	return &eventv1.SampleSpec{MaxWrongPerMillion: bound, CoversOmissions: true}, nil
}
