package storage

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/gateway/written"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// MaxFileBytes limits the size of the files that describe a data directory.
const MaxFileBytes = 1 << 20

// ID is the identity of a deployment.
type ID [16]byte

// String returns the id in hexadecimal.
func (id ID) String() string { return hex.EncodeToString(id[:]) }

func (id ID) isZero() bool { return id == ID{} }

func parseID(text string) (ID, error) {
	b, err := hex.DecodeString(strings.TrimSpace(text))
	if err != nil || len(b) != len(ID{}) || ID(b).isZero() {
		return ID{}, fmt.Errorf("%.40q is not an id of 32 hexadecimal digits", text)
	}
	return ID(b), nil
}

const (
	dirRecordFile = "deployment.json"
	// These are the names of the bucket's markers, the small files that it holds besides blobs. The
	// identity is written once, and the often rewritten bookmark is in a separate marker, so that a
	// routine write can never give the identity to the wrong bucket.
	bucketIDMarker     = "deployment-id"
	bucketRecordMarker = "deployment-last-event.json"
	inMemoryMarker     = "deployment-none"
	claimPrefix        = "deployment-claim-"
)

// A record names the deployment that a store belongs to, and an event that the deployment's log
// must contain unless it was dropped.
type record struct {
	ID   ID
	Last events.Bookmark
	// Drops is the number of the log's latest drop at a time when the log had the event, and AtUs is the time of the
	// event's append. Both are 0 in the files of releases that drop nothing.
	Drops uint64
	AtUs  int64
}

// mayBeDropped reports whether a log with the given horizon, which may be nil, can have dropped the event.
//
// A copy that ends before the event has no later drop, whatever the clocks say. If such a copy has been used since, it
// is still recognised until its horizon passes the time of the event.
func (r record) mayBeDropped(horizon *eventv1.HistoryBase) bool {
	return horizon.GetNumber() > r.Drops && horizon.GetBeforeUs() >= r.AtUs
}

// recordOf returns the record for an event of the log. It fails with events.ErrDropped if the log no longer has it.
func (s Stores) recordOf(ctx context.Context, id ID, last events.Bookmark) (record, error) {
	horizon, err := logread.Horizon(ctx, s.Log)
	if err != nil {
		return record{}, err
	}
	// The event is read after the horizon, so none of those drops has removed it.
	r, _, err := logread.Optional(s.Log, last.Stream).At(ctx, last.Rev)
	if err == nil && r.Bookmark(r.Stream, r.Rev) != last {
		err = events.ErrDropped
	}
	return record{ID: id, Last: last, Drops: horizon.GetNumber(), AtUs: r.Time.UnixMicro()}, err
}

type recordJSON struct {
	Deployment string `json:"deployment"`
	Stream     string `json:"stream"`
	Revision   uint64 `json:"revision"`
	Event      string `json:"event"`
	Checksum   uint32 `json:"checksum"`
	Drops      uint64 `json:"drops,omitempty"`
	AtUs       int64  `json:"at_us,omitempty"`
}

func (r record) encode() []byte {
	data, _ := json.Marshal(recordJSON{ // cannot fail
		Deployment: r.ID.String(),
		Stream:     r.Last.Stream,
		Revision:   r.Last.Rev,
		Event:      ID(r.Last.ID).String(),
		Checksum:   r.Last.Checksum,
		Drops:      r.Drops,
		AtUs:       r.AtUs,
	})
	return append(data, '\n')
}

func parseRecord(data []byte) (record, error) {
	var j recordJSON
	if err := json.Unmarshal(data, &j); err != nil {
		return record{}, err
	}
	id, idErr := parseID(j.Deployment)
	event, eventErr := parseID(j.Event)
	last := events.Bookmark{Stream: j.Stream, Rev: j.Revision, ID: events.ID(event), Checksum: j.Checksum}
	return record{ID: id, Last: last, Drops: j.Drops, AtUs: j.AtUs}, errors.Join(idErr, eventErr, events.CheckStream(j.Stream))
}

func damaged(name string, err error) error {
	return fmt.Errorf("%s is damaged: %v. Remove it and run `shardy log adopt`", name, err)
}

// readDir returns the record of a data directory, or the zero record.
func readDir(dir string) (record, error) {
	if dir == "" {
		return record{}, nil
	}
	name := filepath.Join(dir, dirRecordFile)
	data, err := written.File(name, MaxFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return record{}, nil
	}
	if err != nil {
		return record{}, err
	}
	r, err := parseRecord(data)
	if err != nil {
		return record{}, damaged(name, err)
	}
	return r, nil
}

func writeDir(dir string, r record) error {
	return durable.Replace(filepath.Join(dir, dirRecordFile), r.encode())
}

// readMarker reads and parses a marker, a small named file in the bucket. It returns the zero value
// if the marker does not exist or bucket is nil.
func readMarker[T any](ctx context.Context, bucket *blobs.Store, name string, parse func([]byte) (T, error)) (none T, _ error) {
	if bucket == nil {
		return none, nil
	}
	data, err := bucket.ReadMarker(ctx, name)
	if errors.Is(err, blobs.ErrNotFound) {
		return none, nil
	}
	if err != nil {
		return none, err
	}
	v, err := parse(data)
	if err != nil {
		return none, damaged("the file "+name+" in the blob store", err)
	}
	return v, nil
}

func (s Stores) bucketID(ctx context.Context) (ID, error) {
	return readMarker(ctx, s.Bucket, bucketIDMarker, func(data []byte) (ID, error) { return parseID(string(data)) })
}

func (s Stores) bucketRecord(ctx context.Context) (record, error) {
	return readMarker(ctx, s.Bucket, bucketRecordMarker, parseRecord)
}

func (s Stores) hasClaim(ctx context.Context, id ID) (bool, error) {
	return readMarker(ctx, s.Bucket, claimPrefix+id.String(), func([]byte) (bool, error) { return true, nil })
}

func (id ID) marker() []byte { return []byte(id.String() + "\n") }

func (s Stores) writeBucketID(ctx context.Context, id ID) error {
	return s.Bucket.WriteMarker(ctx, bucketIDMarker, id.marker())
}

func (s Stores) writeBucketRecord(ctx context.Context, r record) error {
	return s.Bucket.WriteMarker(ctx, bucketRecordMarker, r.encode())
}

func (s Stores) writeClaim(ctx context.Context, id ID) error {
	if s.Bucket == nil {
		return nil
	}
	return s.Bucket.WriteMarker(ctx, claimPrefix+id.String(), id.marker())
}

func (s Stores) deleteClaim(ctx context.Context, id ID) error {
	if s.Bucket == nil {
		return nil
	}
	return s.Bucket.DeleteMarker(ctx, claimPrefix+id.String())
}
