package linkwire

import (
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

const (
	// MaxDropBytes limits the size of a drop, as DropDecoder counts it.
	MaxDropBytes = 256 << 20
	// dropItemBytes is what each event, cut, gap and record of the base counts besides its content. It exceeds the
	// memory that one takes, so that many small ones cannot get around the limit.
	dropItemBytes = 128
	// dropMessageBytes limits a message with more than one item. Every server accepts twice as much.
	dropMessageBytes = events.MaxAppendBytes
)

// These are values of the trailer "exception".
const (
	DropConflict = "drop-conflict"   // events.ErrConflict from a drop
	DropFailed   = "drop-failed"     // any other failure of a drop whose text the operator needs
	Dropped      = "history-dropped" // events.ErrDropped
)

// EncodeDrop divides a drop into the messages of one call. They share memory with d.
func EncodeDrop(d *events.Drop) ([]*esdbv1.DropRequest, error) {
	messages := []*esdbv1.DropRequest{{}}
	size, total := 0, 0
	// messageFor returns the message that takes an item with the given content, in bytes.
	messageFor := func(content int) *esdbv1.DropRequest {
		n := content + dropItemBytes
		if size > 0 && size+n > dropMessageBytes {
			messages = append(messages, new(esdbv1.DropRequest))
			size = 0
		}
		size += n
		total += n
		return messages[len(messages)-1]
	}
	if a := d.Announcement; len(a.Events) > 0 {
		part := &esdbv1.LinkPart{Stream: a.Stream, Expected: a.Want.Number()}
		for _, e := range a.Events {
			part.Events = append(part.Events, &esdbv1.LinkEvent{Id: e.ID[:], Type: e.Type, Json: e.JSON, Data: e.Data, Meta: e.Meta})
		}
		messageFor(announcementBytes(part)).Announcement = part
	}
	for _, c := range d.Cuts {
		m := messageFor(len(c.Stream))
		m.Cuts = append(m.Cuts, &esdbv1.DropCut{Stream: c.Stream, Keep: c.Keep, Whole: c.Whole})
	}
	for _, g := range d.Gaps {
		m := messageFor(len(g.Data))
		m.Gaps = append(m.Gaps, &esdbv1.DropGap{After: uint64(g.After), Last: uint64(g.Last), TimeUs: g.Time.UnixMicro(), Data: g.Data})
	}
	for _, data := range d.Base {
		m := messageFor(len(data))
		m.Base = append(m.Base, data)
	}
	messages[len(messages)-1].Number = d.Number
	return messages, checkDropSize(total)
}

func announcementBytes(part *esdbv1.LinkPart) int {
	return proto.Size(part) + dropItemBytes*len(part.GetEvents())
}

func checkDropSize(n int) error {
	if n > MaxDropBytes {
		return fmt.Errorf("%w: a log server accepts a drop of at most %d MiB", events.ErrInvalid, MaxDropBytes>>20)
	}
	return nil
}

// A DropDecoder merges the messages of one call. The zero value is ready for use.
type DropDecoder struct {
	Drop events.Drop // without the expectation of the announcement
	// Expected is that expectation, in the form of events.Expect.Number.
	Expected int64

	size int
}

// Add merges the next message. Its errors match events.ErrInvalid. The caller must still check the complete drop.
func (x *DropDecoder) Add(m *esdbv1.DropRequest) error {
	d := &x.Drop
	if d.Number != 0 {
		return fmt.Errorf("%w: a message follows the end of the drop", events.ErrInvalid)
	}
	d.Number = m.GetNumber()
	if part := m.GetAnnouncement(); part != nil {
		x.size += announcementBytes(part) + dropItemBytes
		x.Expected = part.Expected
		d.Announcement.Stream = part.Stream
		for _, e := range part.Events {
			if len(e.Id) != len(events.ID{}) {
				return fmt.Errorf("%w: an event ID does not have 16 bytes", events.ErrInvalid)
			}
			draft := events.Draft{ID: events.ID(e.Id), Type: e.Type, JSON: e.Json, Data: e.Data, Meta: e.Meta}
			d.Announcement.Events = append(d.Announcement.Events, draft)
		}
	}
	for _, c := range m.GetCuts() {
		x.size += len(c.Stream) + dropItemBytes
		d.Cuts = append(d.Cuts, events.Cut{Stream: c.Stream, Keep: c.Keep, Whole: c.Whole})
	}
	for _, g := range m.GetGaps() {
		if g.TimeUs < 0 || g.TimeUs > maxTimeUs {
			return fmt.Errorf("%w: the time of a gap is out of range", events.ErrInvalid)
		}
		x.size += len(g.Data) + dropItemBytes
		d.Gaps = append(d.Gaps, events.Gap{
			After: events.Position(g.After),
			Last:  events.Position(g.Last),
			Time:  time.UnixMicro(g.TimeUs).UTC(),
			Data:  g.Data,
		})
	}
	for _, data := range m.GetBase() {
		x.size += len(data) + dropItemBytes
		d.Base = append(d.Base, data)
	}
	return checkDropSize(x.size)
}

// maxTimeUs is the latest time that the protocols can send with a record.
const maxTimeUs = math.MaxInt64 / 1000
