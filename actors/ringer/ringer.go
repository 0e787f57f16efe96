// Package ringer chooses the verified jobs that are issued again, as jobs of kind lite_test whose answer is known: a
// worker that lies where it believes that nobody compares is found out.
//
// The policy says how many (ringer_per_million); which ones is a keyed hash of the job's id, so that nobody without the
// key can tell. What a worker is told of a ringer is what it would be told of the original: the same module, input and
// limits, an id of the same form, the number of one of its slots. Those who computed the original, and their identity
// groups, never get the ringer.
//
// Its limits: workers of several identities who tell each other what they computed recognise an input that they have
// seen; so does one who could download the output, for which reason inner stages of pipelines make the best ringers, yet
// any job is taken.
package ringer

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Key chooses ringers and names them. Who knows it knows every ringer.
type Key struct {
	secret    []byte
	choiceKey [sha256.Size]byte // of the secret: the choice looks at every verified job, and must be cheap
}

// NewKey makes a key of a secret.
func NewKey(secret []byte) *Key {
	k := &Key{secret: slices.Clone(secret)}
	k.choiceKey = [sha256.Size]byte(k.hash("choose", ""))
	return k
}

// draw is the keyed hash of a job's id, for one purpose.
func (k *Key) hash(purpose, id string) []byte {
	mac := hmac.New(sha256.New, k.secret)
	mac.Write([]byte(purpose))
	mac.Write([]byte{0})
	mac.Write([]byte(id))
	return mac.Sum(nil)
}

// Chooses reports whether the job is among the share that is issued again.
func (k *Key) Chooses(id string, perMillion uint32) bool {
	if perMillion == 0 {
		return false
	}
	var buf [sha256.Size + events.EntityIDLen]byte
	sum := sha256.Sum256(append(append(buf[:0], k.choiceKey[:]...), id...))
	hi, _ := bits.Mul64(binary.BigEndian.Uint64(sum[:8]), policy.PerMillion)
	return hi < uint64(perMillion)
}

// Ringer is a verified job under another name.
type Ringer struct {
	ID     string // the same whenever the ringer is made anew
	Submit *eventv1.SubmitJob
	Barred []actors.Holder // those from whom it is kept, as in Submit
}

// Fits reports whether a job can be issued again: a standard one that is verified.
func Fits(s *job.State) bool {
	k := s.Spec.GetKind()
	return s.Phase == job.Verified && (k == eventv1.JobKind_JOB_KIND_STANDARD || k == eventv1.JobKind_JOB_KIND_UNSPECIFIED)
}

// Of makes the ringer of a job that fits.
func (k *Key) Of(s *job.State, deployed *eventv1.Policy) (*Ringer, error) {
	rules, err := policyOf(deployed, s.Policy)
	if err != nil {
		return nil, err
	}
	spec, barred := specOf(s)
	return &Ringer{
		ID: k.id(s), Submit: &eventv1.SubmitJob{Spec: spec, Policy: rules, FirstSlot: k.slot(s)}, Barred: barred,
	}, nil
}

// specOf is the work of a verified job without whose it was, and those from whom it is kept.
func specOf(s *job.State) (*eventv1.JobSpec, []actors.Holder) {
	spec := &eventv1.JobSpec{
		Module: s.Spec.Module, Input: s.Spec.Input, FuelLimit: s.Spec.FuelLimit, Output: s.Spec.Output,
		MinTier: s.Spec.MinTier, MinMemoryBytes: s.Spec.MinMemoryBytes, Priority: s.Spec.Priority, Proof: s.Spec.Proof,
		Shared: s.Spec.Shared,
		Kind:   eventv1.JobKind_JOB_KIND_LITE_TEST, KnownChecksum: s.Verdict.Checksum,
	}
	var barred []actors.Holder
	for i := range s.Slots {
		if x := &s.Slots[i].Result; s.Slots[i].Phase == job.SlotReturned && len(barred) < job.MaxBarred {
			barred = append(barred, actors.Holder{Worker: x.Worker, Group: x.Group})
			spec.Barred = append(spec.Barred, &eventv1.Party{Worker: x.Worker, Group: x.Group})
		}
	}
	return spec, barred
}

// rulesOf is the deployment's policy for ringers, but with everything that a worker sees or feels taken from the
// original's: deadlines, and whether results are signed.
func policyOf(deployed *eventv1.Policy, original *eventv1.JobPolicy) (*eventv1.JobPolicy, error) {
	lite, err := policy.Resolve(deployed, eventv1.JobKind_JOB_KIND_LITE_TEST, nil)
	if err != nil {
		return nil, err
	}
	p := proto.CloneOf(lite)
	p.AckTimeoutMs, p.ExecutionSlack = original.AckTimeoutMs, original.ExecutionSlack
	p.MinExecutionTimeoutMs, p.MaxExecutionTimeoutMs = original.MinExecutionTimeoutMs, original.MaxExecutionTimeoutMs
	p.RequireAttestation = original.RequireAttestation
	return p, policy.CheckJob(p)
}

// slot is the number of one of the slots that the original opened with.
func (k *Key) slot(s *job.State) uint32 {
	return uint32(binary.BigEndian.Uint64(k.hash("slot", s.ID)) % uint64(max(s.Policy.Redundancy, 1)))
}

// id is the ringer's id, always the same, and of the same form as the original's: sorted by time, or derived.
func (k *Key) id(s *job.State) string {
	drawn := k.hash("id", s.ID)
	if events.SortsByTime(s.ID) {
		return events.NewEntityID(time.UnixMicro(s.DecidedUs), [10]byte(drawn))
	}
	return events.DeriveEntityID([]byte("ringer"), drawn)
}
