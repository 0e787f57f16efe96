// Package ringer selects verified jobs to be issued again as ringers. A ringer is a job of kind
// lite_test whose answer is already known. It catches workers that return wrong results when they
// believe that no other replica will be compared.
//
// The policy sets the share of jobs (ringer_per_million). A keyed hash of the job's ID selects
// them, so the selection cannot be predicted without the key. To a worker, a ringer looks like its
// original: it has the same module, input, limits and title, an ID of the same form, and one of the
// original's slot numbers. The workers that computed the original, and their identity groups, never
// receive the ringer.
//
// Colluding workers with different identities can recognise an input that one of them has seen, and
// so can a worker that is able to download the job's output. Inner stages of pipelines therefore
// make the best ringers, but jobs are selected regardless of their stage.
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
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Key selects ringers and derives their IDs. It must be kept secret, because it identifies every
// ringer.
type Key struct {
	secret []byte
	// choiceKey is the key that Chooses uses. It is derived from secret once, because Chooses runs
	// for every verified job and must be cheap.
	choiceKey [sha256.Size]byte
}

// NewKey derives a Key from a secret.
func NewKey(secret []byte) *Key {
	k := &Key{secret: slices.Clone(secret)}
	k.choiceKey = [sha256.Size]byte(k.hash("choose", ""))
	return k
}

// hash returns the keyed hash of a job's ID, domain-separated by purpose.
func (k *Key) hash(purpose, id string) []byte {
	mac := hmac.New(sha256.New, k.secret)
	mac.Write([]byte(purpose))
	mac.Write([]byte{0})
	mac.Write([]byte(id))
	return mac.Sum(nil)
}

// Chooses reports whether the job is selected to be issued again as a ringer.
func (k *Key) Chooses(id string, perMillion uint32) bool {
	if perMillion == 0 {
		return false
	}
	var buf [sha256.Size + events.EntityIDLen]byte
	sum := sha256.Sum256(append(append(buf[:0], k.choiceKey[:]...), id...))
	hi, _ := bits.Mul64(binary.BigEndian.Uint64(sum[:8]), policy.PerMillion)
	return hi < uint64(perMillion)
}

// A Ringer is a copy of a verified job with a new ID.
type Ringer struct {
	ID     string // deterministic, so creating the ringer again yields the same ID
	Submit *eventv1.SubmitJob
	Barred []actors.Holder // workers that must not receive it; also listed in Submit
}

// Fits reports whether a job can be used as a ringer, which requires a verified standard job
// with its content. A segment can be used, but the job of its whole chunk cannot.
func Fits(s *job.State) bool {
	k := s.Spec.GetKind()
	return s.Phase == job.Verified && s.Deleted == nil && !segment.Chained(s.Spec) &&
		(k == eventv1.JobKind_JOB_KIND_STANDARD || k == eventv1.JobKind_JOB_KIND_UNSPECIFIED)
}

// Of returns the ringer for a job that satisfies [Fits].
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

// specOf returns the ringer's spec, which describes the job's computation but not its tenant or
// pipeline. It also returns the workers that must not receive the ringer.
func specOf(s *job.State) (*eventv1.JobSpec, []actors.Holder) {
	spec := &eventv1.JobSpec{
		Module: s.Spec.Module, Input: s.Spec.Input, FuelLimit: s.Spec.FuelLimit, Output: s.Spec.Output,
		MinTier: s.Spec.MinTier, MinMemoryBytes: s.Spec.MinMemoryBytes, Priority: s.Spec.Priority, Proof: s.Spec.Proof,
		Shared: s.Spec.Shared, Pool: s.Spec.Pool, Title: s.Spec.Title, Labels: segment.OriginLabels(s.Spec),
		Kind: eventv1.JobKind_JOB_KIND_LITE_TEST, KnownChecksum: s.Verdict.Checksum,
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

// policyOf returns the deployment's policy for ringers, with the settings that a worker can observe
// copied from the original: the timeouts, and whether results must be signed.
func policyOf(deployed *eventv1.Policy, original *eventv1.JobPolicy) (*eventv1.JobPolicy, error) {
	lite, err := policy.Resolve(deployed, eventv1.JobKind_JOB_KIND_LITE_TEST, nil)
	if err != nil {
		return nil, err
	}
	p := proto.CloneOf(lite)
	p.AckTimeoutMs = original.AckTimeoutMs
	p.ExecutionSlack = original.ExecutionSlack
	p.MinExecutionTimeoutMs = original.MinExecutionTimeoutMs
	p.MaxExecutionTimeoutMs = original.MaxExecutionTimeoutMs
	p.RequireAttestation = original.RequireAttestation
	return p, policy.CheckJob(p)
}

// slot returns the ringer's slot number, which is one of those in the original's first wave.
func (k *Key) slot(s *job.State) uint32 {
	return uint32(binary.BigEndian.Uint64(k.hash("slot", s.ID)) % uint64(max(s.Policy.Redundancy, 1)))
}

// id returns the ringer's ID. It is deterministic and has the same form as the original's, either
// time-ordered or derived. A derived ID keeps the prefix that the jobs of a pipeline share.
func (k *Key) id(s *job.State) string {
	drawn := k.hash("id", s.ID)
	if events.SortsByTime(s.ID) {
		return events.NewEntityID(time.UnixMicro(s.DecidedUs), [10]byte(drawn))
	}
	id := events.DeriveEntityID([]byte("ringer"), drawn)
	if s.Spec.GetPipeline() == "" {
		return id
	}
	return events.WithPrefixOf(s.ID, id)
}
