package audit

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/history"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// Kind classifies a divergence.
type Kind string

// These are the kinds of divergence.
const (
	Order       Kind = "order"       // positions do not increase
	Revision    Kind = "revision"    // a stream's revisions are not consecutive
	Envelope    Kind = "envelope"    // metadata contradicts itself or neighbouring records
	Digest      Kind = "digest"      // the stored bytes do not match their digest
	Malformed   Kind = "malformed"   // the bytes do not decode as the recorded type
	Refused     Kind = "refused"     // the rules reject the recorded command
	Count       Kind = "count"       // the rules produce a different number of facts
	Type        Kind = "type"        // the rules produce a different type of fact
	Field       Kind = "field"       // the rules produce a different field value
	Fold        Kind = "fold"        // the fact cannot be applied to the stream's state
	Cut         Kind = "cut"         // a decision is missing its last facts
	Attestation Kind = "attestation" // a signature is invalid, missing or wrongly rejected
	Proof       Kind = "proof"       // an additional proof is invalid
	Fit         Kind = "fit"         // an output was misclassified against the job's specification
	Checksum    Kind = "checksum"    // a verdict's checksum does not match its result
	Placement   Kind = "placement"   // the worker is not the one that the seed selects
	Membership  Kind = "membership"  // a slot of a job with a pool went to a worker outside that pool
	Draw        Kind = "draw"        // a random number does not derive from the revealed key
	Replica     Kind = "replica"     // a job counted a result that its slot did not return
	Reuse       Kind = "reuse"       // a pipeline took a verdict that the job did not supply
	Sample      Kind = "sample"      // a pipeline claims a check, an output or voters that the job lacks
	Segment     Kind = "segment"     // a job recorded a segment that has another outcome or input
	Blob        Kind = "blob"        // content is missing or does not match its hash
	Signature   Kind = "signature"   // a checkpoint is not signed by the key
	Inclusion   Kind = "inclusion"   // a record is not in the signed log
	Executed    Kind = "executed"    // a rerun of the module contradicts the verdict
	Dropped     Kind = "dropped"     // history was dropped without an announcement, or although it must stay

	OneEnd   = Kind(history.OneEnd)   // a job ends twice, or was never accepted
	OneToken = Kind(history.OneToken) // a slot is held by two workers at once
	PaidOnce = Kind(history.PaidOnce) // a result is counted twice
	OneOwner = Kind(history.OneOwner) // a process wrote after it had lost the shard
)

// A Divergence is a point at which the log is inconsistent with its commands or evidence.
type Divergence struct {
	Stream   string          `json:"stream"`
	Revision uint64          `json:"revision"`
	Position events.Position `json:"position"`
	Kind     Kind            `json:"kind"`
	Detail   string          `json:"detail"`
}

// String formats the divergence as one line.
func (d Divergence) String() string {
	return fmt.Sprintf("%s revision %d: %s: %s", d.Stream, d.Revision, d.Kind, d.Detail)
}

// Evidence counts the items that an audit verified in addition to replaying the commands, and
// records how long that took.
type Evidence struct {
	Attestations uint64  `json:"attestations"` // signatures checked, including rejected ones
	Unattested   uint64  `json:"unattested"`   // unsigned results that the policy allows
	Replicas     uint64  `json:"replicas"`     // counted results compared with their slots
	Checksums    uint64  `json:"checksums"`    // verdict checksums
	Proofs       uint64  `json:"proofs"`       // additional proofs whose blobs were available
	Placements   uint64  `json:"placements"`   // worker placements
	Draws        uint64  `json:"draws"`        // draws whose key has been revealed
	Blobs        uint64  `json:"blobs"`        // blobs hashed
	Deleted      uint64  `json:"deleted"`      // references to content that was deleted, and could not be hashed
	Seconds      float64 `json:"seconds"`

	Segments uint64         `json:"segments,omitzero"` // recorded segments compared with their jobs
	Samples  SampleEvidence `json:"samples,omitzero"`
	// DroppedJobs counts the references to deleted jobs whose events were dropped, and could not be compared.
	DroppedJobs uint64 `json:"dropped_jobs,omitzero"`
}

// Report is the result of an audit. Its JSON form is a documented contract.
type Report struct {
	Streams     uint64 `json:"streams"`
	Events      uint64 `json:"events"`
	Commands    uint64 `json:"commands"`    // all recorded commands, including those that could not be replayed
	Divergences uint64 `json:"divergences"` // total, including those not in Found
	Undecidable uint64 `json:"undecidable"` // commands whose rules version or stream state is unavailable
	// UnknownStream is the first stream of an unknown kind that has events in Shardy's format.
	UnknownStream string         `json:"unknown_stream,omitempty"`
	Evidence      Evidence       `json:"evidence"`
	History       history.Counts `json:"history"`
	Seconds       float64        `json:"seconds"` // duration of the command replay, without the verification of evidence
	EventsPerS    float64        `json:"events_per_s"`
	Found         []Divergence   `json:"found"` // the first MaxFound divergences and all lost content, in log order

	// Statements are those of the last 20 pipelines that have a sample. They are omitted with SkipEvidence.
	Statements []PipelineStatement `json:"statements,omitempty"`

	// Horizon is nil if the log has its whole history.
	Horizon *transparency.Horizon `json:"horizon,omitempty"`
	// VerifiedDrops counts the moves of the horizon that were compared with the events that they list, which a backup has.
	VerifiedDrops uint64 `json:"verified_drops,omitzero"`

	Foreign   projections.Foreign   `json:"foreign"`   // skipped, and not included in Streams and Events
	Retention projections.Retention `json:"retention"` // warnings, which are not divergences
}

// Clean reports whether there are no divergences and every command could be replayed.
func (r Report) Clean() bool { return r.Divergences == 0 && r.Undecidable == 0 }

// First returns the earliest divergence in log order.
func (r Report) First() (Divergence, bool) {
	if len(r.Found) == 0 {
		return Divergence{}, false
	}
	return r.Found[0], true
}

// findings counts divergences and keeps the first max of them. It is not safe for concurrent use.
type findings struct {
	count uint64
	max   int
	kept  []Divergence
	lost  []Divergence // one for each damaged or missing blob; max does not apply
}

func (f *findings) add(r *events.Record, kind Kind, format string, args ...any) {
	f.count++
	if len(f.kept) < f.max {
		f.kept = append(f.kept, Divergence{
			Stream: r.Stream, Revision: r.Rev, Position: r.Pos, Kind: kind, Detail: fmt.Sprintf(format, args...),
		})
	}
}

// merge adds the findings of other and keeps the earliest divergences of both.
func (f *findings) merge(other findings) {
	f.count += other.count
	f.lost = append(f.lost, other.lost...)
	f.kept = append(f.kept, other.kept...)
	slices.SortStableFunc(f.kept, func(a, b Divergence) int { return cmp.Compare(a.Position, b.Position) })
	f.kept = f.kept[:min(len(f.kept), f.max)]
}

// listed returns the kept divergences and the lost blobs, in log order.
func (f *findings) listed() []Divergence {
	slices.SortFunc(f.lost, func(a, b Divergence) int { return cmp.Compare(a.Detail, b.Detail) })
	all := slices.Concat(f.kept, f.lost)
	slices.SortStableFunc(all, func(a, b Divergence) int { return cmp.Compare(a.Position, b.Position) })
	return all
}
