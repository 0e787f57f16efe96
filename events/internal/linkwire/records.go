package linkwire

import (
	"math"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// AppendRecord adds a record to the encoded FollowResponse b.
func AppendRecord(b []byte, r *events.Record) []byte {
	created := uint64(r.Time.UnixNano())
	size := nestedSize(eventSize(&r.Draft)) + bytesSize(len(r.Stream)) + numberSize(r.Rev) + numberSize(uint64(r.Pos)) + numberSize(created)
	b = appendHeader(b, 1, size)
	b = appendEvent(b, 1, &r.Draft)
	b = appendBytes(b, 2, r.Stream)
	b = appendNumber(b, 3, r.Rev)
	b = appendNumber(b, 4, uint64(r.Pos))
	return appendNumber(b, 5, created)
}

// ParseRecords decodes a FollowResponse, and appends its records to into.
func ParseRecords(into []events.Record, b []byte) (_ []events.Record, err error) {
	for f := range fields(b, &err) {
		if f.tag != 1<<3|bytesTag {
			continue
		}
		var r events.Record
		if r, err = parseRecord(f.bytes); err == nil {
			into = append(into, r)
		}
	}
	return into, err
}

func parseRecord(b []byte) (r events.Record, err error) {
	var idBytes int
	var created uint64
	for f := range fields(b, &err) {
		switch f.tag {
		case 1<<3 | bytesTag:
			r.Draft, idBytes, err = parseEvent(f.bytes)
		case 2<<3 | bytesTag:
			r.Stream = string(f.bytes)
		case 3<<3 | varintTag:
			r.Rev = f.number
		case 4<<3 | varintTag:
			r.Pos = events.Position(f.number)
		case 5<<3 | varintTag:
			created = f.number
		}
	}
	if err != nil || idBytes != len(r.ID) || r.Stream == "" || r.Type == "" || r.Pos == 0 || max(r.Rev, uint64(r.Pos), created) > math.MaxInt64 {
		return r, ErrMalformed
	}
	r.Time = time.Unix(0, int64(created)).UTC()
	return r, nil
}
