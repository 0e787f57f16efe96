package linkwire

import (
	"bytes"
	"errors"
	"reflect"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

var draft = events.Draft{ID: events.ID{1, 15: 2}, Type: "T", JSON: true, Data: bytes.Repeat([]byte{7}, 300), Meta: []byte{0}}

func generatedEvent(d events.Draft) *esdbv1.LinkEvent {
	return &esdbv1.LinkEvent{Id: d.ID[:], Type: d.Type, Json: d.JSON, Data: d.Data, Meta: d.Meta}
}

func marshal(t testing.TB, m proto.Message) []byte {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func encode(r Request) (b []byte) {
	for i := range r.Appends {
		b = r.Appends[i].AppendTo(b)
	}
	for _, x := range r.Blobs {
		b = append(b, x.Message()...)
	}
	return b
}

var request = Request{
	Appends: []Append{{Number: 300, More: true, PatienceMs: 9, Chain: 299, Parts: []Part{
		{Stream: "condition", Expected: -1}, {Stream: "s", Expected: 1 << 40, Events: []events.Draft{draft, {ID: draft.ID, Type: "U"}}},
	}}},
	Blobs: []Blob{{Sum: []byte("sum"), Data: []byte("data")}},
}

func TestRequestMatchesGeneratedCode(t *testing.T) {
	want := marshal(t, &esdbv1.LinkRequest{
		Appends: []*esdbv1.LinkAppend{{Number: 300, More: true, PatienceMs: 9, Chain: 299, Parts: []*esdbv1.LinkPart{
			{Stream: "condition", Expected: -1},
			{Stream: "s", Expected: 1 << 40, Events: []*esdbv1.LinkEvent{generatedEvent(draft), {Id: draft.ID[:], Type: "U"}}},
		}}},
		Blobs: []*esdbv1.LinkBlob{{Sha256: []byte("sum"), Data: []byte("data")}},
	})
	if got := encode(request); !bytes.Equal(got, want) {
		t.Errorf("encoded %x, want %x", got, want)
	}
	if got, err := ParseRequest(want); err != nil || !reflect.DeepEqual(got, request) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}

var record = events.Record{Draft: draft, Stream: "s", Rev: 3, Pos: 1 << 33, Time: time.Unix(1_700_000_000, 5).UTC()}

func generatedRecord() *esdbv1.LinkRecord {
	return &esdbv1.LinkRecord{Event: generatedEvent(draft), Stream: "s", Revision: 3, Position: 1 << 33, CreatedNs: uint64(record.Time.UnixNano())}
}

func TestRecordsMatchGeneratedCode(t *testing.T) {
	want := marshal(t, &esdbv1.FollowResponse{Records: []*esdbv1.LinkRecord{generatedRecord(), generatedRecord()}})
	if got := AppendRecord(AppendRecord(nil, &record), &record); !bytes.Equal(got, want) {
		t.Errorf("encoded %x, want %x", got, want)
	}
	if got, err := ParseRecords(nil, want); err != nil || !reflect.DeepEqual(got, []events.Record{record, record}) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}

func TestInvalidRecordsAreRefused(t *testing.T) {
	for name, spoil := range map[string]func(*esdbv1.LinkRecord){
		"no event":      func(r *esdbv1.LinkRecord) { r.Event = nil },
		"short ID":      func(r *esdbv1.LinkRecord) { r.Event.Id = r.Event.Id[1:] },
		"no type":       func(r *esdbv1.LinkRecord) { r.Event.Type = "" },
		"no stream":     func(r *esdbv1.LinkRecord) { r.Stream = "" },
		"no position":   func(r *esdbv1.LinkRecord) { r.Position = 0 },
		"huge position": func(r *esdbv1.LinkRecord) { r.Position = 1 << 63 },
	} {
		r := generatedRecord()
		spoil(r)
		if _, err := ParseRecords(nil, marshal(t, &esdbv1.FollowResponse{Records: []*esdbv1.LinkRecord{r}})); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzParse checks that every request which the generated code accepts is decoded to the same values.
func FuzzParse(f *testing.F) {
	f.Add(encode(request))
	f.Add(encode(request)[:40])
	f.Add(AppendRecord(nil, &record))
	f.Fuzz(func(t *testing.T, b []byte) {
		if rs, err := ParseRecords(nil, b); err == nil && len(rs) > 0 {
			if again, err := ParseRecords(nil, AppendRecord(nil, &rs[0])); err != nil || again[0].ID != rs[0].ID || again[0].Pos != rs[0].Pos {
				t.Errorf("%+v is decoded as %+v, %v", rs[0], again, err)
			}
		}
		got, err := ParseRequest(b)
		var want, again esdbv1.LinkRequest
		if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, &want) != nil {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range got.Appends {
			for _, p := range a.Parts {
				if p.InvalidID {
					return
				}
			}
		}
		if err := proto.Unmarshal(encode(got), &again); err != nil || !proto.Equal(&again, &want) {
			t.Errorf("decoded %v, want %v: %v", &again, &want, err)
		}
	})
}
