package kurrent

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
)

// These are keys and values of an event's system metadata.
const (
	keyType        = "type"
	keyContentType = "content-type"
	keyCreated     = "created"
)

func systemMetadata(d *events.Draft) map[string]string {
	return map[string]string{keyType: d.Type, keyContentType: linkwire.ContentType(d.JSON)}
}

func uuid(id events.ID) *shared.UUID {
	return &shared.UUID{Value: &shared.UUID_Structured_{Structured: &shared.UUID_Structured{
		MostSignificantBits:  int64(binary.BigEndian.Uint64(id[:8])),
		LeastSignificantBits: int64(binary.BigEndian.Uint64(id[8:])),
	}}}
}

func parseUUID(u *shared.UUID) (id events.ID, err error) {
	switch v := u.GetValue().(type) {
	case *shared.UUID_Structured_:
		binary.BigEndian.PutUint64(id[:8], uint64(v.Structured.GetMostSignificantBits()))
		binary.BigEndian.PutUint64(id[8:], uint64(v.Structured.GetLeastSignificantBits()))
		return id, nil
	case *shared.UUID_String_:
		b, err := hex.DecodeString(strings.ReplaceAll(v.String_, "-", ""))
		if err != nil || len(b) != len(id) {
			return id, malformed("the invalid ID %.40q", v.String_)
		}
		return events.ID(b), nil
	default:
		return id, malformed("no id")
	}
}

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: the server sent an event with %s", events.ErrCorrupt, fmt.Sprintf(format, args...))
}

// parseReadResponse extracts the event from a response to a read of one stream, or of the whole log
// if stream is empty. For other kinds of response it reports false. An empty response is an error.
// So is an event without a position or from the wrong stream, which would otherwise be lost
// silently.
func parseReadResponse(resp *streams.ReadResp, stream string) (r events.Record, ok bool, err error) {
	switch v := resp.GetContent().(type) {
	case *streams.ReadResp_Event:
		if r, err = parseRecord(v.Event); err != nil {
			return r, false, err
		}
		if stream == "" && r.Pos == 0 {
			return r, false, malformed("no position")
		}
		if stream != "" && r.Stream != stream {
			return r, false, malformed("the wrong stream name %.40q", r.Stream)
		}
		return r, true, nil
	case *streams.ReadResp_StreamNotFound_:
		if stream == "" {
			return r, false, unavailable("the server reported \"stream not found\" for a read of the whole log")
		}
		return r, false, events.ErrNotFound
	case nil:
		// A response with unknown fields is of a kind that only newer servers send, and is ignored.
		if len(resp.ProtoReflect().GetUnknown()) == 0 {
			return r, false, unavailable("the server sent an empty response")
		}
	}
	return r, false, nil
}

// parseRecord converts an event from the server's format. A link event is returned as it is, and
// not resolved.
func parseRecord(e *streams.ReadResp_ReadEvent) (events.Record, error) {
	w := e.GetLink()
	if w == nil {
		w = e.GetEvent()
	}
	if w == nil {
		return events.Record{}, malformed("no content")
	}
	id, err := parseUUID(w.GetId())
	if err != nil {
		return events.Record{}, err
	}
	stream, meta := string(w.GetStreamIdentifier().GetStreamName()), w.GetMetadata()
	if stream == "" || meta[keyType] == "" {
		return events.Record{}, malformed("no stream or no type")
	}
	// The creation time is in units of 100 ns since 1970.
	ticks, err := strconv.ParseInt(meta[keyCreated], 10, 64)
	if err != nil || ticks < 0 || ticks > math.MaxInt64/100 {
		return events.Record{}, malformed("the invalid date %.40q", meta[keyCreated])
	}
	if w.GetStreamRevision() > maxRev && meta[keyType] != tombstoneType { // A tombstone has a special revision.
		return events.Record{}, malformed("an invalid revision")
	}
	pos := w.GetCommitPosition()
	if pos > maxRev { // Old servers do not report the position when a single stream is read.
		pos = 0
	}
	return events.Record{
		Draft: events.Draft{
			ID: id, Type: meta[keyType], JSON: meta[keyContentType] == linkwire.JSONContent,
			Data: w.GetData(), Meta: w.GetCustomMetadata(),
		},
		Stream: stream, Rev: min(w.GetStreamRevision(), maxRev), Pos: events.Position(pos),
		Time: time.Unix(ticks/1e7, ticks%1e7*100).UTC(),
	}, nil
}
