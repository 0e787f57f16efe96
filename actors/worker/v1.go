package worker

import (
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// decideV1 handles a command under rules versions 1 to 3, so that their logs can be replayed. These
// rules derive the chunk size from the worker's speed, remove the tier of a slow worker, and have no
// quarantine.
func decideV1(s State, cmd *eventv1.Command) (actors.Decision, error) {
	if checkTime(cmd.AtUs) == nil && s.Registered() {
		switch k := cmd.Kind.(type) {
		case *eventv1.Command_AdmitWorker:
			return s.admit(k.AdmitWorker, cmd.AtUs, chunkRuleV1)
		case *eventv1.Command_RecordWork:
			return s.recordWorkV1(k.RecordWork), nil
		}
	}
	return Decide(s, cmd)
}

func chunkRuleV1(_ *eventv1.Profile, sure *eventv1.Proven, policy *eventv1.AdmissionPolicy) uint64 {
	return admission.ChunkBytes(sure, policy)
}

func (s State) recordWorkV1(c *eventv1.RecordWork) actors.Decision {
	if proto.Size(c.Delta) == 0 && c.FastestFuelPerMs == 0 {
		return actors.Decision{}
	}
	d := decideFact(&eventv1.ReliabilityChanged{Delta: c.Delta, FastestFuelPerMs: c.FastestFuelPerMs})
	if s.Tier == 0 || s.Proven == nil || c.FastestFuelPerMs == 0 {
		return d
	}
	speed := s.Speed.add(c.FastestFuelPerMs)
	if why := speed.driftReason(s.Proven.FuelPerMs, 1); why != "" {
		d.Facts = append(d.Facts, &eventv1.TierChanged{From: s.Tier, Why: why})
	}
	return d
}
