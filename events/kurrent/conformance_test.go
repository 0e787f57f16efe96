package kurrent_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/kurrent/kurrenttest"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// sharedContract runs the conformance suite against a server that others may use.
func sharedContract(t *testing.T, uri string) {
	log := open(t, uri, kurrent.Options{Patience: 10 * time.Second}) // A wrong address or password fails once, not in every subtest.
	if err := refuseEarlierRelease(t.Context(), log.(events.Backward)); err != nil {
		t.Fatal(err)
	}
	eventstest.RunShared(t, func(t *testing.T) events.Log { return open(t, uri, kurrent.Options{}) })
}

// ownLeavesSince is the first rules version whose checkpoints leave out the events of other applications.
const ownLeavesSince = 4

// refuseEarlierRelease returns an error if a deployment's latest event has the rules of a release that
// would sign the suite's events.
func refuseEarlierRelease(ctx context.Context, log events.Backward) error {
	for r, err := range log.ReadAllBack(ctx, math.MaxUint64, events.Filter{Streams: []string{"shard-", "cluster-members", "policy-default", "worker-", "job-"}}) {
		if err != nil {
			return fmt.Errorf("look for a deployment in the database: %w", err)
		}
		e, err := events.DecodeEnvelope(r)
		if sum := events.Digest(r.Data); err != nil || !bytes.Equal(e.Digest, sum[:]) {
			continue // Another application uses a similar name.
		}
		if e.Rules >= ownLeavesSince {
			return nil
		}
		return fmt.Errorf("the database holds a Shardy deployment with rules version %d, whose checkpoints would cover the test's events for good: "+
			"use another database, or first upgrade every orchestrator and run a job", e.Rules)
	}
	return nil
}

func TestSharedSuiteRefusesTheDatabaseOfAnEarlierRelease(t *testing.T) {
	log := open(t, kurrenttest.New(t, kurrenttest.Config{TCP: true}).URI(), kurrent.Options{})
	for _, rules := range []uint32{3, 4} {
		drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte{byte(rules)}), Command: &eventv1.Command{}, Rules: rules},
			[]events.Fact{&eventv1.ShardTaken{Node: "a"}})
		if err != nil {
			t.Fatal(err)
		}
		_, ownErr := log.Append(t.Context(), "shard-0", events.Any, drafts...)
		_, foreignErr := log.Append(t.Context(), "job-42", events.Any, eventstest.Draft("A"))
		if err := errors.Join(ownErr, foreignErr); err != nil {
			t.Fatal(err)
		}
		if err := refuseEarlierRelease(t.Context(), log.(events.Backward)); (err != nil) != (rules == 3) {
			t.Errorf("rules version %d: %v", rules, err)
		}
	}
}

// TestContractOverEventStore checks the server in the connection string SHARDY_TEST_EVENTSTORE.
func TestContractOverEventStore(t *testing.T) {
	uri := os.Getenv("SHARDY_TEST_EVENTSTORE")
	if uri == "" {
		t.Skip("set SHARDY_TEST_EVENTSTORE to a connection string to check a server")
	}
	sharedContract(t, uri)
}

// TestContractOverTestCluster runs the suite beside another application, and checks that the suite
// keeps to its own streams.
func TestContractOverTestCluster(t *testing.T) {
	soaktest.SkipShort(t)
	c := kurrenttest.New(t, kurrenttest.Config{TCP: true})
	c.SetLag(time.Minute)
	start, err := c.Log().Head(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var other sync.WaitGroup
	defer other.Wait()
	defer stop()
	other.Go(func() {
		// The name is one that the suite uses too, and the expectation fails if the suite touches it.
		for want := events.Absent; ctxtime.Sleep(ctx, 2*time.Millisecond) == nil; {
			at, err := c.Log().Append(context.Background(), "s", want, eventstest.Draft("A"))
			if err != nil {
				t.Errorf("the other application: %v", err)
				return
			}
			want = events.At(at.Rev)
		}
	})
	sharedContract(t, c.URI()+"&nodePreference=follower")
	for r, err := range c.Log().ReadAll(t.Context(), start, events.Filter{Types: []string{""}}) {
		if err != nil || r.Stream != "s" && !strings.HasPrefix(strings.TrimPrefix(r.Stream, "$$"), "shardytest-") {
			t.Fatalf("the suite wrote to %q, %v", r.Stream, err)
		}
	}
}
