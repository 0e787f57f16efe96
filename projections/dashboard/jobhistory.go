package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf16"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// These limits bound the event history on a job's page. The downloadable history is limited only by
// maxDownload, in records.
const (
	maxHistory      = 200 // events listed
	maxHistorySlots = 32  // slots whose streams are read, most recently opened first
	maxSlotRecords  = 64  // newest records read per slot
	maxHistoryJSON  = 64  // records shown as JSON
	maxDownload     = 50_000
)

// history lists the events of a job in one of three formats.
type history struct {
	Format  string // "compact", "feed" or "json"
	Choices []choice
	Order   choice
	Lines   []historyLine
	JSON    string
	More    string // note on omitted events
	Stream  string // link to the job's stream; empty if the viewer may not read streams
	File    string // link to the download
}

// historyLine is one event in a history.
type historyLine struct {
	Key      string
	At       time.Time
	Since    string // time since the submission
	Location string // "job" or "slot 2"
	Type     string
	Tone     tone
	Words    richText
	Href     string // link to the event; empty if the viewer may not read streams
}

// Glyph returns the symbol for the event's tone.
func (l historyLine) Glyph() string { return glyphs[l.Tone] }

// readHistory reads the newest limit records of a job's stream and, if slots is true, the streams
// of its slots. It returns the records in log order, and the number of older records in the job's
// stream that it omitted.
func (lr logReader) readHistory(
	ctx context.Context, j *readmodel.Job, slots bool, limit int,
) (all []decodedRecord, older uint64, err error) {
	all, err = lr.readBack(ctx, actors.JobAddress(j.ID).Stream(), limit)
	if err != nil {
		return nil, 0, err
	}
	if len(all) > 0 {
		older = all[0].Rev
	}
	if slots {
		from := max(0, len(j.Assignments)-maxHistorySlots)
		for _, s := range j.Assignments[from:] {
			more, err := lr.readBack(ctx, actors.SlotAddress(j.ID, s.Slot).Stream(), maxSlotRecords)
			if err != nil {
				return nil, 0, err
			}
			all = append(all, more...)
		}
		slices.SortFunc(all, func(a, b decodedRecord) int { return cmp.Compare(a.Pos, b.Pos) })
	}
	return all, older, nil
}

// historyFormats holds the formats of a job's history as pairs of a name and its label.
var historyFormats = []string{"compact", "Compact", "feed", "Feed", "json", "JSON"}

func (lr logReader) jobHistory(ctx context.Context, q *pageRequest, j *readmodel.Job) (history, error) {
	h := history{Format: "compact", File: linkJob(j.ID) + "/history.json"}
	if how := q.Query.Get("history"); how == "feed" || how == "json" {
		h.Format = how
	}
	h.Choices = choices(q, "history", "Compact", historyFormats[2:]...)
	oldest := q.Query.Get("order") == "oldest"
	h.Order = choice{Text: "Oldest first", Href: q.urlWith("order", "oldest")}
	if oldest {
		h.Order = choice{Text: "Newest first", Href: q.urlWith("order", "")}
	}
	if q.Viewer.Staff() {
		h.Stream = linkStream(actors.JobAddress(j.ID).Stream())
	}
	limit := maxHistory
	if h.Format == "json" {
		limit = maxHistoryJSON
	}
	all, older, err := lr.readHistory(ctx, j, h.Format != "compact", limit)
	if err != nil {
		return h, err
	}
	if len(all) > limit {
		all = all[len(all)-limit:]
	}
	if older > 0 || len(j.Assignments) > maxHistorySlots && h.Format != "compact" {
		h.More = fmt.Sprintf("Only the newest %d events are shown. The download contains all of them.", len(all))
	}
	red := newJobRedactor(q.Viewer, j.ID, j.State)
	decisions := map[events.CommandID]time.Time{}
	for i := range all {
		if at := decidedAt(&all[i]); !at.IsZero() {
			decisions[all[i].ID.Command()] = at
		}
	}
	if !oldest {
		slices.Reverse(all)
	}
	var records []json.RawMessage
	for i := range all {
		red.redact(&all[i])
		if h.Format == "json" {
			records = append(records, recordJSON(&all[i]))
			continue
		}
		h.Lines = append(h.Lines, newHistoryLine(&all[i], decisions[all[i].ID.Command()], j.Submitted, q.Viewer.Staff()))
	}
	if h.Format == "json" {
		h.JSON = indentJSON(records)
	}
	return h, nil
}

// newHistoryLine describes one record. at is the time of its decision; if at is zero, the append
// time is used.
func newHistoryLine(d *decodedRecord, at, begin time.Time, staff bool) historyLine {
	if at.IsZero() {
		at = d.Time
	}
	l := historyLine{
		Key:      fmt.Sprintf("%d", uint64(d.Pos)),
		At:       at,
		Since:    "+" + formatDuration(max(0, at.Sub(begin))),
		Location: "job",
		Type:     d.Type,
		Tone:     toneQuiet,
		Words:    richText{textf("this version cannot decode the event")},
	}
	if _, slot, ok := slotOfStream(d.Stream); ok {
		l.Location = fmt.Sprintf("slot %d", slot)
	}
	if d.Fact != nil {
		l.Tone, l.Words = factTone(d.Fact), describeFact(d.Fact)
	}
	if staff {
		l.Href = linkRecord(d.Stream, d.Rev)
		return l
	}
	for i := range l.Words {
		if strings.HasPrefix(l.Words[i].Href, linkWorkers()) {
			l.Words[i].Href = ""
		}
	}
	return l
}

// decidedAt returns the time in the record's command. It is zero except for the first record of a
// decision, which alone carries the command.
func decidedAt(d *decodedRecord) time.Time {
	if us := d.Env.GetCommand().GetAtUs(); us > 0 {
		return time.UnixMicro(us)
	}
	return time.Time{}
}

// jsonRecord is the JSON form of a record.
type jsonRecord struct {
	Position uint64          `json:"position"`
	Stream   string          `json:"stream"`
	Revision uint64          `json:"revision"`
	ID       string          `json:"id"`
	Type     string          `json:"type"`
	TimeUs   int64           `json:"time_us"`
	Data     json.RawMessage `json:"data"`
	Meta     json.RawMessage `json:"meta"`
}

func recordJSON(d *decodedRecord) json.RawMessage {
	r := jsonRecord{
		Position: uint64(d.Pos),
		Stream:   d.Stream,
		Revision: d.Rev,
		ID:       hex.EncodeToString(d.ID[:]),
		Type:     d.Type,
		TimeUs:   d.Time.UnixMicro(),
		Data:     factJSON(d.Fact),
		Meta:     nil,
	}
	if d.Env != nil {
		r.Meta = factJSON(d.Env)
	}
	out, err := json.Marshal(r)
	if err != nil {
		return json.RawMessage("null")
	}
	return out
}

// factJSON returns the protobuf JSON of m, without the random whitespace that protojson inserts
// deliberately.
func factJSON(m proto.Message) json.RawMessage {
	if m == nil {
		return json.RawMessage("null")
	}
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	if err != nil {
		return json.RawMessage("null")
	}
	var out bytes.Buffer
	if json.Compact(&out, text) != nil {
		return json.RawMessage("null")
	}
	return out.Bytes()
}

func indentJSON(records []json.RawMessage) string {
	if records == nil {
		records = []json.RawMessage{}
	}
	out, err := json.MarshalIndent(records, "", "  ")
	if err != nil {
		return "[]"
	}
	return escapeInvisible(string(out))
}

// escapeInvisible replaces invisible and bidirectional control characters in JSON text with \u
// escapes. The JSON value is unchanged.
func escapeInvisible(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r != '\n' && isInvisible(r) }) {
		return text
	}
	var b strings.Builder
	for _, r := range text {
		switch {
		case r == '\n' || !isInvisible(r):
			b.WriteRune(r)
		default:
			for _, u := range utf16.Encode([]rune{r}) {
				fmt.Fprintf(&b, "\\u%04x", u)
			}
		}
	}
	return b.String()
}

// downloadHistory sends the records of a job and its slots as one JSON array, stream by stream, up
// to maxDownload records.
func (pg *jobPages) downloadHistory(w http.ResponseWriter, r *http.Request, q *pageRequest) error {
	ctx := r.Context()
	j, err := visibleJob(ctx, pg.model, q)
	if err != nil {
		return err
	}
	streams := []string{actors.JobAddress(j.ID).Stream()}
	for _, s := range j.Assignments {
		streams = append(streams, actors.SlotAddress(j.ID, s.Slot).Stream())
	}
	red := newJobRedactor(q.Viewer, j.ID, j.State)
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Disposition", `attachment; filename="job-`+j.ID+`.json"`)
	sent := 0
	separator := "[\n"
	for _, stream := range streams {
		for rec, err := range logread.Deletable(pg.log, stream).Records(ctx, events.Span{Limit: maxDownload - sent}) {
			if err != nil && sent == 0 {
				return err
			}
			if err != nil { // the response has started; abort it so that it does not look complete
				panic(http.ErrAbortHandler)
			}
			x := decodeRecord(rec)
			red.redact(&x)
			if _, err := fmt.Fprintf(w, "%s%s", separator, recordJSON(&x)); err != nil {
				return nil // the client has disconnected
			}
			separator = ",\n"
			sent++
		}
		if sent >= maxDownload {
			break
		}
	}
	if sent == 0 {
		_, _ = w.Write([]byte("["))
	}
	_, _ = w.Write([]byte("\n]\n"))
	return nil
}

func prettyJSON(raw json.RawMessage) string {
	var out bytes.Buffer
	if json.Indent(&out, raw, "", "  ") != nil {
		return string(raw)
	}
	return out.String()
}
