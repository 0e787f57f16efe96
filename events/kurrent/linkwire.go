package kurrent

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// linkMessages encodes an append as messages of the log link. Most appends need only one.
func linkMessages(n uint64, timeout time.Duration, parts []events.Batch) (all [][]byte, err error) {
	const overhead = 48 // bytes per event in a message
	a := &esdbv1.LinkAppend{Number: n, PatienceMs: uint32(min(timeout.Milliseconds(), 1<<31)), Parts: make([]*esdbv1.LinkPart, 0, len(parts))}
	size := 0
	flush := func() {
		b, marshalErr := proto.Marshal(&esdbv1.LinkRequest{Appends: []*esdbv1.LinkAppend{a}})
		if err == nil {
			err = marshalErr
		}
		all = append(all, b)
	}
	for i := range parts {
		p := &esdbv1.LinkPart{Stream: parts[i].Stream, Expected: parts[i].Want.Number(), Events: make([]*esdbv1.LinkEvent, 0, len(parts[i].Events))}
		a.Parts = append(a.Parts, p)
		for j := range parts[i].Events {
			d := &parts[i].Events[j]
			more := overhead + len(d.Type) + len(d.Data) + len(d.Meta)
			if size > 0 && size+more > messageBytes {
				a.More = true
				flush()
				p = &esdbv1.LinkPart{}
				a, size = &esdbv1.LinkAppend{Number: n, Parts: []*esdbv1.LinkPart{p}}, 0
			}
			size += more
			p.Events = append(p.Events, &esdbv1.LinkEvent{Id: d.ID[:], Type: d.Type, Json: d.JSON, Data: d.Data, Meta: d.Meta})
		}
	}
	flush()
	return all, err
}
