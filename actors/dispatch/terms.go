package dispatch

import (
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/segment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// terms holds the parts of a job's spec and policy that the matcher needs, except for the input
// size. Jobs with equal terms share one value, because the specs of a hundred thousand waiting jobs
// would otherwise use most of the memory.
type terms struct {
	termsKey
	shared []*eventv1.BlobRef // the blobs of the job's shared data, whose hash is termsKey.data
	cohort *cohort            // caches watch.cohortOf

	class      ModuleClass
	classified bool
}

// termsKey is the comparable part of terms.
type termsKey struct {
	priority int32
	tier     uint32
	tenant   string
	kind     eventv1.JobKind
	only     string // key of the only eligible worker; empty if there is no such restriction
	pool     string
	memory   uint64
	fuel     uint64
	data     dataset // the job's shared data
	bytes    uint64  // size of the shared data

	module, pipeline string
	stage            uint32
	bypass           bool // see policy.BypassesStragglers
	continues        bool // it is a segment, but not the first
	segment          bool
	atLimit          bool // see SegmentOf
	largeState       bool // it is a long segment, which its workers save
	largeOutput      bool // its client expects an output that needs blocks

	maxAttempts, ackTimeoutMs, minExecutionMs, maxExecutionMs, slack uint32
	knownAlone, neverRefereed                                        bool
}

// unknownTerms is used for a job that is known only from Hold calls.
var unknownTerms = new(terms)

// maxTerms limits the number of interned terms. Clearing the table does not affect existing jobs.
const maxTerms = 1024

// A termsTable interns the terms of recent jobs, and knows the classes of their modules.
type termsTable struct {
	interned map[termsKey]*terms
	classes  map[string]ModuleClass // by module

	portabilityMatters bool // see Matcher.NeedsPortability
}

func newTermsTable() termsTable {
	return termsTable{interned: make(map[termsKey]*terms), classes: make(map[string]ModuleClass)}
}

func (tt *termsTable) termsOf(spec *eventv1.JobSpec, p *eventv1.JobPolicy) *terms {
	c := termsKey{
		priority:       spec.GetPriority(),
		tier:           spec.GetMinTier(),
		tenant:         spec.GetTenant(),
		kind:           spec.GetKind(),
		only:           string(spec.GetOnly()),
		pool:           spec.GetPool(),
		module:         string(spec.GetModule()),
		pipeline:       spec.GetPipeline(),
		stage:          spec.GetStage(),
		bypass:         policy.BypassesStragglers(spec.GetKind(), p),
		segment:        spec.GetSegment() != nil,
		atLimit:        spec.GetSegment().GetAtLimit(),
		largeState:     segment.HasLargeState(spec),
		largeOutput:    expectsLargeOutput(spec.GetOutput()),
		continues:      spec.GetSegment().GetIndex() > 0,
		memory:         spec.GetMinMemoryBytes(),
		fuel:           spec.GetFuelLimit(),
		maxAttempts:    p.GetMaxAttempts(),
		ackTimeoutMs:   p.GetAckTimeoutMs(),
		minExecutionMs: p.GetMinExecutionTimeoutMs(),
		maxExecutionMs: p.GetMaxExecutionTimeoutMs(),
		slack:          p.GetExecutionSlack(),
		knownAlone:     p.GetKnownAlone(),
		neverRefereed:  p.GetReferee() == eventv1.RefereeMode_REFEREE_MODE_NEVER,
	}
	c.data, c.bytes = datasetOf(spec.GetShared())
	t := tt.interned[c]
	if t == nil {
		if len(tt.interned) >= maxTerms {
			clear(tt.interned)
		}
		t = &terms{termsKey: c, shared: spec.GetShared()}
		tt.interned[c] = t
	}
	if !t.classified {
		t.class, t.classified = tt.classes[c.module]
	}
	return t
}

// spec returns a job spec with only the fields that a matcher uses.
func (j *job) spec() *eventv1.JobSpec {
	return &eventv1.JobSpec{
		Input: &eventv1.BlobRef{Size: j.input}, FuelLimit: j.terms.fuel, Kind: j.terms.kind, MinTier: j.terms.tier,
		MinMemoryBytes: j.terms.memory, Priority: j.terms.priority, Tenant: j.terms.tenant, Shared: j.terms.shared,
		Only: []byte(j.terms.only), Pool: j.terms.pool, Output: j.outputSpec(),
	}
}

// classify records the class of a module, for the terms that are looked up from now on.
func (tt *termsTable) classify(module string, class ModuleClass) {
	if len(tt.classes) >= maxClassified {
		clear(tt.classes)
	}
	tt.classes[module] = class
}
