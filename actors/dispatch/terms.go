package dispatch

import (
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// terms is what the matcher keeps of a job's spec and policy beside the size of its input. Jobs that ask for the same share
// one: a hundred thousand specs of waiting jobs would be most of the memory.
type terms struct {
	termsKey
	shared []*eventv1.BlobRef // as data names it
}

// class is terms that can be compared.
type termsKey struct {
	priority int32
	tier     uint32
	tenant   string
	kind     eventv1.JobKind
	only     string // key of the worker that alone may have the job; empty: there is none
	memory   uint64
	fuel     uint64
	data     dataset // that the job shares with others
	bytes    uint64  // of the data

	maxAttempts, ackTimeoutMs, minExecutionMs, maxExecutionMs, slack uint32
	knownAlone, neverRefereed                                        bool
}

// unknown are the terms of a job that only held slots tell of.
var unknownTerms = new(terms)

// maxTerms bounds how many terms are remembered for the next job. Jobs keep theirs.
const maxTerms = 1024

func (m *Matcher) termsOf(spec *eventv1.JobSpec, policy *eventv1.JobPolicy) *terms {
	c := termsKey{
		priority: spec.GetPriority(), tier: spec.GetMinTier(), tenant: spec.GetTenant(), kind: spec.GetKind(),
		only:   string(spec.GetOnly()),
		memory: spec.GetMinMemoryBytes(), fuel: spec.GetFuelLimit(),
		maxAttempts: policy.GetMaxAttempts(), ackTimeoutMs: policy.GetAckTimeoutMs(), minExecutionMs: policy.GetMinExecutionTimeoutMs(),
		maxExecutionMs: policy.GetMaxExecutionTimeoutMs(), slack: policy.GetExecutionSlack(), knownAlone: policy.GetKnownAlone(),
		neverRefereed: policy.GetReferee() == eventv1.RefereeMode_REFEREE_MODE_NEVER,
	}
	c.data, c.bytes = datasetOf(spec.GetShared())
	t := m.terms[c]
	if t == nil {
		if len(m.terms) >= maxTerms {
			clear(m.terms)
		}
		t = &terms{c, spec.GetShared()}
		m.terms[c] = t
	}
	return t
}

// spec has what a matcher asks of a job's spec, and no more.
func (j *job) spec() *eventv1.JobSpec {
	return &eventv1.JobSpec{
		Input: &eventv1.BlobRef{Size: j.input}, FuelLimit: j.terms.fuel, Kind: j.terms.kind, MinTier: j.terms.tier,
		MinMemoryBytes: j.terms.memory, Priority: j.terms.priority, Tenant: j.terms.tenant, Shared: j.terms.shared,
		Only: []byte(j.terms.only),
	}
}
