package worker

import (
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID: declare.IsHash,
	// The last decision before a snapshot may have several facts.
	Snapshot: &declare.Snapshot{Fact: &eventv1.WorkerSnapshotTaken{}, Within: SnapshotInterval + 16},
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.WorkerRegistered]{Rules: 1},
		declare.Fact[*eventv1.ProfileReported]{Rules: 1},
		declare.Fact[*eventv1.ChallengePassed]{Rules: 1},
		declare.Fact[*eventv1.ChallengeFailed]{Rules: 1},
		declare.Fact[*eventv1.WorkerAdmitted]{Rules: 1},
		declare.Fact[*eventv1.AdmissionRejected]{Rules: 1},
		declare.Fact[*eventv1.TierChanged]{Rules: 1},
		declare.Fact[*eventv1.WorkerConnected]{Rules: 1},
		declare.Fact[*eventv1.WorkerDisconnected]{Rules: 1},
		declare.Fact[*eventv1.ReliabilityChanged]{Rules: 1},
		declare.Fact[*eventv1.WorkerDrained]{Rules: 1},
		declare.Fact[*eventv1.WorkerBanned]{Rules: 1},
		declare.Fact[*eventv1.WorkerReinstated]{Rules: 1},
		declare.Fact[*eventv1.TrustChanged]{Rules: 4},
		declare.Fact[*eventv1.WorkerQuarantined]{Rules: 4},
		declare.Fact[*eventv1.QuarantineEnded]{Rules: 4},
		declare.Fact[*eventv1.BenchmarkRequested]{Rules: 4},
		declare.Fact[*eventv1.WorkerSnapshotTaken]{Rules: 4},
		declare.Fact[*eventv1.WorkerNameModerated]{Rules: 7},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.ConnectWorker]{Rules: 1, AddsNoContent: declare.Always[*eventv1.ConnectWorker]},
		declare.Command[*eventv1.ReportProfile]{Rules: 1, Downgrade: downgradeReportProfile},
		declare.Command[*eventv1.RecordChallenge]{Rules: 1},
		declare.Command[*eventv1.AdmitWorker]{Rules: 1},
		declare.Command[*eventv1.DisconnectWorker]{
			Rules:         1,
			AddsNoContent: declare.Always[*eventv1.DisconnectWorker],
		},
		declare.Command[*eventv1.RecordWork]{
			Rules:         1,
			AddsNoContent: declare.Always[*eventv1.RecordWork],
			Downgrade:     downgradeRecordWork,
		},
		declare.Command[*eventv1.DrainWorker]{Rules: 1},
		declare.Command[*eventv1.BanWorker]{Rules: 1},
		declare.Command[*eventv1.ReinstateWorker]{Rules: 1},
		// Under earlier rules, the host answers this command from the log.
		declare.Command[*eventv1.CheckStanding]{Rules: 4},
		declare.Command[*eventv1.ModerateName]{Rules: 7},
	},
	Refusals: map[string]error{
		"worker.ErrInvalid":       ErrInvalid,
		"worker.ErrNotRegistered": ErrNotRegistered,
		"worker.ErrBanned":        ErrBanned,
		"worker.ErrNoProfile":     ErrNoProfile,
	},
}

func downgradeReportProfile(c *eventv1.ReportProfile, rules uint32) error {
	if rules < 6 && c.Profile.GetDisplayName() != "" {
		c.Profile = proto.CloneOf(c.Profile) // The worker's session still reads the original.
		c.Profile.DisplayName = ""
	}
	return nil
}

func downgradeRecordWork(c *eventv1.RecordWork, rules uint32) error {
	if rules >= 4 {
		return nil
	}
	c.OutvotedIn = nil
	c.FailedAtUs = 0
	c.Policy = nil
	if c.Delta != nil {
		c.Delta.Refuted = 0
		c.Delta.Redone = 0
	}
	return nil
}
