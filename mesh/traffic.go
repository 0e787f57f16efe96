package mesh

import (
	"maps"
	"slices"
	"sync"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
)

// traffic counts messages by topic and outcome. It is a pubsub tracer, so its methods must not
// block.
type traffic struct {
	self   peer.ID
	forget func(*pubsub.Message) // called for a message that was dropped because the local subscriber was too slow

	mu     sync.Mutex
	topics map[string]*Counts
}

// Counts holds the message counts of one topic since the Mesh started.
type Counts struct {
	In         int64 `json:"in"`         // accepted from other peers
	Out        int64 `json:"out"`        // published by this orchestrator
	Bytes      int64 `json:"bytes"`      // total size of the messages counted by In
	Duplicates int64 `json:"duplicates"` // received more than once
	Rejected   int64 `json:"rejected"`   // provably invalid; lowered the sender's score
	Ignored    int64 `json:"ignored"`    // old, already known or not wanted
	Throttled  int64 `json:"throttled"`  // dropped because validation was overloaded
	// accepted and forwarded, but dropped locally because the subscriber was too slow
	Overflowed int64            `json:"overflowed"`
	NotSent    int64            `json:"not_sent"` // dropped because a peer's outbound queue was full
	Reasons    map[string]int64 `json:"reasons,omitempty"`
}

func newTraffic(self peer.ID, forget func(*pubsub.Message)) *traffic {
	t := &traffic{self: self, forget: forget, topics: map[string]*Counts{}}
	for _, name := range []string{PresenceTopic, TransactionsTopic, AnnounceTopic} {
		t.topics[name] = &Counts{Reasons: map[string]int64{}}
	}
	return t
}

func (t *traffic) update(topic string, f func(*Counts)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c, ok := t.topics[topic]; ok { // Unknown topics are not counted, because peers can invent any number of them.
		f(c)
	}
}

func (t *traffic) counts(topic string) Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := *t.topics[topic]
	c.Reasons = maps.Clone(c.Reasons)
	return c
}

func (t *traffic) published(topic string) {
	t.update(topic, func(c *Counts) { c.Out++ })
}

func (t *traffic) DeliverMessage(m *pubsub.Message) {
	t.update(m.GetTopic(), func(c *Counts) {
		if m.ReceivedFrom != t.self {
			c.In++
			c.Bytes += int64(len(m.GetData()))
		}
	})
}

var (
	throttledReasons = []string{pubsub.RejectValidationThrottled, pubsub.RejectValidationQueueFull}
	ignoredReasons   = []string{pubsub.RejectValidationIgnored, pubsub.RejectSelfOrigin, pubsub.RejectBlacklstedPeer, pubsub.RejectBlacklistedSource}
)

func (t *traffic) RejectMessage(m *pubsub.Message, reason string) {
	t.update(m.GetTopic(), func(c *Counts) {
		switch {
		case slices.Contains(throttledReasons, reason):
			c.Throttled++
		case slices.Contains(ignoredReasons, reason):
			c.Ignored++
		default:
			c.Rejected++
		}
		c.Reasons[reason]++
	})
}

func (t *traffic) DuplicateMessage(m *pubsub.Message) {
	t.update(m.GetTopic(), func(c *Counts) { c.Duplicates++ })
}

func (t *traffic) UndeliverableMessage(m *pubsub.Message) {
	if m.ReceivedFrom == t.self {
		return
	}
	t.update(m.GetTopic(), func(c *Counts) { c.Overflowed++ })
	t.forget(m)
}

func (t *traffic) DropRPC(rpc *pubsub.RPC, _ peer.ID) {
	for _, m := range rpc.GetPublish() {
		t.update(m.GetTopic(), func(c *Counts) { c.NotSent++ })
	}
}

func (t *traffic) OnNewOutboundStream(peer.ID, protocol.ID)             {}
func (t *traffic) OnClosedOutboundStream(peer.ID)                       {}
func (t *traffic) Join(string)                                          {}
func (t *traffic) Leave(string)                                         {}
func (t *traffic) Graft(peer.ID, string)                                {}
func (t *traffic) Prune(peer.ID, string)                                {}
func (t *traffic) ValidateMessage(*pubsub.Message)                      {}
func (t *traffic) ThrottlePeer(peer.ID)                                 {}
func (t *traffic) RecvRPC(*pubsub.RPC)                                  {}
func (t *traffic) SendRPC(*pubsub.RPC, peer.ID)                         {}
func (t *traffic) SendRPCCompleted(*pubsub.RPC, peer.ID, time.Duration) {}
