package job

import (
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Diagnosis explains why the module of a dead letter failed. It returns the referee's diagnosis if
// there is one, and otherwise the one that most of the agreeing identity groups sent. It returns nil
// if there is none, or if the job is neither dead-lettered nor discarded.
func (s State) Diagnosis() *eventv1.Diagnosis {
	if s.DeadLetter == nil {
		return nil
	}
	if s.referee.diagnosis != nil {
		return s.referee.diagnosis
	}
	if s.chain != nil {
		return s.chain.Diagnosis
	}
	results, _ := s.round().results(nil)
	return quorum.AgreedDiagnosis(results, s.DeadLetter.Agreeing)
}
