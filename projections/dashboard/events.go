package dashboard

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// eventPages serves the event list, the page of one stream and the page of one event.
type eventPages struct {
	model *readmodel.Model
	log   logReader
}

func (pg *eventPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{name: "events", route: "/events", title: "Events", nav: "events", audience: staffOnly, live: true, view: pg.list},
			{name: "eventstream", route: "/events/streams/{stream}", title: "Stream", nav: "events", audience: staffOnly, live: true, view: pg.showStream},
			{name: "event", route: "/events/streams/{stream}/{rev}", title: "Event", nav: "events", audience: staffOnly, live: true, view: pg.showEvent},
		},
	}
}

const (
	eventsPageSize = 50
	// maxEventsScanned is the maximum number of records that are scanned for matches to build one
	// page of the event list. The link to the next page continues the scan.
	maxEventsScanned = 5000
)

type eventsView struct {
	Filter      filterForm
	Types       []string
	Order       []choice
	Table       table
	Note        string
	First       string // link to the first page
	Next        string
	OldestFirst bool
}

// eventFilter selects events for the event list.
type eventFilter struct {
	types, stream string // prefixes to match
}

func (f eventFilter) matches(r *events.Record) bool {
	return strings.HasPrefix(r.Stream, f.stream) && strings.HasPrefix(r.Type, f.types)
}

// streamPrefixes holds the choices of the entity type filter as pairs of a stream prefix and its
// label.
var streamPrefixes = []string{
	actors.JobType + "-", "Jobs", actors.AssignmentType + "-", "Assignments", actors.PipelineType + "-", "Pipelines",
	actors.WorkerType + "-", "Workers", actors.ModuleType + "-", "Modules", actors.PolicyType + "-", "Policy", actors.ShardType + "-", "Shards",
}

func (pg *eventPages) list(ctx context.Context, q *pageRequest) (any, error) {
	f := eventFilter{types: strings.TrimSpace(q.Query.Get("type")), stream: strings.TrimSpace(q.Query.Get("stream"))}
	v := &eventsView{Types: events.Types(), Table: eventTable(q)}
	v.Filter = filterForm{
		Path: q.URL.Path, Hidden: map[string]string{},
		Fields:    []field{{Name: "type", Label: "Type prefix", Value: f.types, Max: events.MaxTypeName}, {Name: "stream", Label: "Stream prefix", Value: f.stream, Max: events.MaxStreamName}},
		Selectors: []selector{{"Entity type", choices(q, "stream", "All", streamPrefixes...)}},
	}
	back, canBack := pg.log.Log.(events.Backward)
	v.OldestFirst = q.Query.Get("order") == "oldest" || !canBack
	v.Order = []choice{{Text: "Newest first", Href: q.urlWith("order", ""), Selected: !v.OldestFirst}, {Text: "Oldest first", Href: q.urlWith("order", "oldest"), Selected: v.OldestFirst}}
	if !canBack {
		v.Order = nil
		v.Note = "This event log can only be read oldest first. "
	}
	if v.OldestFirst {
		v.Filter.Hidden["order"] = "oldest"
	}
	cursor, err := parseCursor(q)
	if err != nil {
		return nil, err
	}
	var read recordSeq
	switch {
	case v.OldestFirst:
		read = pg.log.ReadAll(ctx, events.Position(cursor), events.Filter{})
	case cursor == 0:
		read = back.ReadAllBack(ctx, math.MaxUint64, events.Filter{})
	default:
		read = back.ReadAllBack(ctx, events.Position(cursor), events.Filter{})
	}
	all, last, more, err := filterRecords(read, f)
	if cursor != 0 && errors.Is(err, events.ErrInvalid) {
		return nil, badRequest("the page cursor in the URL is not the position of an event")
	}
	if err != nil {
		return nil, err
	}
	red := newRedactor(ctx, pg.model, q.Viewer)
	for i := range all {
		red.redact(&all[i])
		v.Table.add(fmt.Sprintf("event-%d", uint64(all[i].Pos)), eventCells(&all[i], true)...)
	}
	if cursor != 0 {
		v.First = q.urlWith()
	}
	if more {
		v.Next = q.urlWith("after", strconv.FormatUint(uint64(last), 10))
		if len(all) < eventsPageSize {
			v.Note += fmt.Sprintf("Scanned %s events. ", formatCount(maxEventsScanned))
		}
	}
	return v, nil
}

// parseCursor returns the numeric page cursor in the "after" parameter, or 0 for the first page.
func parseCursor(q *pageRequest) (uint64, error) {
	text := q.Query.Get("after")
	if text == "" {
		return 0, nil
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, badRequest("the page cursor in the URL is invalid")
	}
	return n, nil
}

type recordSeq = func(yield func(events.Record, error) bool)

// filterRecords returns one page of the records that match f, scanning at most maxEventsScanned.
// last is the position of the last record scanned, and more reports whether records remain after
// it.
func filterRecords(read recordSeq, f eventFilter) (all []decodedRecord, last events.Position, more bool, err error) {
	seen := 0
	for r, err := range read {
		if err != nil {
			return nil, 0, false, err
		}
		if len(all) == eventsPageSize || seen == maxEventsScanned {
			return all, last, true, nil
		}
		seen++
		last = r.Pos
		if f.matches(&r) {
			all = append(all, decodeRecord(r))
		}
	}
	return all, last, false, nil
}

func eventTable(q *pageRequest) table {
	t := table{Caption: "Events", Columns: columns("Event", "Stream", "Position#", "When")}
	t.Empty = emptyState{Title: "No events yet", Text: "Every decision of the orchestrator is recorded as an event.", Command: "shardy event tail"}
	if q.Query.Get("type") != "" || q.Query.Get("stream") != "" {
		t.Empty = emptyState{Title: "No matching events", Text: "Types and streams are matched by prefix, for example Task or job-01k."}
	}
	return t
}

// eventCells returns the cells of an event in a list. If stream is true, they include the stream
// name.
func eventCells(d *decodedRecord, stream bool) []cell {
	if d.IsGap() {
		return gapCells(&d.Record)
	}
	b := badge{toneQuiet, d.Type}
	summary := "this version cannot decode the event"
	if d.Fact != nil {
		b.Tone, summary = factTone(d.Fact), describeFact(d.Fact).String()
	}
	b.Text = phrase.Clip(sanitize(d.Type), maxCell)
	event := cell{Badge: &b, Href: linkRecord(d.Stream, d.Rev)}.withDetail(summary)
	at := cell{At: d.Time}
	if !stream {
		return []cell{{Text: formatCount(d.Rev), Href: linkRecord(d.Stream, d.Rev)}, event, countCell(uint64(d.Pos)), at}
	}
	where := cell{Text: shortStream(d.Stream), Title: sanitize(d.Stream), Href: linkStream(d.Stream), Mono: true}.withDetail("revision " + formatCount(d.Rev))
	return []cell{event, where, countCell(uint64(d.Pos)), at}
}

// gapCells returns the cells of a record that stands for dropped events. It has no page, and is in no stream's list.
func gapCells(r *events.Record) []cell {
	summary := "events were dropped here"
	if gap, _, err := transparency.ParseGap(r.Data); err == nil {
		summary = phrase.Count(gap.Leaves, "event") + " dropped here"
	}
	return []cell{badgeCell(toneQuiet, r.Type).withDetail(summary), emptyCell(), countCell(uint64(r.Pos)), {At: r.Time}}
}

// shortStream abbreviates a stream name to its entity type and a shortened ID.
func shortStream(stream string) string {
	entityType, id, ok := strings.Cut(stream, "-")
	if !ok {
		return shortID(stream)
	}
	if job, slot, found := strings.Cut(id, "-"); found {
		return phrase.Clip(sanitize(entityType), 20) + "-" + shortID(job) + "-" + phrase.Clip(sanitize(slot), 12)
	}
	return phrase.Clip(sanitize(entityType), 20) + "-" + shortID(id)
}

type streamView struct {
	Stream      string
	StreamKind  string
	Location    textSpan
	Order       []choice
	Table       table
	First       string
	Next        string
	OldestFirst bool
}

// PageTitle returns the abbreviated stream name.
func (v *streamView) PageTitle() string { return shortStream(v.Stream) }

func (pg *eventPages) showStream(ctx context.Context, q *pageRequest) (any, error) {
	v := &streamView{Stream: q.Path["stream"], OldestFirst: q.Query.Get("order") == "oldest"}
	if err := events.CheckStream(v.Stream); err != nil {
		return nil, errNotFound
	}
	v.StreamKind, v.Location = describeStream(v.Stream)
	v.Order = []choice{{Text: "Newest first", Href: q.urlWith("order", ""), Selected: !v.OldestFirst}, {Text: "Oldest first", Href: q.urlWith("order", "oldest"), Selected: v.OldestFirst}}
	v.Table = table{Caption: "Events of the stream", Columns: columns("Revision#", "Event", "Position#", "When")}
	cursor, err := parseCursor(q)
	if err != nil {
		return nil, err
	}
	all, err := pg.log.streamPage(ctx, v.Stream, cursor, v.OldestFirst)
	if err != nil {
		return nil, err
	}
	if cursor != 0 {
		v.First = q.urlWith()
	}
	if n := len(all); n > 0 {
		if v.OldestFirst && n == eventsPageSize {
			v.Next = q.urlWith("after", strconv.FormatUint(all[n-1].Rev+1, 10))
		}
		// The beginning of a stream may have been dropped.
		if !v.OldestFirst && all[n-1].Rev > 0 && n == eventsPageSize {
			v.Next = q.urlWith("after", strconv.FormatUint(all[n-1].Rev, 10))
		}
	}
	red := newRedactor(ctx, pg.model, q.Viewer)
	for i := range all {
		red.redact(&all[i])
		v.Table.add(fmt.Sprintf("event-%d", all[i].Rev), eventCells(&all[i], false)...)
	}
	return v, nil
}
