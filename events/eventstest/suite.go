// Package eventstest supports tests that involve an event log. [Run] is the conformance suite that
// every backend must pass; it tests the contract of [events.Log], not a backend's implementation.
// [RunShared] runs it on a log that others use too.
// [Faults] injects failures into a log, and [AheadLog] simulates delayed syncs.
//
// Only tests may import this package.
//
// This package is not offered to other programs, and may change in any release.
package eventstest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// waitTimeout limits every wait for something that must happen.
const waitTimeout = 2 * time.Minute

type testCase struct {
	name string
	run  func(t *testing.T, l events.Log)
}

// streamCases touch nothing but the streams that they name.
var streamCases = []testCase{
	{"appends events and reads them back", testAppend},
	{"enforces expected revisions", testExpectations},
	{"returns the original result for a repeated append", testRepeat},
	{"reads the requested span", testSpans},
	{"filters by prefix", testFilters},
	{"rejects malformed or oversized input", testLimits},
	{"shares no buffers with callers", testBuffersAreCopied},
	{"deletes and recreates a stream", testDelete},
	{"tails from history to live without gaps or duplicates", testTailCatchUp},
	{"reports the progress of a filtered tail", testFilteredProgress},
	{"honours context cancellation", testContext},
	{"interrupts calls in progress when closed", testClose},
	{"reads the whole log backwards", testBackward},
	{"accepts any position without reporting an outage", testPositions},
	{"agrees with a model", testModel},
}

// extensionCases test the optional interfaces that a log on EventStoreDB lacks.
var extensionCases = []testCase{
	{"appends to several streams atomically", testAtomic},
	{"stages blobs", testStager},
	{"erases blobs", testEraser},
	{"erases blobs in steps", testPurger},
	{"tombstones a stream", testTombstoner},
	{"drops history", testDropper},
}

// Run runs the conformance suite. Each subtest calls open for an empty log and closes the log
// afterwards. The optional interfaces are tested if the log implements them.
func Run(t *testing.T, open func(t *testing.T) events.Log) {
	runCases(t, slices.Concat(streamCases, extensionCases), open)
}

func runCases(t *testing.T, cases []testCase, open func(t *testing.T) events.Log) {
	for _, s := range cases {
		t.Run(s.name, func(t *testing.T) {
			l := open(t)
			defer func() {
				if err := l.Close(); err != nil {
					t.Errorf("close: %v", err)
				}
			}()
			s.run(t, l)
		})
	}
}

var lastID atomic.Uint64

// NewID returns an event ID that is unique within this process.
func NewID() events.ID {
	id := events.ID{0xee}
	binary.BigEndian.PutUint64(id[8:], lastID.Add(1))
	return id
}

// Draft returns an event of the given type with a new ID.
func Draft(typ string) events.Draft {
	return events.Draft{ID: NewID(), Type: typ, Data: []byte("data of " + typ), Meta: []byte("meta of " + typ)}
}

func timeoutCtx(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	t.Cleanup(cancel)
	return ctx
}

// mustAppend appends events and fails the test on error.
func mustAppend(t *testing.T, l events.Log, stream string, want events.Expect, evs ...events.Draft) events.Appended {
	t.Helper()
	got, err := l.Append(timeoutCtx(t), stream, want, evs...)
	if err != nil {
		t.Fatalf("append to %s: %v", stream, err)
	}
	return got
}

// readStream returns the records of a span of a stream.
func readStream(t *testing.T, l events.Log, name string, span events.Span) ([]events.Record, error) {
	t.Helper()
	var got []events.Record
	for r, err := range l.Read(timeoutCtx(t), name, span) {
		if err != nil {
			return got, err
		}
		got = append(got, r)
	}
	return got, nil
}

func readAll(t *testing.T, l events.Log, after events.Position, f events.Filter) []events.Record {
	t.Helper()
	var got []events.Record
	for r, err := range l.ReadAll(timeoutCtx(t), after, f) {
		if err != nil {
			t.Fatalf("read all: %v", err)
		}
		got = append(got, r)
	}
	return got
}

// types formats the type and revision of each record, as in "A0 B1".
func types(rs []events.Record) string {
	var s strings.Builder
	for i, r := range rs {
		if i > 0 {
			s.WriteString(" ")
		}
		s.WriteString(fmt.Sprint(r.Type, r.Rev))
	}
	return s.String()
}

func wantErr(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: got error %v, want %v", what, err, want)
	}
}
