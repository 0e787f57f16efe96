package projections

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// These are the types of the events with which a server records stream metadata and hard deletes.
const (
	typeMetadata  = "$metadata"
	typeTombstone = "$streamDeleted"
)

// RetentionFilter returns a filter for the events that [Retention.Observe] needs.
func RetentionFilter() events.Filter {
	return events.Filter{Types: []string{typeMetadata, typeTombstone}}
}

// A Limit is a setting that lets the database remove events of a stream.
type Limit struct {
	Stream string `json:"stream"`
	// Setting is "deleted", or lists metadata keys and their values, as in "$maxAge=60, $tb=3".
	Setting string `json:"setting"`
}

// String formats the limit as a warning of one line.
func (l Limit) String() string {
	if l.Setting == settingDeleted {
		return fmt.Sprintf("the stream %s was deleted, and a scavenge removes its events; restore the log from a backup", l.Stream)
	}
	return fmt.Sprintf("the stream %s has %s, which hides events and lets a scavenge remove them; remove the setting from its metadata", l.Stream, l.Setting)
}

const settingDeleted = "deleted"

// limitOf returns the limit that r sets, and false if r is neither stream metadata nor a tombstone.
// The setting is empty for metadata without a limit, which replaces any earlier limit.
func limitOf(r *events.Record) (Limit, bool) {
	if r.Type == typeTombstone {
		return Limit{r.Stream, settingDeleted}, true
	}
	stream, ok := strings.CutPrefix(r.Stream, "$$")
	if !ok || r.Type != typeMetadata {
		return Limit{}, false
	}
	var metadata map[string]json.RawMessage
	_ = json.Unmarshal(r.Data, &metadata) // Servers treat malformed metadata as empty.
	var settings []string
	for _, key := range []string{"$maxAge", "$maxCount", "$tb"} {
		var n int64
		switch {
		case json.Unmarshal(metadata[key], &n) != nil || n <= 0:
		case key == "$tb" && n == math.MaxInt64:
			return Limit{stream, settingDeleted}, true
		default:
			settings = append(settings, fmt.Sprintf("%s=%d", key, n))
		}
	}
	return Limit{stream, strings.Join(settings, ", ")}, true
}

// maxLimits is the number of limits that a Retention lists.
const maxLimits = 100

// Retention holds the limits that are in force on Shardy's own streams.
type Retention struct {
	Limits []Limit `json:"limits"` // oldest first; at most 100
	// Unlisted counts the limits that were set while the list was full. They may since have been
	// removed.
	Unlisted uint64 `json:"unlisted"`
}

// Observe takes the next record of the log. It reports whether the record sets a new limit on one
// of Shardy's streams, and returns that limit.
func (x *Retention) Observe(r *events.Record) (Limit, bool) {
	l, ok := limitOf(r)
	if !ok || !rooms.Owns(l.Stream) && l.Stream != events.PackStream && l.Stream != events.MoveStream || slices.Contains(x.Limits, l) {
		return Limit{}, false
	}
	x.Limits = slices.DeleteFunc(x.Limits, func(old Limit) bool { return old.Stream == l.Stream })
	switch {
	case l.Setting == "":
		return Limit{}, false
	case len(x.Limits) == maxLimits:
		x.Unlisted++
	default:
		x.Limits = append(x.Limits, l)
	}
	return l, true
}

// maxWarnings is the number of limits that Warnings names.
const maxWarnings = 10

// Warnings returns a line for each of the first ten limits, and one that counts the others.
func (x *Retention) Warnings() (lines []string) {
	named := x.Limits[:min(len(x.Limits), maxWarnings)]
	for _, l := range named {
		lines = append(lines, l.String())
	}
	if more := int64(len(x.Limits)-len(named)) + int64(x.Unlisted); more > 0 {
		lines = append(lines, fmt.Sprintf("%s set on other streams of Shardy", phrase.Count(more, "further limit")))
	}
	return lines
}
