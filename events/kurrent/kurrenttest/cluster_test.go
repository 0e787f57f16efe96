package kurrenttest_test

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/gossip"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/kurrent/kurrenttest"
)

// probe asks one node without a client's retries and redirects.
type probe struct {
	ctx context.Context
	cc  *grpc.ClientConn
}

func newProbe(t *testing.T, c *kurrenttest.Cluster, node int) probe {
	cc, err := grpc.NewClient(fmt.Sprintf("passthrough:///node%d.cluster.test:2113", node),
		grpc.WithContextDialer(c.NewClient().Dial), grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cc.Close() })
	login := "Basic " + base64.StdEncoding.EncodeToString([]byte(kurrenttest.User+":"+kurrenttest.Password))
	return probe{metadata.AppendToOutgoingContext(t.Context(), "authorization", login), cc}
}

// settled repeats a call while a follower answers it with its occasional exception.
func settled(call func() string) string {
	for {
		if got := call(); !strings.Contains(got, "Exception was thrown") {
			return got
		}
	}
}

func describe(err error) string {
	return fmt.Sprintf("%v %s", status.Code(err), status.Convert(err).Message())
}

func (p probe) gossip() string {
	return settled(func() string {
		info, err := gossip.NewGossipClient(p.cc).Read(p.ctx, &shared.Empty{})
		if err != nil {
			return describe(err)
		}
		var states []string
		for _, m := range info.GetMembers() {
			states = append(states, map[bool]string{true: m.GetState().String(), false: "dead"}[m.GetIsAlive()])
		}
		return strings.Join(states, " ")
	})
}

// read reads the stream "s".
func (p probe) read(requiresLeader bool) string {
	return settled(func() string {
		ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(p.ctx, "requires-leader", fmt.Sprint(requiresLeader)))
		defer cancel()
		s, err := streams.NewStreamsClient(p.cc).Read(ctx, &streams.ReadReq{Options: &streams.ReadReq_Options{
			StreamOption: &streams.ReadReq_Options_Stream{Stream: &streams.ReadReq_Options_StreamOptions{
				StreamIdentifier: &shared.StreamIdentifier{StreamName: []byte("s")},
				RevisionOption:   &streams.ReadReq_Options_StreamOptions_Start{Start: &shared.Empty{}},
			}},
			CountOption:  &streams.ReadReq_Options_Count{Count: 1},
			FilterOption: &streams.ReadReq_Options_NoFilter{NoFilter: &shared.Empty{}},
			UuidOption:   &streams.ReadReq_Options_UUIDOption{Content: &streams.ReadReq_Options_UUIDOption_Structured{Structured: &shared.Empty{}}},
		}})
		if err != nil {
			return describe(err)
		}
		resp, err := s.Recv()
		if err != nil {
			return strings.Join(append([]string{describe(err)}, s.Trailer().Get("leader-endpoint-host")...), " ")
		}
		return map[bool]string{true: "found", false: "missing"}[resp.GetEvent() != nil]
	})
}

// append sends an append that the node is expected to refuse.
func (p probe) append() string {
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(p.ctx, "requires-leader", "true"))
	defer cancel()
	s, err := streams.NewStreamsClient(p.cc).BatchAppend(ctx)
	if err != nil {
		return describe(err)
	}
	_ = s.Send(&streams.BatchAppendReq{IsFinal: true}) // Recv returns the cause of a failure.
	resp, err := s.Recv()
	if err != nil {
		return describe(err)
	}
	return fmt.Sprintf("code %d %s", resp.GetError().GetCode(), resp.GetError().GetMessage())
}

func TestAnswersOfNodesWhenTheLeaderLosesItsPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := kurrenttest.New(t, kurrenttest.Config{FirstStart: 4 * time.Second})
		old, next, other := newProbe(t, c, 0), newProbe(t, c, 1), newProbe(t, c, 2)
		expect := func(got, want string) {
			t.Helper()
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		expect(old.gossip(), "Unauthenticated Unauthenticated")
		expect(old.append(), "Unauthenticated Unauthenticated")
		time.Sleep(4 * time.Second)
		expect(other.gossip(), "Leader Follower Follower")

		c.Isolate(0)
		expect(old.append(), "code 4 Timeout") // This takes 2 s.
		expect(other.gossip(), "Leader Follower Follower")
		expect(other.read(true), "NotFound Leader info available node0.cluster.test")
		expect(other.append(), "NotFound Leader info available")
		time.Sleep(2900 * time.Millisecond)
		expect(old.gossip(), "Leader Follower Follower")
		expect(other.gossip(), "dead PreLeader Unknown")
		expect(next.read(true), "Unavailable Server Is Not Ready")
		time.Sleep(200 * time.Millisecond)
		expect(old.gossip(), "Unknown dead dead")
		expect(old.append(), "code 0 Server Is Not Ready")
		expect(other.gossip(), "dead Leader Follower")

		c.SetLag(time.Second)
		if _, err := c.Log().Append(t.Context(), "s", events.Absent, eventstest.Draft("A")); err != nil {
			t.Fatal(err)
		}
		expect(next.read(true), "found")
		expect(other.read(false), "missing")
		c.Heal(0)
		time.Sleep(1100 * time.Millisecond)
		expect(other.read(false), "found")
		expect(old.gossip(), "Follower Leader Follower")
	})
}

func TestNoLeaderWithoutAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := kurrenttest.New(t, kurrenttest.Config{Nodes: 5})
		c.Kill(1)
		c.Freeze(2)
		if c.Leader() != 0 {
			t.Errorf("with three of five nodes, the leader is %d", c.Leader())
		}
		c.Disconnect(3)
		time.Sleep(time.Minute)
		if c.Leader() != -1 {
			t.Errorf("with two of five nodes, the leader is %d", c.Leader())
		}
		c.Restart(1)
		if leader, err := c.AwaitLeader(t.Context()); leader != 1 || err != nil {
			t.Errorf("AwaitLeader = %d, %v", leader, err)
		}
	})
}

func TestScavengeOverTCP(t *testing.T) {
	c := kurrenttest.New(t, kurrenttest.Config{TCP: true})
	l, err := kurrent.Open(t.Context(), c.URI(), kurrent.Options{CallTimeout: time.Minute, Patience: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for stream, limits := range map[string]string{"a": `{"$maxCount":2}`, "b": `{"$tb":9}`, "c": `{}`} {
		metadata := events.Draft{ID: eventstest.NewID(), Type: "$metadata", JSON: true, Data: []byte(limits)}
		if _, err := l.Append(t.Context(), "$$"+stream, events.Absent, metadata); err != nil {
			t.Fatal(err)
		}
		if _, err := l.Append(t.Context(), stream, events.Absent, eventstest.Draft("A"), eventstest.Draft("A"), eventstest.Draft("A")); err != nil {
			t.Fatal(err)
		}
	}
	c.Scavenge()
	var left []string
	for r, err := range l.ReadAll(t.Context(), 0, events.Filter{Types: []string{""}}) {
		if err != nil || (r.Pos == 548) != (r.Stream == "$$$scavenges") {
			t.Fatalf("%s at %d, %v", r.Stream, r.Pos, err)
		}
		if r.Type == "A" {
			left = append(left, fmt.Sprint(r.Stream, r.Rev))
		}
	}
	if slices.Sort(left); strings.Join(left, " ") != "a1 a2 b2 c0 c1 c2" {
		t.Errorf("left after the scavenge: %v", left)
	}
}
