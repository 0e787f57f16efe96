package linkwire

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

func dropWith(items int, record []byte) events.Drop {
	d := events.Drop{
		Number:       3,
		Announcement: events.Batch{Stream: "drops", Events: []events.Draft{{ID: events.ID{1}, Type: "T", Data: record}}},
		Base:         [][]byte{record, record, record},
	}
	for i := range items {
		at := events.Position(i)
		d.Cuts = append(d.Cuts, events.Cut{Stream: fmt.Sprint("s", i), Keep: 2, Whole: i%2 == 0})
		d.Gaps = append(d.Gaps, events.Gap{After: at, Last: at + 1, Time: time.UnixMicro(int64(i)).UTC(), Data: []byte("gap")})
	}
	return d
}

func TestLargeDropIsSentInPieces(t *testing.T) {
	d := dropWith(50_000, bytes.Repeat([]byte{1}, events.MaxAppendBytes-2))
	messages, err := EncodeDrop(&d)
	if err != nil {
		t.Fatal(err)
	}
	var x DropDecoder
	for _, m := range messages {
		if x.Drop.Check() == nil {
			t.Fatal("an incomplete drop passes the check")
		}
		if err := x.Add(m); err != nil || proto.Size(m) > 2*events.MaxAppendBytes {
			t.Fatalf("a message of %d bytes: %v", proto.Size(m), err)
		}
	}
	if !reflect.DeepEqual(x.Drop, d) || x.Expected != events.Absent.Number() || x.Drop.Check() != nil {
		t.Error("the drop has changed")
	}
}

func TestSizeOfADropIsLimited(t *testing.T) {
	d := events.Drop{Number: 1, Base: slices.Repeat([][]byte{make([]byte, 1<<20)}, MaxDropBytes>>20)}
	messages, err := EncodeDrop(&d)
	if !errors.Is(err, events.ErrInvalid) {
		t.Errorf("the sender: %v", err)
	}
	var x DropDecoder
	if !slices.ContainsFunc(messages, func(m *esdbv1.DropRequest) bool { return errors.Is(x.Add(m), events.ErrInvalid) }) {
		t.Error("the receiver accepts it")
	}
}

func FuzzDropDecoder(f *testing.F) {
	seed := dropWith(2, []byte("data"))
	messages, _ := EncodeDrop(&seed)
	data, _ := proto.Marshal(messages[0])
	f.Add(data)
	f.Fuzz(func(t *testing.T, data []byte) {
		m := new(esdbv1.DropRequest)
		var first, second DropDecoder
		if proto.Unmarshal(data, m) != nil || first.Add(m) != nil || len(first.Drop.Announcement.Events) == 0 {
			return
		}
		messages, err := EncodeDrop(&first.Drop)
		for _, m := range messages {
			err = errors.Join(err, second.Add(m))
		}
		if err != nil || !reflect.DeepEqual(first.Drop, second.Drop) {
			t.Errorf("%+v became %+v, %v", first.Drop, second.Drop, err)
		}
	})
}
