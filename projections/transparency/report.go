package transparency

import (
	"fmt"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
)

// Kind classifies a finding.
type Kind string

// These are the kinds of finding.
const (
	Changed     Kind = "changed"     // the record differs from the stored leaf
	Removed     Kind = "removed"     // stored leaves are missing from the log
	Inserted    Kind = "inserted"    // the log has extra records between stored leaves
	Reordered   Kind = "reordered"   // a record has moved to a different index
	Truncated   Kind = "truncated"   // the log is shorter than the tree
	Unreadable  Kind = "unreadable"  // reading the log failed with a corruption error
	History     Kind = "history"     // signed records changed, but the tiles cannot identify them
	Tile        Kind = "tile"        // a tree file is damaged, which does not imply a changed log
	Signature   Kind = "signature"   // a stored checkpoint is malformed or signed by another key
	Outside     Kind = "outside"     // an external checkpoint contradicts the log
	Scavenged   Kind = "scavenged"   // a checkpoint of an earlier release covers foreign records that appear to be gone
	Lost        Kind = "lost"        // an external checkpoint covers records that a recorded restore has lost
	Dropped     Kind = "dropped"     // a checkpoint ends within dropped history, and cannot be compared
	Unannounced Kind = "unannounced" // the dropped history is not what the log's HorizonMoved facts announce
)

// A Finding is one inconsistency between the log, the tiles and the checkpoints. Stream, Revision,
// Position and Type describe the record that is now at Index. They are empty if the finding is not
// about a specific record.
type Finding struct {
	Kind     Kind            `json:"kind"`
	Index    int64           `json:"index"` // index of the first affected leaf, from 0
	Count    int64           `json:"count"` // number of affected leaves
	Stream   string          `json:"stream"`
	Revision uint64          `json:"revision"`
	Position events.Position `json:"position"`
	Type     string          `json:"type"`
	Detail   string          `json:"detail"`
}

// String formats the finding as one line.
func (f Finding) String() string {
	where := fmt.Sprintf("leaf %d", f.Index)
	if f.Stream != "" {
		where = fmt.Sprintf("%s revision %d (%s, position %d, leaf %d)", f.Stream, f.Revision, f.Type, f.Position, f.Index)
	}
	return fmt.Sprintf("%s: %s: %s", where, f.Kind, f.Detail)
}

// Compared is the result of comparing an external checkpoint with the log.
type Compared struct {
	Origin  string `json:"origin"`
	Size    int64  `json:"size"`
	Root    string `json:"root"` // base64
	Matches bool   `json:"matches"`
	Lost    bool   `json:"lost"` // it does not match, because it covers records that a restore has lost
	// Dropped is set if it cannot be compared, because it ends within dropped history.
	Dropped bool `json:"dropped,omitempty"`
}

// Report is the result of [Verify]. Its JSON form is a documented contract.
type Report struct {
	Events      int64      `json:"events"`      // leaves in the log now
	Root        string     `json:"root"`        // root of those leaves, base64
	TreeSize    int64      `json:"tree_size"`   // leaves covered by the stored tiles
	Signed      int64      `json:"signed"`      // size of the last stored checkpoint that matches
	Checkpoints int64      `json:"checkpoints"` // stored checkpoints with a valid signature
	Matched     int64      `json:"matched"`     // stored checkpoints that match the log
	Outside     []Compared `json:"outside"`
	Findings    int64      `json:"findings"` // total, including those not in Found
	Found       []Finding  `json:"found"`    // the first MaxFound findings, in log order
	Seconds     float64    `json:"seconds"`
	EventsPerS  float64    `json:"events_per_s"`

	Foreign   projections.Foreign   `json:"foreign"`           // records that were skipped
	Retention projections.Retention `json:"retention"`         // warnings, which are not findings
	Restores  []Restore             `json:"restores"`          // oldest first
	Horizon   *Horizon              `json:"horizon,omitempty"` // nil if nothing was dropped
}

// Clean reports whether the log, the tiles and the checkpoints all agree.
func (r Report) Clean() bool { return r.Findings == 0 }

// First returns the first finding, if there is one.
func (r Report) First() (Finding, bool) {
	if len(r.Found) == 0 {
		return Finding{}, false
	}
	return r.Found[0], true
}

// findings counts findings and keeps the first max of them.
type findings struct {
	count int64
	max   int
	kept  []Finding
}

func (f *findings) add(found Finding) {
	f.count++
	if len(f.kept) < f.max {
		f.kept = append(f.kept, found)
	}
}

// newFinding returns a finding about count leaves from index. The record r may be nil.
func newFinding(kind Kind, index, count int64, r *events.Record, format string, args ...any) Finding {
	f := Finding{Kind: kind, Index: index, Count: count, Detail: fmt.Sprintf(format, args...)}
	if r != nil {
		f.Stream, f.Revision, f.Position, f.Type = r.Stream, r.Rev, r.Pos, r.Type
	}
	return f
}
