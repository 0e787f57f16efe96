package esdbserver

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"

	"github.com/shardy-network/orchestrator/events/memlog"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// stalledGroup starts a server with a group whose only reader receives nothing. It returns when the
// reader's queue is full of events that have timed out.
func stalledGroup(t *testing.T) (s *Server, c *esdb.Client, receive func() uint64) {
	s, addr := serve(t, memlog.New(), Config{})
	s.closeTimeout = 10 * time.Millisecond
	c = dial(t, "esdb://"+addr+"?tls=false")
	put(t, c, "s", esdb.NoStream{}, event("Large", fmt.Sprintf("%q", strings.Repeat("x", 256<<10))))
	createGroup(t, c, "s", "g", esdb.Start{}, func(s *esdb.PersistentSubscriptionSettings) {
		s.MessageTimeout, s.MaxRetryCount = 5, 1<<30
	})
	ctx, cancel := context.WithCancel(context.Background()) // The reader must still be there when the test closes the server.
	t.Cleanup(cancel)
	ss := call(t, ctx, raw(t, addr), methodGroup, &esdbv1.GroupReadRequest{Content: &esdbv1.GroupReadRequest_Options_{
		Options: &esdbv1.GroupReadRequest_Options{
			Source: &esdbv1.GroupReadRequest_Options_StreamIdentifier{StreamIdentifier: identifier("s")}, GroupName: "g", BufferSize: 1,
		},
	}})
	// The transport takes the first delivery, the handler blocks on the second, and the third fills the queue.
	waitForGroup(t, c, "s", "g", func(i *esdb.PersistentSubscriptionInfo) bool {
		return i.Stats.TotalItems >= 3 && i.Stats.RetryBufferCount == 1
	})
	return s, c, func() uint64 {
		var m esdbv1.GroupReadResponse
		if err := ss.RecvMsg(&m); err != nil {
			t.Fatal(err)
		}
		return uint64(m.GetEvent().GetRetryCount())
	}
}

func TestStalledReaderBlocksNeitherOthersNorClose(t *testing.T) {
	s, c, _ := stalledGroup(t)
	if e := nextEvent(t, joinGroup(t, c, "s", "g", 1)); e.Event.Event.EventType != "Large" {
		t.Errorf("the second reader received %s", e.Event.Event.EventType)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

func TestStalledReaderReceivesAgainWhenItResumes(t *testing.T) {
	_, _, receive := stalledGroup(t)
	for receive() < 10 { // This is more deliveries than were queued.
	}
}
