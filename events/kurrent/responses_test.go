package kurrent

import (
	"errors"
	"math"
	"testing"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
)

type (
	batchResp = streams.BatchAppendResp
	batchGood = streams.BatchAppendResp_Success
)

func packed(t *testing.T, m proto.Message) []*anypb.Any {
	t.Helper()
	a, err := anypb.New(m)
	if err != nil {
		t.Fatal(err)
	}
	return []*anypb.Any{a}
}

// TestBatchAppendResponses checks that only a response with a valid revision counts as a success.
func TestBatchAppendResponses(t *testing.T) {
	good := func(s *batchGood) *batchResp {
		return &batchResp{Result: &streams.BatchAppendResp_Success_{Success: s}}
	}
	bad := func(code int32, text string, details ...*anypb.Any) *batchResp {
		return &batchResp{Result: &streams.BatchAppendResp_Error{Error: &spb.Status{Code: code, Message: text, Details: details}}}
	}
	at := func(rev uint64) *streams.BatchAppendResp_Success_CurrentRevision {
		return &streams.BatchAppendResp_Success_CurrentRevision{CurrentRevision: rev}
	}
	position := func(pos uint64) *streams.BatchAppendResp_Success_Position {
		return &streams.BatchAppendResp_Success_Position{Position: &shared.AllStreamPosition{CommitPosition: pos}}
	}
	var dialErr *noPositionError
	for name, c := range map[string]struct {
		resp *batchResp
		want error
	}{
		"not ready, as during an election":     {bad(0, "Server Is Not Ready", packed(t, &emptypb.Empty{})...), events.ErrUnavailable},
		"not ready, without a detail":          {bad(0, "Server Is Not Ready"), events.ErrUnavailable},
		"error without a message":              {bad(0, ""), events.ErrUnavailable},
		"an unknown code":                      {bad(99, "?"), events.ErrUnavailable},
		"not found, without a stream":          {bad(5, "no leader info"), events.ErrUnavailable},
		"timeout":                              {bad(4, "Timeout", packed(t, &shared.Timeout{})...), events.ErrUnavailable},
		"access denied":                        {bad(7, "no", packed(t, &shared.AccessDenied{})...), events.ErrDenied},
		"tombstoned stream":                    {bad(9, "", packed(t, &shared.StreamDeleted{})...), events.ErrDeleted},
		"conflict without the actual revision": {bad(9, "", packed(t, &shared.WrongExpectedVersion{})...), errConflictUnknownState},
		"nothing":                              {&batchResp{}, events.ErrUnavailable},
		"an empty success":                     {good(&batchGood{}), events.ErrUnavailable},
		"a success without events": {
			good(&batchGood{CurrentRevisionOption: &streams.BatchAppendResp_Success_NoStream{}, PositionOption: position(7)}), events.ErrUnavailable,
		},
		"revision out of range": {good(&batchGood{CurrentRevisionOption: at(math.MaxUint64), PositionOption: position(7)}), events.ErrUnavailable},
		"response for another stream": {
			&batchResp{StreamIdentifier: &shared.StreamIdentifier{StreamName: []byte("other")}, Result: good(&batchGood{CurrentRevisionOption: at(1), PositionOption: position(7)}).Result},
			events.ErrUnavailable,
		},
		"a success": {good(&batchGood{CurrentRevisionOption: at(1), PositionOption: position(7)}), nil},
	} {
		p := batchAppend{stream: "s", want: events.Any}
		got := p.parseResponse(c.resp)
		if !errors.Is(got.err, c.want) || c.want == nil && got.at != (events.Appended{Rev: 1, Pos: 7}) {
			t.Errorf("%s: %+v, want %v", name, got, c.want)
		}
	}
	for name, position := range map[string]*streams.BatchAppendResp_Success_Position{"position 0": position(0), "position out of range": position(math.MaxUint64)} {
		p := batchAppend{stream: "s"}
		if got := p.parseResponse(good(&batchGood{CurrentRevisionOption: at(3), PositionOption: position})); !errors.As(got.err, &dialErr) || dialErr.rev != 3 {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// TestReadResponses checks that every event is either returned or reported as an error.
func TestReadResponses(t *testing.T) {
	event := func(stream string, pos uint64) *streams.ReadResp {
		e := sent(events.Draft{ID: events.ID{1}, Type: "T"})
		e.Event.StreamIdentifier = &shared.StreamIdentifier{StreamName: []byte(stream)}
		e.Event.CommitPosition = pos
		return &streams.ReadResp{Content: &streams.ReadResp_Event{Event: e}}
	}
	unknown := &streams.ReadResp{}
	unknown.ProtoReflect().SetUnknown([]byte("\xfa\x01\x00")) // field 31
	missing := &streams.ReadResp{Content: &streams.ReadResp_StreamNotFound_{}}
	for name, c := range map[string]struct {
		resp   *streams.ReadResp
		stream string
		ok     bool
		want   error
	}{
		"an event":                               {event("s", 7), "s", true, nil},
		"an event of the log":                    {event("s", 7), "", true, nil},
		"an event of another stream":             {event("x", 7), "s", false, events.ErrCorrupt},
		"an event of an old server":              {event("s", math.MaxUint64), "s", true, nil},
		"an event of the log without a position": {event("s", math.MaxUint64), "", false, events.ErrCorrupt},
		"nothing":                                {&streams.ReadResp{}, "s", false, events.ErrUnavailable},
		"unknown kind of response":               {unknown, "s", false, nil},
		"caught-up notification":                 {&streams.ReadResp{Content: &streams.ReadResp_CaughtUp_{}}, "", false, nil},
		"no such stream":                         {missing, "s", false, events.ErrNotFound},
		"no such log":                            {missing, "", false, events.ErrUnavailable},
	} {
		r, ok, err := parseReadResponse(c.resp, c.stream)
		if ok != c.ok || !errors.Is(err, c.want) || ok && r.Type != "T" {
			t.Errorf("%s: %+v, %v, %v", name, r, ok, err)
		}
	}
	f := newFeed(&Log{opts: Options{}.withDefaults(), linked: true})
	f.window.Reset(5)
	beyond := &streams.ReadResp{Content: &streams.ReadResp_Checkpoint_{Checkpoint: &streams.ReadResp_Checkpoint{CommitPosition: math.MaxUint64}}}
	if err := f.handleResponse(t.Context(), beyond); !errors.Is(err, events.ErrUnavailable) || f.window.End() != 5 {
		t.Errorf("checkpoint out of range: got %v, and the feed is at %d", err, f.window.End())
	}
}

func TestAnEventAtTheLatestCheckpointIsNotSkipped(t *testing.T) {
	f := newFeed(&Log{opts: Options{}.withDefaults(), linked: true})
	f.window.Reset(5)
	f.started = true
	for _, at := range []uint64{7, 9} {
		checkpoint := &streams.ReadResp_Checkpoint{CommitPosition: at}
		if err := f.handleResponse(t.Context(), &streams.ReadResp{Content: &streams.ReadResp_Checkpoint_{Checkpoint: checkpoint}}); err != nil {
			t.Fatal(err)
		}
	}
	if end := f.window.End(); end != 7 {
		t.Errorf("the feed is at %d, want the earlier checkpoint", end)
	}
	f.store(events.Record{Pos: 9})
	if got, _ := f.read(7, make([]events.Record, 0, 2)); len(got) != 1 {
		t.Errorf("a tail gets %d events, want the one at the checkpoint", len(got))
	}
}
