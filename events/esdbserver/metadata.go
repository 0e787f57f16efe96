package esdbserver

import (
	"context"
	"encoding/json"
	"math"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// metadataPrefix, followed by the name of a stream, names its metadata stream. The last event of
// that stream holds the metadata as JSON.
const metadataPrefix = "$$"

// softDeleted is the value of the metadata key $tb ("truncate before") that marks a stream as
// deleted (softdelete.go).
const softDeleted = math.MaxInt64

// visibleRange is the part of a stream that its metadata allows clients to read.
type visibleRange struct {
	first   uint64    // lower revisions are hidden
	since   time.Time // older events are hidden
	deleted bool      // whether the stream is soft-deleted
}

func (w visibleRange) contains(r *events.Record) bool {
	return r.Rev >= w.first && (w.since.IsZero() || !r.Time.Before(w.since))
}

// metadataOf returns the stream that a metadata stream describes. It reports false for any other
// stream.
func metadataOf(stream string) (string, bool) {
	of, ok := strings.CutPrefix(stream, metadataPrefix)
	return of, ok && of != ""
}

type streamMetadata struct {
	MaxCount json.Number     `json:"$maxCount"`
	MaxAge   json.Number     `json:"$maxAge"` // in seconds
	Before   json.Number     `json:"$tb"`
	ACL      json.RawMessage `json:"$acl"`
}

// streamInfo is the parsed metadata of a stream. The zero value describes a stream without
// metadata.
type streamInfo struct {
	exists bool
	rev    uint64 // the revision of the metadata event
	pos    events.Position
	data   []byte
	marked bool // whether $tb is softDeleted

	maxCount uint64
	maxAge   time.Duration
	before   uint64
	acl      acl
}

// parseMetadata parses the limits and the ACL of a stream. Malformed or out-of-range limits are
// ignored.
func parseMetadata(b []byte) (a streamInfo) {
	var m streamMetadata
	if json.Unmarshal(b, &m) != nil {
		// A field of the wrong type must not disable a valid ACL.
		var only struct {
			ACL json.RawMessage `json:"$acl"`
		}
		if json.Unmarshal(b, &only) == nil {
			a.acl = parseACL(only.ACL)
		}
		return a
	}
	if n, err := m.MaxCount.Int64(); err == nil && n > 0 {
		a.maxCount = uint64(n)
	}
	if n, err := m.MaxAge.Int64(); err == nil && n > 0 && n < int64(math.MaxInt64/time.Second) {
		a.maxAge = time.Duration(n) * time.Second
	}
	if n, err := m.Before.Int64(); err == nil && n > 0 {
		a.marked = n == softDeleted
		if !a.marked {
			a.before = uint64(n)
		}
	}
	a.acl = parseACL(m.ACL)
	return a
}

// softDeletes reports whether the last draft is metadata that marks the stream as deleted.
func softDeletes(drafts []events.Draft) bool {
	d := drafts[len(drafts)-1]
	return d.Type == typeMetadata && parseMetadata(d.Data).marked
}

// streamInfo reads the metadata of a stream.
func (s *streamStore) streamInfo(ctx context.Context, stream string) (a streamInfo, err error) {
	if len(stream)+len(metadataPrefix) > events.MaxStreamName {
		return a, nil
	}
	r, found, err := logread.Deletable(s.log, metadataPrefix+stream).Last(ctx)
	if !found || r.Type != typeMetadata {
		return a, err
	}
	a = parseMetadata(r.Data)
	a.exists = true
	a.rev = r.Rev
	a.pos = r.Pos
	a.data = r.Data
	return a, nil
}

// visibleRange returns the readable part of a stream. As in EventStoreDB, only the last event of a
// metadata stream is readable.
func (s *streamStore) visibleRange(ctx context.Context, stream string) (w visibleRange, err error) {
	if _, ok := metadataOf(stream); ok {
		w.first, _, err = s.lastRevision(ctx, stream)
		return w, err
	}
	a, err := s.streamInfo(ctx, stream)
	if err != nil {
		return w, err
	}
	w.first = a.before
	if a.marked {
		st, err := s.streamState(ctx, stream)
		if err != nil {
			return w, err
		}
		a = st.meta
		w.first = st.first
		w.deleted = st.deleted
	}
	if a.maxAge > 0 {
		w.since = time.Now().Add(-a.maxAge)
	}
	if a.maxCount > 0 {
		last, _, err := s.lastRevision(ctx, stream)
		if err != nil {
			return w, err
		}
		if last+1 > a.maxCount {
			w.first = max(w.first, last+1-a.maxCount)
		}
	}
	return w, nil
}

// lastRevision returns the revision of the last event of a stream, and whether there is one.
func (s *streamStore) lastRevision(ctx context.Context, stream string) (rev uint64, ok bool, err error) {
	last, ok, err := logread.Optional(s.log, stream).Last(ctx)
	return last.Rev, ok, err
}
