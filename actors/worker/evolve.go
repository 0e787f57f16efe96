package worker

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Evolve applies a fact to the state. It returns an error for facts of other entity types.
func Evolve(s State, fact events.Fact) (State, error) {
	s.sinceSnapshot++
	switch f := fact.(type) {
	case *eventv1.WorkerSnapshotTaken:
		s = restore(s.ID, f)
	case *eventv1.WorkerRegistered:
		s.Key = f.Key
		s.Owner = f.Owner
	case *eventv1.WorkerConnected:
		s.Connected = true
		s.Session = f.Session
		s.Group = f.Group
		s.Node = f.Node
	case *eventv1.WorkerDisconnected:
		s.Connected = false
	case *eventv1.ProfileReported:
		s.Profile = f.Profile
		s.Rejected = nil
	case *eventv1.ChallengePassed:
		s.Proven = f.Proven
		s.Nonce = f.Nonce
		s.Failure = nil
		s.Rejected = nil
	case *eventv1.ChallengeFailed:
		// A GPU failure does not affect the other benchmark results.
		if f.Kind == eventv1.ChallengeKind_CHALLENGE_KIND_GPU {
			s.Nonce, s.Proven = f.Nonce, withoutGPU(s.Proven)
			break
		}
		s.Nonce = f.Nonce
		s.Failure = f
		s.Rejected = nil
		wrongAnswer := f.Reason == eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED
		if f.Kind == eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE && wrongAnswer {
			// A wrong answer to the compute challenge invalidates all benchmark results. A failed
			// memory challenge does not, because the smaller sizes that passed remain valid.
			s.Proven = nil
		}
	case *eventv1.WorkerAdmitted:
		s.Tier = f.Tier
		s.Sure = f.Proven
		s.ChunkBytes = f.ChunkBytes
		s.Rejected = nil
		s.Speed = Speed{}
	case *eventv1.AdmissionRejected:
		s.Tier = 0
		s.Sure = nil
		s.ChunkBytes = 0
		s.Rejected = f
	case *eventv1.TierChanged:
		s.Tier = f.To
		if f.To == 0 {
			s.Proven = nil
			s.Sure = nil
			s.ChunkBytes = 0
			s.Speed = Speed{}
		}
	case *eventv1.ReliabilityChanged:
		s.Record = s.Record.plus(f.Delta)
		s.conduct = s.conduct.add(f)
		s.countedUs = f.AtUs
		if f.FastestFuelPerMs > 0 {
			s.Speed = s.Speed.add(f.FastestFuelPerMs)
		}
	case *eventv1.BenchmarkRequested:
		s.Speed = Speed{}
	case *eventv1.TrustChanged:
		s.conduct.trusted = f.Trusted
		s.conduct.version++
	case *eventv1.WorkerQuarantined:
		s.conduct = s.conduct.quarantined(f)
	case *eventv1.QuarantineEnded:
		s.conduct = s.conduct.released()
	case *eventv1.WorkerDrained:
		s.Drained = true
		s.conduct.version++
	case *eventv1.WorkerBanned:
		s.Banned = true
		s.Tier = 0
		s.Sure = nil
		s.ChunkBytes = 0
	case *eventv1.WorkerNameModerated:
		s.NameHidden = f.Hidden
	case *eventv1.WorkerReinstated:
		s.Drained = false
		s.Banned = false
		s.Rejected = nil
		s.conduct = s.conduct.reinstated()
	default:
		return s, fmt.Errorf("worker %s: %w: %s", s.ID, actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return s, nil
}

// withoutGPU returns the benchmark results without the GPU measurement.
func withoutGPU(p *eventv1.Proven) *eventv1.Proven {
	if p.GetGpuMops() == 0 {
		return p
	}
	p = proto.CloneOf(p)
	p.GpuMops = 0
	return p
}

func (r Record) plus(t *eventv1.Tally) Record {
	return Record{
		Agreed:        saturatingAdd(r.Agreed, t.GetAgreed()),
		Contradicted:  saturatingAdd(r.Contradicted, t.GetContradicted()),
		Rejected:      saturatingAdd(r.Rejected, t.GetRejected()),
		TimedOut:      saturatingAdd(r.TimedOut, t.GetTimedOut()),
		Dropped:       saturatingAdd(r.Dropped, t.GetDropped()),
		Failed:        saturatingAdd(r.Failed, t.GetFailed()),
		Fuel:          saturatingAdd(r.Fuel, t.GetFuel()),
		RingersPassed: saturatingAdd(r.RingersPassed, t.GetRingersPassed()),
		RingersFailed: saturatingAdd(r.RingersFailed, t.GetRingersFailed()),
		ChecksPassed:  saturatingAdd(r.ChecksPassed, t.GetChecksPassed()),
	}
}

func saturatingAdd(a, b uint64) uint64 {
	if a > math.MaxUint64-b {
		return math.MaxUint64
	}
	return a + b
}
