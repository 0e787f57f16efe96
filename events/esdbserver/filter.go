package esdbserver

import (
	"regexp"
	"strings"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// allEvents matches every event, including system events.
var allEvents = events.Filter{Types: []string{""}}

// These are the limits of a filter. RE2 runs in time linear in its input, so only lengths need to
// be limited.
const (
	maxRegex         = 1024
	maxPrefixes      = 64
	maxPrefix        = 256
	maxCheckpointGap = 1 << 20
	searchWindow     = 32 // the default number of events between checkpoints
)

// filter selects the events of the whole log that a client wants.
type filter struct {
	stream        bool // whether to match the stream name rather than the event type
	prefixes      []string
	regex         *regexp.Regexp
	checkpointGap int // the number of events scanned between two checkpoints
}

func filterOf(f *esdbv1.Filter) (*filter, error) {
	if f == nil {
		return nil, nil
	}
	e, stream := f.GetEventType(), false
	if f.GetStreamIdentifier() != nil {
		e, stream = f.GetStreamIdentifier(), true
	}
	if e == nil {
		return nil, invalid("the filter must match either stream names or event types")
	}
	gap := uint64(searchWindow)
	if f.GetMax() > 0 {
		gap = uint64(f.GetMax())
	}
	gap *= uint64(max(f.GetCheckpointIntervalMultiplier(), 1))
	out := &filter{stream: stream, checkpointGap: int(min(gap, maxCheckpointGap))}
	switch {
	case e.GetRegex() != "" && len(e.GetPrefix()) > 0:
		return nil, invalid("a filter may have a regex or prefixes, but not both")
	case len(e.GetRegex()) > maxRegex:
		return nil, invalid("regex of %d bytes, limit %d", len(e.GetRegex()), maxRegex)
	case e.GetRegex() != "":
		re, err := regexp.Compile(e.GetRegex())
		if err != nil {
			return nil, invalid("invalid regex (RE2 syntax): %v", err)
		}
		out.regex = re
	case len(e.GetPrefix()) == 0 || len(e.GetPrefix()) > maxPrefixes:
		return nil, invalid("a filter must have a regex or 1 to %d prefixes", maxPrefixes)
	}
	for _, p := range e.GetPrefix() {
		if len(p) > maxPrefix {
			return nil, invalid("prefix of %d bytes, limit %d", len(p), maxPrefix)
		}
		out.prefixes = append(out.prefixes, p)
	}
	return out, nil
}

// passes reports whether r matches the filter. A nil filter matches every record.
func (f *filter) passes(r *events.Record) bool {
	if f == nil {
		return true
	}
	text := r.Type
	if f.stream {
		text = r.Stream
	}
	if f.regex != nil {
		return f.regex.MatchString(text)
	}
	for _, p := range f.prefixes {
		if strings.HasPrefix(text, p) {
			return true
		}
	}
	return false
}

// pushdown returns the part of the filter that the log can evaluate itself.
func (f *filter) pushdown() events.Filter {
	switch {
	case f == nil || f.regex != nil:
		return allEvents
	case f.stream:
		return events.Filter{Streams: f.prefixes}
	default:
		return events.Filter{Types: f.prefixes}
	}
}
