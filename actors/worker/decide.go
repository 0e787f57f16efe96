package worker

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/bits"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Decide handles a command under the current rules. The Why and Detail texts that it writes into
// facts are compared on replay, so they must not change.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	if err := checkTime(cmd.AtUs); err != nil {
		return actors.Decision{}, err
	}
	if k, ok := cmd.Kind.(*eventv1.Command_ConnectWorker); ok {
		return s.connect(k.ConnectWorker, cmd.AtUs)
	}
	if !s.Registered() {
		return actors.Decision{}, ErrNotRegistered
	}
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_ReportProfile:
		return s.reportProfile(k.ReportProfile)
	case *eventv1.Command_RecordChallenge:
		return s.recordChallenge(k.RecordChallenge, cmd.AtUs)
	case *eventv1.Command_AdmitWorker:
		return s.admit(k.AdmitWorker, cmd.AtUs, admission.MaxInput)
	case *eventv1.Command_DisconnectWorker:
		return s.disconnect(k.DisconnectWorker)
	case *eventv1.Command_RecordWork:
		return s.recordWork(k.RecordWork, cmd.AtUs)
	case *eventv1.Command_CheckStanding:
		return s.checkStanding(cmd.AtUs), nil
	case *eventv1.Command_DrainWorker:
		return s.drain(k.DrainWorker)
	case *eventv1.Command_BanWorker:
		return s.ban(k.BanWorker)
	case *eventv1.Command_ModerateName:
		return s.moderateName(k.ModerateName)
	case *eventv1.Command_ReinstateWorker:
		return s.reinstate(k.ReinstateWorker)
	default:
		return actors.Decision{}, fmt.Errorf("worker: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
	}
}

// connect records a new session. It replaces any open session, because the gateway has already
// closed that one.
func (s State) connect(c *eventv1.ConnectWorker, atUs int64) (actors.Decision, error) {
	if err := s.checkConnect(c); err != nil {
		return actors.Decision{}, err
	}
	if s.Banned {
		return actors.Decision{}, ErrBanned
	}
	d := actors.Decision{Reply: ConnectReply{
		Tier: s.Tier, Profile: s.Profile, Proven: s.Proven, ProofValid: s.ProofValid(atUs), Drained: s.Drained,
	}}
	if !s.Registered() || !bytes.Equal(s.Owner, c.Owner) {
		d.Facts = append(d.Facts, &eventv1.WorkerRegistered{Key: c.Key, Owner: c.Owner})
	}
	if !s.Connected || !bytes.Equal(s.Session, c.Session) {
		d.Facts = append(d.Facts, &eventv1.WorkerConnected{Session: c.Session, Group: c.Group, Node: c.Node})
	}
	return d, nil
}

// disconnect ends the current session. It ignores a command for an earlier session.
func (s State) disconnect(c *eventv1.DisconnectWorker) (actors.Decision, error) {
	if err := checkText("why", c.Why, MaxReason); err != nil {
		return actors.Decision{}, err
	}
	if !s.Connected || !bytes.Equal(s.Session, c.Session) {
		return actors.Decision{}, nil
	}
	return decideFact(&eventv1.WorkerDisconnected{Session: c.Session, Why: c.Why}), nil
}

func (s State) reportProfile(c *eventv1.ReportProfile) (actors.Decision, error) {
	if err := admission.CheckProfile(c.Profile); err != nil {
		return s.reject(err)
	}
	if proto.Equal(c.Profile, s.Profile) {
		return actors.Decision{}, nil
	}
	return decideFact(&eventv1.ProfileReported{Profile: c.Profile}), nil
}

// recordChallenge records the outcome of a benchmark challenge. A passed challenge adds its
// measurement to the worker's benchmark results (its proof), or starts a new set if they have
// expired. All measurements in a set expire together.
func (s State) recordChallenge(c *eventv1.RecordChallenge, atUs int64) (actors.Decision, error) {
	if err := checkChallenge(c); err != nil {
		return actors.Decision{}, err
	}
	if s.Profile == nil {
		return actors.Decision{}, ErrNoProfile
	}
	if bytes.Equal(c.Nonce, s.Nonce) { // This is a duplicate, because nonces are used only once.
		return actors.Decision{}, nil
	}
	if c.Failure != eventv1.RejectionReason_REJECTION_REASON_UNSPECIFIED {
		return decideFact(&eventv1.ChallengeFailed{Kind: c.Kind, Nonce: c.Nonce, Reason: c.Failure, Detail: c.Detail}), nil
	}
	return decideFact(&eventv1.ChallengePassed{
		Kind: c.Kind, Nonce: c.Nonce, Work: c.Work, ElapsedUs: c.ElapsedUs, Proven: s.updatedProof(c, atUs),
	}), nil
}

// updatedProof returns the worker's benchmark results with a passed challenge added. For CPU speed
// and memory the best measurement counts, because noise can only make a machine look slower. For
// the GPU the latest one counts, and so does a compute challenge that replaces the earlier ones.
func (s *State) updatedProof(c *eventv1.RecordChallenge, atUs int64) *eventv1.Proven {
	p := &eventv1.Proven{}
	if s.Proven != nil && (atUs < s.Proven.ExpiresUs || c.Replaces) {
		p = proto.CloneOf(s.Proven)
	}
	if atUs >= p.ExpiresUs {
		ttl := c.ProofTtlS
		if ttl == 0 {
			ttl = DefaultProofTTL
		}
		p.ExpiresUs = atUs + int64(ttl)*1_000_000
	}
	switch c.Kind {
	case eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY:
		p.MemoryBytes = max(p.MemoryBytes, min(c.Work, s.Profile.MaxAllocationBytes))
		return p
	case eventv1.ChallengeKind_CHALLENGE_KIND_GPU:
		p.GpuMops = max(c.Work/c.ElapsedUs, 1) // At least 1, because 0 would mean that there is no GPU.
		return p
	}
	if c.Replaces {
		p.Mflops = min(p.Mflops, c.MinMflops)
		p.FuelPerMs = 0
	}
	p.Mflops = max(p.Mflops, min(c.Work/c.ElapsedUs, s.Profile.Mflops)) // Operations per microsecond equal MFLOPS.
	p.FuelPerMs = max(p.FuelPerMs, perMs(c.Fuel, c.ElapsedUs))
	return p
}

// perMs returns fuel per millisecond, or the largest value if that overflows or elapsedUs is 0.
func perMs(fuel, elapsedUs uint64) uint64 {
	hi, lo := bits.Mul64(fuel, 1000)
	if hi >= elapsedUs {
		return math.MaxUint64
	}
	q, _ := bits.Div64(hi, lo, elapsedUs)
	return q
}

// A chunkRule returns the size of the largest input that a worker is offered.
type chunkRule func(claim *eventv1.Profile, sure *eventv1.Proven, policy *eventv1.AdmissionPolicy) uint64

// admit gives the worker the tier that its benchmark results support, or records why it is rejected.
func (s State) admit(c *eventv1.AdmitWorker, atUs int64, maxInput chunkRule) (actors.Decision, error) {
	if s.Banned {
		return s.reject(&admission.Rejection{
			Reason: eventv1.RejectionReason_REJECTION_REASON_BANNED,
			Detail: "the worker is banned",
		})
	}
	tier, err := admission.PassesAdmission(s.Profile, s.Proven, c.Policy, atUs)
	if err != nil {
		return s.reject(s.rejectionCause(err))
	}
	sure := admission.Sure(s.Profile, s.Proven)
	chunk := maxInput(s.Profile, sure, c.Policy)
	d := actors.Decision{Reply: AdmitReply{Tier: uint32(tier), Proven: sure, ChunkBytes: chunk}}
	if s.Tier == uint32(tier) && s.ChunkBytes == chunk && proto.Equal(s.Sure, sure) {
		return d, nil // The worker is already admitted, so a reconnect writes nothing.
	}
	if s.Tier != 0 && s.Tier != uint32(tier) {
		d.Facts = append(d.Facts, &eventv1.TierChanged{From: s.Tier, To: uint32(tier), Why: "tested again"})
	}
	d.Facts = append(d.Facts, &eventv1.WorkerAdmitted{Tier: uint32(tier), Proven: sure, ChunkBytes: chunk})
	return d, nil
}

// rejectionCause returns a more specific rejection if err reports missing benchmark results and a
// challenge has failed: the reason for that failure. Otherwise it returns err.
func (s *State) rejectionCause(err error) error {
	var r *admission.Rejection
	if s.Failure == nil || !errors.As(err, &r) || r.Reason != eventv1.RejectionReason_REJECTION_REASON_NO_PROOF {
		return err
	}
	return &admission.Rejection{Reason: s.Failure.Reason, Detail: s.Failure.Detail}
}

// reject records why the worker is not admitted, unless the same rejection is already recorded.
func (s State) reject(err error) (actors.Decision, error) {
	var r *admission.Rejection
	if !errors.As(err, &r) {
		return actors.Decision{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	d := actors.Decision{Reply: AdmitReply{Rejection: r}}
	recorded := s.Rejected != nil && s.Rejected.Reason == r.Reason && s.Rejected.Detail == r.Detail
	if s.Tier == 0 && recorded {
		return d, nil
	}
	d.Facts = []events.Fact{&eventv1.AdmissionRejected{Reason: r.Reason, Detail: r.Detail}}
	return d, nil
}

// recordWork adds a batch of outcomes to the worker's record, and decides what follows from them: a
// change of its standing, checks by the referee, and another benchmark.
func (s State) recordWork(c *eventv1.RecordWork, atUs int64) (actors.Decision, error) {
	if err := checkWork(c); err != nil {
		return actors.Decision{}, err
	}
	if proto.Size(c.Delta) == 0 && c.FastestFuelPerMs == 0 {
		return actors.Decision{}, nil
	}
	rules := admission.QuarantineRules(c.Policy)
	batch := &eventv1.ReliabilityChanged{
		Delta: c.Delta, FastestFuelPerMs: s.speedSample(c, atUs), AtUs: atUs, FailedAtUs: c.FailedAtUs,
		Reviews: s.conduct.jobsToReview(c.OutvotedIn, rules, atUs),
	}
	d := decideFact(batch)
	if f := s.conduct.add(batch).consequence(rules, atUs); f != nil {
		d.Facts = append(d.Facts, f)
	}
	if s.Tier == 0 || s.Proven == nil || batch.FastestFuelPerMs == 0 {
		return d, nil
	}
	speed := s.Speed.add(batch.FastestFuelPerMs)
	if why := speed.driftReason(s.Proven.FuelPerMs, minDriftSamples); why != "" {
		d.Facts = append(d.Facts, &eventv1.BenchmarkRequested{Why: why})
	}
	return d, nil
}

// checkStanding ends a quarantine that has expired, and replies with the resulting standing. The
// worker's gateway sends the command when the worker connects and when its quarantine is due to end,
// so the entity needs no timer.
func (s State) checkStanding(atUs int64) actors.Decision {
	var d actors.Decision
	c := s.conduct
	if c.quarantine != nil && atUs >= c.quarantine.UntilUs {
		d.Facts, c = []events.Fact{&eventv1.QuarantineEnded{}}, c.released()
	}
	d.Reply = Standing{Version: c.version, Drained: s.Drained, Trusted: c.trusted, Quarantine: c.quarantine}
	return d
}

func (s State) drain(c *eventv1.DrainWorker) (actors.Decision, error) {
	if err := checkOperatorAction(c.By, c.Reason); err != nil {
		return actors.Decision{}, err
	}
	if s.Drained {
		return actors.Decision{}, nil
	}
	return decideFact(&eventv1.WorkerDrained{By: c.By, Reason: c.Reason}), nil
}

func (s State) ban(c *eventv1.BanWorker) (actors.Decision, error) {
	if err := checkOperatorAction(c.By, c.Reason); err != nil {
		return actors.Decision{}, err
	}
	if s.Banned {
		return actors.Decision{}, nil
	}
	return decideFact(&eventv1.WorkerBanned{By: c.By, Reason: c.Reason}), nil
}

// reinstate ends a drain, a ban, a quarantine and its probation.
func (s State) reinstate(c *eventv1.ReinstateWorker) (actors.Decision, error) {
	if err := checkOperatorAction(c.By, c.Reason); err != nil {
		return actors.Decision{}, err
	}
	if !s.Banned && !s.Drained && s.conduct.level == 0 {
		return actors.Decision{}, nil
	}
	return decideFact(&eventv1.WorkerReinstated{By: c.By, Reason: c.Reason}), nil
}

func (s State) moderateName(c *eventv1.ModerateName) (actors.Decision, error) {
	if err := checkOperatorAction(c.By, c.Reason); err != nil {
		return actors.Decision{}, err
	}
	if s.NameHidden == c.Hidden {
		return actors.Decision{}, nil
	}
	return decideFact(&eventv1.WorkerNameModerated{Hidden: c.Hidden, By: c.By, Reason: c.Reason}), nil
}

func checkOperatorAction(by, reason string) error {
	if err := checkText("by", by, MaxReason); err != nil {
		return err
	}
	return checkText("reason", reason, MaxReason)
}

func decideFact(f events.Fact) actors.Decision { return actors.Decision{Facts: []events.Fact{f}} }
