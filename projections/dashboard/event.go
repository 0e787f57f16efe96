package dashboard

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// Limits on the search for the causes and effects of an event.
const (
	scanBefore        = 32  // records before the event in its own stream
	scanAfter         = 64  // records from the event onwards
	scanRelated       = 256 // newest records of each related stream
	maxRelatedStreams = 24  // related streams
	maxRefs           = 64  // causes shown, and likewise effects
)

type eventView struct {
	Title         string
	Stream        string
	StreamKind    string
	Location      textSpan
	Summary       richText
	Tone          tone
	Properties    []property
	Fact          []treeNode
	Command       []treeNode
	CommandOrigin string
	Siblings      []eventRef
	Causes        []eventRef
	Effects       []eventRef
	Prev          string
	Next          string
	JSON          string
	Hidden        bool
	DecodeError   string // why the record could not be decoded
	Dump          string
}

// PageTitle returns the event type.
func (v *eventView) PageTitle() string { return v.Title }

// Glyph returns the symbol for the event's tone.
func (v *eventView) Glyph() string { return glyphs[v.Tone] }

// eventRef is a link to another event.
type eventRef struct {
	Type     string
	Href     string
	Location string
	Summary  string
	Relation string
	Tone     tone
	Current  bool
}

// Glyph returns the symbol for the event's tone.
func (r eventRef) Glyph() string { return glyphs[r.Tone] }

func (pg *eventPages) showEvent(ctx context.Context, q *pageRequest) (any, error) {
	rev, err := strconv.ParseUint(q.Path["rev"], 10, 64)
	if err != nil || events.CheckStream(q.Path["stream"]) != nil {
		return nil, errNotFound
	}
	r, found, err := logread.Required(pg.log, q.Path["stream"]).At(ctx, rev)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, errNotFound
	}
	return pg.newEventView(ctx, q, decodeRecord(r))
}

func (pg *eventPages) newEventView(ctx context.Context, q *pageRequest, at decodedRecord) (*eventView, error) {
	v := &eventView{
		Title:   phrase.Clip(sanitize(at.Type), 60),
		Stream:  at.Stream,
		Tone:    toneQuiet,
		Summary: richText{textf("this version cannot decode the event")},
	}
	v.StreamKind, v.Location = describeStream(at.Stream)
	near, decision, err := pg.log.readNearby(ctx, at)
	if err != nil {
		return nil, err
	}
	v.relate(at, decision, near)
	red := newRedactor(ctx, pg.model, q.Viewer)
	for i := range near {
		red.redact(&near[i])
	}
	v.describe(at, near)
	v.Hidden = red.redact(&at)
	if at.Fact == nil || at.Env == nil {
		v.DecodeError = "The data does not match the event type, or was written by a newer version."
		if at.Data != nil {
			v.Dump = hexDump(at.Data[:min(len(at.Data), maxDump)])
		}
	}
	if at.Fact != nil {
		v.Summary = describeFact(at.Fact)
		v.Tone = factTone(at.Fact)
		v.Fact = messageTree(at.Fact)
		v.JSON = escapeInvisible(prettyJSON(recordJSON(&at)))
	}
	v.Properties = recordProperties(&at)
	for i := range near { // only the first record of a decision carries the command
		if c := near[i].Env.GetCommand(); c != nil && near[i].Stream == at.Stream && near[i].ID.Command() == at.ID.Command() {
			v.Command, v.CommandOrigin = messageTree(c), commandOrigin(c)
		}
	}
	return v, nil
}

// relate adds to v the links to the records of the event's decision, to their causes and effects,
// and to the neighbouring records in the stream. The describe method adds the summaries later,
// after the records have been redacted.
func (v *eventView) relate(at decodedRecord, decision, near []decodedRecord) {
	for _, x := range decision {
		causes, effects := findRelated(x, near)
		v.Causes, v.Effects = addRefs(v.Causes, causes), addRefs(v.Effects, effects)
		r := newEventRef(&x, "")
		r.Current = x.Rev == at.Rev
		v.Siblings = append(v.Siblings, r)
	}
	for i := range near {
		if near[i].Stream == at.Stream && near[i].Rev+1 == at.Rev {
			v.Prev = linkRecord(at.Stream, at.Rev-1)
		}
		if near[i].Stream == at.Stream && near[i].Rev == at.Rev+1 {
			v.Next = linkRecord(at.Stream, at.Rev+1)
		}
	}
}

// addRefs appends links to the records in more, skipping duplicates, up to maxRefs.
func addRefs(refs []eventRef, more []relatedRecord) []eventRef {
	for i := range more {
		r := newEventRef(&more[i].decodedRecord, more[i].Relation)
		if len(refs) < maxRefs && !slices.ContainsFunc(refs, func(o eventRef) bool { return o.Href == r.Href }) {
			refs = append(refs, r)
		}
	}
	return refs
}

func newEventRef(d *decodedRecord, how string) eventRef {
	return eventRef{
		Type:     phrase.Clip(sanitize(d.Type), 60),
		Href:     linkRecord(d.Stream, d.Rev),
		Location: shortStream(d.Stream) + "/" + formatCount(d.Rev),
		Relation: how,
		Tone:     toneQuiet,
	}
}

// describe fills in the summary and tone of each linked event.
func (v *eventView) describe(at decodedRecord, near []decodedRecord) {
	summary := map[string]*decodedRecord{}
	for i := range near {
		summary[linkRecord(near[i].Stream, near[i].Rev)] = &near[i]
	}
	for _, refs := range [][]eventRef{v.Siblings, v.Causes, v.Effects} {
		for i := range refs {
			if x := summary[refs[i].Href]; x != nil && x.Fact != nil {
				refs[i].Summary, refs[i].Tone = sanitize(describeFact(x.Fact).String()), factTone(x.Fact)
			}
		}
	}
}

// recordProperties returns the location of a record and the fields of its envelope.
func recordProperties(d *decodedRecord) []property {
	props := []property{
		{
			Name: "Stream",
			cell: cell{Text: shortStream(d.Stream), Title: sanitize(d.Stream), Href: linkStream(d.Stream), Mono: true},
		},
		{Name: "Revision", cell: countCell(d.Rev)},
		{Name: "Position", cell: countCell(uint64(d.Pos))},
		{Name: "Appended", cell: timeCell(d.Time)},
	}
	if at := decidedAt(d); !at.IsZero() {
		props = append(props, property{Name: "Decided", cell: timeCell(at)})
	}
	if e := d.Env; e != nil {
		props = append(props, property{
			Name: "Decision",
			cell: textCell(fmt.Sprintf("record %d of %d", e.Index+1, max(1, e.Count))),
		})
		props = append(props, property{Name: "Node", cell: textCell(e.Node)}, property{
			Name: "Rules",
			cell: textCell(fmt.Sprintf("version %d", e.Rules)),
		})
		if e.Epoch > 0 {
			props = append(props, property{Name: "Epoch", cell: countCell(e.Epoch)})
		}
		if e.Correlation != "" {
			props = append(props, property{Name: "Correlation ID", cell: textCell(e.Correlation)})
		}
		props = append(props, property{Name: "Digest", cell: cell{Text: hex.EncodeToString(e.Digest), Mono: true}})
	}
	return append(props, property{Name: "Event ID", cell: cell{Text: d.ID.String(), Mono: true}},
		property{Name: "Command ID", cell: cell{Text: d.ID.Command().String(), Mono: true}}, property{
			Name: "Size",
			cell: bytesCell(uint64(len(d.Data) + len(d.Meta))),
		})
}
