package events

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"
)

// Position orders all events of a log. It is opaque: callers may compare and store positions, but
// must not do arithmetic on them. The zero Position precedes the first event.
type Position uint64

// ID identifies an event permanently. The writer chooses it; see [CommandID].
type ID [16]byte

// Draft is an event that is about to be appended.
type Draft struct {
	ID   ID     // never zero
	Type string // the fact's message name, for example "TaskVerified"
	JSON bool   // whether Data is JSON text; facts are protobuf
	Data []byte // the encoded fact; the log stores these bytes unchanged
	Meta []byte // an encoded Envelope
}

// Record is an event that has been appended. The reader owns its byte slices.
type Record struct {
	Draft
	Stream string
	Rev    uint64 // the index within the stream, from 0
	Pos    Position
	Time   time.Time // the time of the append, in UTC; decisions never read it
	// Shared is the decoded Data, if one reader has decoded it on behalf of several. It must not be
	// modified. Logs leave it nil.
	Shared Fact
}

// Expect is the state that a writer expects a stream to be in. The zero value means that the stream
// does not exist.
type Expect struct {
	kind expectKind
	rev  uint64
}

type expectKind uint8

const (
	expectAbsent expectKind = iota
	expectAt
	expectExists
	expectAny
)

// These expectations carry no revision. Absent requires that the stream does not exist, Exists
// requires that it does, and Any accepts every state.
var (
	Absent = Expect{}
	Exists = Expect{kind: expectExists}
	Any    = Expect{kind: expectAny}
)

// At returns the expectation that the stream's last event has the given revision.
func At(rev uint64) Expect { return Expect{kind: expectAt, rev: rev} }

// Rev returns the expected revision, and whether the expectation names one.
func (e Expect) Rev() (uint64, bool) { return e.rev, e.kind == expectAt }

// Number returns the expectation as the EventStoreDB protocols encode it: a revision, or -1 for
// Absent, -2 for Any and -4 for Exists.
func (e Expect) Number() int64 {
	switch e.kind {
	case expectAt:
		return int64(min(e.rev, math.MaxInt64))
	case expectAbsent:
		return -1
	case expectExists:
		return -4
	default:
		return -2
	}
}

// String returns "absent", "exists", "any", or a revision in the form "at 3".
func (e Expect) String() string {
	switch e.kind {
	case expectAbsent:
		return "absent"
	case expectAt:
		return fmt.Sprintf("at %d", e.rev)
	case expectExists:
		return "exists"
	default:
		return "any"
	}
}

// Appended is the revision and position of the last event of an append.
type Appended struct {
	Rev uint64
	Pos Position
}

// These are the errors that a log returns. Implementations wrap them, so test for them with
// errors.Is.
var (
	ErrConflict    = errors.New("stream is not at the expected revision")
	ErrNotFound    = errors.New("no such stream")
	ErrDeleted     = errors.New("stream was permanently deleted")
	ErrTooLarge    = errors.New("append is too large")
	ErrInvalid     = errors.New("append is malformed")
	ErrUnavailable = errors.New("log is unavailable")
	ErrDenied      = errors.New("access to the log was denied")
	ErrClosed      = errors.New("log is closed")
	ErrUnsupported = errors.New("not supported by this log")
	ErrCorrupt     = errors.New("log is corrupt")
)

// ErrCorruptBlob is the blob store's error for content that does not match its hash. It is declared
// here for the packages that read blobs through an interface.
var ErrCorruptBlob = errors.New("blob does not match its SHA-256")

// Conflict is an ErrConflict with the expected and the actual state of the stream. Got is Absent or
// At(n).
type Conflict struct {
	Stream    string
	Want, Got Expect
}

func (c *Conflict) Error() string {
	return fmt.Sprintf("stream %q: want %v, got %v", c.Stream, c.Want, c.Got)
}

// Is reports whether target is ErrConflict.
func (c *Conflict) Is(target error) bool { return target == ErrConflict }

// Span selects a range of one stream. The zero Span reads forward from the start to the end.
type Span struct {
	From  uint64 // the first revision to yield; ignored if Back is set
	Limit int    // the maximum number of events; 0 means no limit
	Back  bool   // whether to read newest first
}

// Filter restricts a read of the whole log by stream or type. It uses only prefixes, so that every
// backend can evaluate it itself. The zero Filter matches all events except system events, whose
// types begin with "$".
type Filter struct {
	Streams []string
	Types   []string
}

// Tick is one step of a tail. It carries either an event or only an update of the reader's
// position.
type Tick struct {
	Event *Record // owned by the reader; nil if the tick carries only a position
	// Every event up to Pos has been yielded or filtered out. It is safe to checkpoint Pos after
	// handling the tick.
	Pos  Position
	Live bool // whether the tail has reached the end of the log and now follows it
}

// All logs have the same limits, so that an append that one backend accepts is accepted by all.
const (
	MaxAppendBytes  = 1 << 20 // the total [Draft.Size] of one append; the same limit as in EventStoreDB
	MaxAppendNames  = 4 << 20 // bytes of stream and type names in one append; every event stores both
	MaxAppendEvents = 1 << 16
	MaxStreamName   = 1024 // in bytes
	MaxTypeName     = 1024 // in bytes; .NET clients put assembly names and type arguments into type names
)

// Log is an append-only event log with many small streams, one global order and live tails.
//
// The position at which a read of the whole log starts is 0, the position of an event or a tick, or
// any value beyond the head. In a log whose positions are not consecutive, a read from any other value
// either fails with ErrInvalid at once or starts at the next event. It MUST NOT fail with
// ErrUnavailable, because a retry cannot succeed.
//
// Implementations MUST be safe for concurrent use. They share one contract suite (package eventstest).
type Log interface {
	// Append atomically adds events to one stream. When it returns nil, the events MUST be durable
	// and MUST be visible to every later read. If it returns ErrUnavailable or ctx is done, the
	// outcome is unknown: the writer must look for its event IDs at the end of the stream before it
	// makes a new decision.
	//
	// If an append is retried with the same IDs and the same expectation, and the expectation no
	// longer holds because the first attempt succeeded, Append returns the result of the first
	// attempt.
	Append(ctx context.Context, stream string, want Expect, evs ...Draft) (Appended, error)

	// Read yields the events of a stream in the order given by span. If the stream does not exist,
	// it yields ErrNotFound.
	Read(ctx context.Context, stream string, span Span) iter.Seq2[Record, error]

	// ReadAll yields the events after the given position in order. It stops at the position that
	// was the end of the log when the read began.
	ReadAll(ctx context.Context, after Position, f Filter) iter.Seq2[Record, error]

	// Tail yields the events after the given position and then waits for new ones. It ends when ctx
	// is done or an error occurs, and the error is the last value that it yields. One tail MUST NOT
	// skip or repeat an event. It yields only durable events.
	Tail(ctx context.Context, after Position, f Filter) iter.Seq2[Tick, error]

	// Head returns the position of the last durable event.
	Head(ctx context.Context) (Position, error)

	// Delete hides the events of a stream. A later append continues with the next revision.
	Delete(ctx context.Context, stream string, want Expect) error

	// Close makes all calls in flight fail with ErrClosed, and waits for them to return.
	Close() error
}

// Batch is one stream's part of an atomic append. A Batch without events only checks the
// expectation.
type Batch struct {
	Stream string
	Want   Expect
	Events []Draft
}

// Atomic is an optional interface for appending to several streams atomically. Not every log
// implements it, so domain code must be correct without it.
type Atomic interface {
	AppendAll(ctx context.Context, parts ...Batch) ([]Appended, error)
}

// PackStream is the stream in which package blobs lists the content of each pack, so that every
// process can find it. Only administrators of a log may write to a stream whose name begins with "$".
const PackStream = "$shardy-packs"

// MoveStream records how "shardy log copy" has moved a deployment into and out of a log.
const MoveStream = "$shardy-moves"
