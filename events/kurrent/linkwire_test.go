package kurrent

import (
	"bytes"
	"reflect"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
)

// These tests compare package linkwire with the generated code of EventStoreDB's own client.

func TestBatchMessagesMatchTheOfficialSchema(t *testing.T) {
	drafts := []events.Draft{
		{ID: events.ID{0xff, 15: 1}, Type: "A", JSON: true, Data: bytes.Repeat([]byte{1}, messageBytes/2), Meta: []byte("m")},
		{Type: "B"},
		{ID: events.ID{7: 1}, Type: "C", Data: bytes.Repeat([]byte{2}, messageBytes/2)},
	}
	var proposed []*streams.BatchAppendReq_ProposedMessage
	for _, d := range drafts {
		proposed = append(proposed, &streams.BatchAppendReq_ProposedMessage{Id: uuid(d.ID), Metadata: systemMetadata(&d), CustomMetadata: d.Meta, Data: d.Data})
	}
	for want, options := range map[events.Expect]*streams.BatchAppendReq_Options{
		events.At(0):   {ExpectedStreamPosition: &streams.BatchAppendReq_Options_StreamPosition{}},
		events.At(300): {ExpectedStreamPosition: &streams.BatchAppendReq_Options_StreamPosition{StreamPosition: 300}},
		events.Absent:  {ExpectedStreamPosition: &streams.BatchAppendReq_Options_NoStream{NoStream: &emptypb.Empty{}}},
		events.Exists:  {ExpectedStreamPosition: &streams.BatchAppendReq_Options_StreamExists{StreamExists: &emptypb.Empty{}}},
		events.Any:     {ExpectedStreamPosition: &streams.BatchAppendReq_Options_Any{Any: &emptypb.Empty{}}},
	} {
		const timeout = 2500 * time.Millisecond
		options.StreamIdentifier = &shared.StreamIdentifier{StreamName: []byte("job-1")}
		options.DeadlineOption = &streams.BatchAppendReq_Options_Deadline{Deadline: durationpb.New(timeout)}
		id := uuid(correlationID(9))
		official := []*streams.BatchAppendReq{
			{CorrelationId: id, Options: options, ProposedMessages: proposed[:2]}, {CorrelationId: id, ProposedMessages: proposed[2:], IsFinal: true},
		}
		if !slices.EqualFunc(batchMessages(9, timeout, "job-1", want, drafts), official, func(b []byte, m *streams.BatchAppendReq) bool {
			var got streams.BatchAppendReq
			return proto.Unmarshal(b, &got) == nil && proto.Equal(&got, m)
		}) {
			t.Errorf("the messages differ for the expectation %v", want)
		}
	}
}

// addUsual adds a response to the corpus, which linkwire must not leave to the generated code. The
// fields of a server's response are in the order of their numbers, as the parts are here.
func addUsual(f *testing.F, accepts func([]byte) bool, parts ...proto.Message) {
	var b []byte
	for _, m := range parts {
		var err error
		if b, err = (proto.MarshalOptions{}).MarshalAppend(b, m); err != nil {
			f.Fatal(err)
		}
	}
	if !accepts(b) {
		f.Fatalf("the usual response %x is not recognised", b)
	}
	f.Add(b)
}

func FuzzReadEventMatchesTheOfficialSchema(f *testing.F) {
	event := sent(events.Draft{ID: events.ID{0xff, 15: 1}, Type: "T", JSON: true, Data: []byte("{}"), Meta: []byte("m")})
	event.Position = &streams.ReadResp_ReadEvent_CommitPosition{CommitPosition: 42}
	addUsual(f, func(b []byte) bool { _, ok := linkwire.ParseReadEvent(b); return ok }, &streams.ReadResp{Content: &streams.ReadResp_Event{Event: event}})
	f.Fuzz(func(t *testing.T, b []byte) {
		got, ok := linkwire.ParseReadEvent(b)
		if !ok {
			return
		}
		var resp streams.ReadResp
		if err := proto.Unmarshal(b, &resp); err != nil {
			t.Fatal(err)
		}
		want, _, err := parseReadResponse(&resp, "")
		same := bytes.Equal(got.Data, want.Data) && bytes.Equal(got.Meta, want.Meta)
		if got.Data, got.Meta = want.Data, want.Meta; err != nil || !same || !reflect.DeepEqual(got, want) {
			t.Errorf("decoded %+v, want %+v, %v", got, want, err)
		}
	})
}

func FuzzBatchSuccessMatchesTheOfficialSchema(f *testing.F) {
	addUsual(f, func(b []byte) bool { _, ok := linkwire.ParseBatchSuccess(b); return ok },
		&streams.BatchAppendResp{CorrelationId: uuid(correlationID(9)), Result: &streams.BatchAppendResp_Success_{Success: &streams.BatchAppendResp_Success{
			CurrentRevisionOption: &streams.BatchAppendResp_Success_CurrentRevision{},
			PositionOption:        &streams.BatchAppendResp_Success_Position{Position: &shared.AllStreamPosition{CommitPosition: 42, PreparePosition: 42}},
		}}},
		&streams.BatchAppendResp{
			StreamIdentifier:       &shared.StreamIdentifier{StreamName: []byte("job-1")},
			ExpectedStreamPosition: &streams.BatchAppendResp_NoStream{NoStream: &emptypb.Empty{}},
		})
	f.Fuzz(func(t *testing.T, b []byte) {
		got, ok := linkwire.ParseBatchSuccess(b)
		if !ok {
			return
		}
		var resp streams.BatchAppendResp
		if err := proto.Unmarshal(b, &resp); err != nil {
			t.Fatal(err)
		}
		id, err := parseUUID(resp.GetCorrelationId())
		want := (&batchAppend{stream: string(got.Stream)}).parseResponse(&resp)
		if err != nil || id != got.Correlation || want != (batchResult{at: got.At}) {
			t.Errorf("decoded %+v, want %v and %+v, %v", got, id, want, err)
		}
	})
}
