package esdbserver

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// A stream's metadata is the last event of the stream named after it with this prefix, as JSON.
const metadataPrefix = "$$"

// softDeleted is how metadata says that a stream is deleted. The log itself deletes it too, so that for reading this
// says nothing more.
const softDeleted = math.MaxInt64

// window is what the metadata leaves of a stream.
type visibleRange struct {
	first uint64    // revisions below are out of sight
	since time.Time // so is what is older
}

func (w visibleRange) contains(r *events.Record) bool {
	return r.Rev >= w.first && (w.since.IsZero() || !r.Time.Before(w.since))
}

// metadataOf returns whose metadata a stream holds.
func metadataOf(stream string) (string, bool) {
	of, ok := strings.CutPrefix(stream, metadataPrefix)
	return of, ok && of != ""
}

type streamMetadata struct {
	MaxCount json.Number     `json:"$maxCount"`
	MaxAge   json.Number     `json:"$maxAge"` // seconds
	Before   json.Number     `json:"$tb"`
	ACL      json.RawMessage `json:"$acl"`
}

// about is what a stream's metadata says. The zero value is that of a stream without any.
type streamInfo struct {
	exists  bool
	rev     uint64 // of the metadata
	data    []byte
	deleted bool // softly

	maxCount uint64
	maxAge   time.Duration
	before   uint64
	acl      acl
}

// parseMetadata reads what bounds a stream and who may use it. What is no metadata bounds nothing, and neither do
// values out of range.
func parseMetadata(b []byte) (a streamInfo) {
	var m streamMetadata
	if json.Unmarshal(b, &m) != nil {
		// A value of the wrong kind must not open a stream whose list of those who may use it is sound.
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
		if a.deleted = n == softDeleted; !a.deleted {
			a.before = uint64(n)
		}
	}
	a.acl = parseACL(m.ACL)
	return a
}

// softDeletes reports whether the last of the drafts says that the stream is deleted.
func softDeletes(drafts []events.Draft) bool {
	d := drafts[len(drafts)-1]
	return d.Type == typeMetadata && parseMetadata(d.Data).deleted
}

// about looks up a stream's metadata.
func (s *Server) streamInfo(ctx context.Context, stream string) (a streamInfo, err error) {
	if len(stream)+len(metadataPrefix) > events.MaxStreamName {
		return a, nil
	}
	for r, err := range s.log.Read(ctx, metadataPrefix+stream, events.Span{Back: true, Limit: 1}) {
		if errors.Is(err, events.ErrNotFound) || errors.Is(err, events.ErrDeleted) {
			return a, nil
		}
		if err != nil {
			return a, err
		}
		if r.Type == typeMetadata {
			a = parseMetadata(r.Data)
			a.exists, a.rev, a.data = true, r.Rev, r.Data
		}
	}
	return a, nil
}

// window looks up what may be read of a stream. Of metadata itself only the last is seen, as with EventStoreDB.
func (s *Server) visibleRange(ctx context.Context, stream string) (w visibleRange, err error) {
	if _, ok := metadataOf(stream); ok {
		w.first, _, err = s.lastRevision(ctx, stream)
		return w, err
	}
	a, err := s.streamInfo(ctx, stream)
	if err != nil {
		return w, err
	}
	w.first = a.before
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

// last returns the revision of a stream's last event, and whether there is one.
func (s *Server) lastRevision(ctx context.Context, stream string) (rev uint64, ok bool, err error) {
	for r, err := range s.log.Read(ctx, stream, events.Span{Back: true, Limit: 1}) {
		if errors.Is(err, events.ErrNotFound) {
			return 0, false, nil
		}
		if err != nil {
			return 0, false, err
		}
		rev, ok = r.Rev, true
	}
	return rev, ok, nil
}
