package esdbserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestRecordedAnswers compares the server's answers with those of EventStoreDB 24.10.14. Each line
// of testdata/recorded.jsonl is the history of one stream, as pairs of a call and the answer that
// EventStoreDB gave. The histories were chosen from 300 random ones to cover each kind of call and
// answer in each state of a stream. An append names its batch, its number of events and its
// expectation; appends of the same batch have the same event IDs.
func TestRecordedAnswers(t *testing.T) {
	soaktest.SkipShort(t)
	text, err := os.ReadFile("testdata/recorded.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	pebble, err := pebblelog.Open(t.TempDir(), pebblelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	type notAtomic struct {
		events.Log
		events.Tombstoner
	}
	plain := memlog.New()
	for name, log := range map[string]events.Log{"memlog": memlog.New(), "pebblelog": pebble, "not atomic": notAtomic{plain, plain}} {
		t.Run(name, func(t *testing.T) {
			_, addr := serve(t, log, Config{})
			c, ctx := dial(t, "esdb://"+addr+"?tls=false"), testContext(t)
			for n, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
				var steps [][2]any
				if err := json.Unmarshal([]byte(line), &steps); err != nil {
					t.Fatal(err)
				}
				h := history{c: c, stream: fmt.Sprint("s-", n), batches: map[any][]esdb.EventData{}}
				for i, step := range steps {
					if got := h.answer(ctx, step[0].([]any)); got != fmt.Sprint(step[1]) {
						t.Errorf("line %d: %v: the last answer was %s", n+1, steps[:i+1], got)
						break
					}
				}
			}
		})
	}
}

// history makes the recorded calls on one stream.
type history struct {
	c       *esdb.Client
	stream  string
	batches map[any][]esdb.EventData
}

// answer makes a call, and returns its result in the words of the recording.
func (h *history) answer(ctx context.Context, call []any) string {
	got, err := h.call(ctx, call[0].(string), call[1:])
	switch {
	case err == nil:
		return fmt.Sprint(got)
	case code(err) == esdb.ErrorCodeStreamDeleted:
		return "stream-deleted"
	case code(err) == esdb.ErrorCodeResourceNotFound:
		return "stream-not-found"
	case code(err) == esdb.ErrorCodeWrongExpectedVersion || strings.Contains(err.Error(), "WrongExpectedVersion"):
		return "wrong-expected-version"
	}
	return err.Error()
}

func (h *history) call(ctx context.Context, name string, args []any) (_ any, err error) {
	switch name {
	case "append":
		for len(h.batches[args[0]]) < int(args[1].(float64)) {
			h.batches[args[0]] = append(h.batches[args[0]], event("E", `{}`))
		}
		got, err := h.c.AppendToStream(ctx, h.stream, esdb.AppendToStreamOptions{ExpectedRevision: recordedExpectation(args[2])}, h.batches[args[0]]...)
		if err != nil {
			return nil, err
		}
		return got.NextExpectedVersion, nil
	case "read":
		return h.read(ctx, args[0] == "backwards", args[1])
	case "delete":
		_, err = h.c.DeleteStream(ctx, h.stream, esdb.DeleteStreamOptions{ExpectedRevision: recordedExpectation(args[0])})
	case "tombstone":
		_, err = h.c.TombstoneStream(ctx, h.stream, esdb.TombstoneStreamOptions{ExpectedRevision: recordedExpectation(args[0])})
	case "setMetadata":
		var m esdb.StreamMetadata
		for key, n := range args[0].(map[string]any) {
			map[string]func(uint64){"maxCount": m.SetMaxCount, "truncateBefore": m.SetTruncateBefore}[key](uint64(n.(float64)))
		}
		_, err = h.c.SetStreamMetadata(ctx, h.stream, esdb.AppendToStreamOptions{ExpectedRevision: esdb.Any{}}, m)
	default:
		err = fmt.Errorf("unknown call %q", name)
	}
	return "ok", err
}

// read returns the revisions that a read yields.
func (h *history) read(ctx context.Context, back bool, from any) (revs []uint64, err error) {
	o := esdb.ReadStreamOptions{From: map[any]esdb.StreamPosition{"start": esdb.Start{}, "end": esdb.End{}}[from]}
	if rev, ok := from.(float64); ok {
		o.From = esdb.Revision(uint64(rev))
	}
	if back {
		o.Direction = esdb.Backwards
	}
	rs, err := h.c.ReadStream(ctx, h.stream, o, 100)
	if err != nil {
		return nil, err
	}
	defer rs.Close()
	for {
		e, err := rs.Recv()
		if errors.Is(err, io.EOF) {
			return revs, nil
		}
		if err != nil {
			return nil, err
		}
		revs = append(revs, e.Event.EventNumber)
	}
}

func recordedExpectation(v any) esdb.ExpectedRevision {
	if rev, ok := v.(float64); ok {
		return esdb.Revision(uint64(rev))
	}
	return map[any]esdb.ExpectedRevision{"any": esdb.Any{}, "no_stream": esdb.NoStream{}, "stream_exists": esdb.StreamExists{}}[v]
}
