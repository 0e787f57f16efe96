package events

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Fact is the content of an event: a protobuf message that records something that happened.
type Fact = proto.Message

// facts lists every fact type. The type of a record is the message name of its fact, without the
// package.
var facts = []Fact{
	&eventv1.JobSubmitted{}, &eventv1.ReplicaReturned{}, &eventv1.ReplicaFailed{}, &eventv1.ConsensusMismatch{},
	&eventv1.WaveOpened{}, &eventv1.RefereeRequested{}, &eventv1.RefereeDecided{}, &eventv1.TaskVerified{},
	&eventv1.JobDeadLettered{}, &eventv1.JobRequeued{}, &eventv1.JobDiscarded{}, &eventv1.JobCancelled{},
	&eventv1.SpareOpened{}, &eventv1.VerdictReused{}, &eventv1.CorrectionDelivered{},

	&eventv1.AssignmentDispatched{}, &eventv1.TaskAcked{}, &eventv1.DeadlineExtended{}, &eventv1.AckTimedOut{}, &eventv1.ExecutionTimedOut{},
	&eventv1.AssignmentStripped{}, &eventv1.ResultReturned{}, &eventv1.ResultRejected{},
	&eventv1.AssignmentDeadLettered{}, &eventv1.AssignmentCancelled{},

	&eventv1.WorkerRegistered{}, &eventv1.ProfileReported{}, &eventv1.ChallengePassed{}, &eventv1.ChallengeFailed{},
	&eventv1.WorkerAdmitted{}, &eventv1.AdmissionRejected{}, &eventv1.TierChanged{}, &eventv1.WorkerConnected{},
	&eventv1.WorkerDisconnected{}, &eventv1.ReliabilityChanged{}, &eventv1.WorkerDrained{}, &eventv1.WorkerBanned{},
	&eventv1.WorkerReinstated{}, &eventv1.TrustChanged{}, &eventv1.WorkerQuarantined{}, &eventv1.QuarantineEnded{},
	&eventv1.BenchmarkRequested{}, &eventv1.WorkerSnapshotTaken{},

	&eventv1.PipelineSubmitted{}, &eventv1.StageStarted{}, &eventv1.JobsSettled{}, &eventv1.ChunksReopened{}, &eventv1.StageCompleted{},
	&eventv1.PipelineCompleted{}, &eventv1.PipelineFailed{}, &eventv1.PipelineCancelled{}, &eventv1.ChunksAdded{}, &eventv1.WindowChanged{},
	&eventv1.PipelineResumed{}, &eventv1.PipelineRewound{},
	&eventv1.SampleDrawn{}, &eventv1.ChunksChecked{}, &eventv1.SampleClosed{},
	&eventv1.WorkersDistrusted{}, &eventv1.RecomputationStarted{}, &eventv1.RecomputationEnded{},

	&eventv1.ModuleAdmitted{}, &eventv1.ModuleRefused{}, &eventv1.PolicyChanged{}, &eventv1.TenantChanged{}, &eventv1.ShardTaken{},

	&eventv1.MemberJoined{}, &eventv1.MemberDoubted{}, &eventv1.MemberConfirmed{}, &eventv1.MemberLost{}, &eventv1.MemberLeft{},

	&eventv1.DrawsOpened{}, &eventv1.AllowanceNoted{},

	&eventv1.DeletionRequested{}, &eventv1.DeletionStarted{}, &eventv1.ErasureAnnounced{}, &eventv1.ErasureAcknowledged{},
	&eventv1.ErasureDecided{}, &eventv1.ErasureCompleted{}, &eventv1.DeletionFinished{}, &eventv1.ContentDeleted{}, &eventv1.ClaimReleased{},
	&eventv1.PoolCreated{}, &eventv1.PoolChanged{}, &eventv1.PoolInvitationIssued{}, &eventv1.PoolInvitationRevoked{},
	&eventv1.PoolWorkerEnrolled{}, &eventv1.PoolWorkerRemoved{}, &eventv1.JobRestricted{}, &eventv1.PipelineRestricted{},

	&eventv1.ContentClaimed{},
	&eventv1.DeploymentIdentified{}, &eventv1.BackupStarted{}, &eventv1.BackupCompleted{}, &eventv1.DeploymentRestored{},

	&eventv1.TokenCreated{}, &eventv1.TokenRevoked{}, &eventv1.ConfigReloaded{},

	&eventv1.RuntimeAdded{},
}

var factTypes = func() map[string]protoreflect.MessageType {
	m := make(map[string]protoreflect.MessageType, len(facts))
	for _, f := range facts {
		m[TypeOf(f)] = f.ProtoReflect().Type()
	}
	return m
}()

// ErrUnknownType is returned for a record whose type is not a registered fact. The raw bytes remain
// available in the record.
var ErrUnknownType = errors.New("unknown fact type")

// ErrMalformed is returned for bytes that are not a valid encoding of a fact or an envelope.
var ErrMalformed = errors.New("malformed record")

// TypeOf returns the record type of a fact.
func TypeOf(f Fact) string { return string(f.ProtoReflect().Descriptor().Name()) }

// Corrects reports whether f is a verdict that replaces an earlier, wrong verdict.
func Corrects(f Fact) bool {
	v, ok := f.(interface{ GetCorrects() bool })
	return ok && v.GetCorrects()
}

// Types returns the record types of all facts, in the order of the schema.
func Types() []string {
	names := make([]string, len(facts))
	for i, f := range facts {
		names[i] = TypeOf(f)
	}
	return names
}

// NewFact returns an empty fact of the given record type.
func NewFact(name string) (Fact, error) {
	t, ok := factTypes[name]
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrUnknownType, name)
	}
	return t.New().Interface(), nil
}

// Decode returns a record's fact.
func Decode(r Record) (Fact, error) {
	f, err := NewFact(r.Type)
	if err != nil {
		return nil, err
	}
	if err := proto.Unmarshal(r.Data, f); err != nil {
		return nil, fmt.Errorf("%w: %s at %s/%d: %w", ErrMalformed, r.Type, r.Stream, r.Rev, err)
	}
	return f, nil
}

// DecodeEnvelope returns a record's metadata.
func DecodeEnvelope(r Record) (*eventv1.Envelope, error) {
	e := new(eventv1.Envelope)
	if err := proto.Unmarshal(r.Meta, e); err != nil {
		return nil, fmt.Errorf("%w: envelope at %s/%d: %w", ErrMalformed, r.Stream, r.Rev, err)
	}
	return e, nil
}

// DigestSize is the length in bytes of the digest in an envelope.
const DigestSize = 16

// Digest returns the digest that an envelope stores for its record's data: the first 16 bytes of
// the SHA-256.
func Digest(data []byte) [DigestSize]byte {
	sum := sha256.Sum256(data)
	return [DigestSize]byte(sum[:DigestSize])
}

// Origin holds the command behind one decision, and the envelope fields that all events of that
// decision share.
type Origin struct {
	ID          CommandID
	Command     *eventv1.Command
	Correlation string
	Node        string
	Epoch       uint64
	Rules       uint32
}
