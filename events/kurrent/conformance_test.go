package kurrent_test

import (
	"context"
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
)

// sharedContract runs the conformance suite against a server that others may use.
func sharedContract(t *testing.T, uri string) {
	open(t, uri, kurrent.Options{Patience: 10 * time.Second}) // A wrong address or password fails once, not in every subtest.
	eventstest.RunShared(t, func(t *testing.T) events.Log { return open(t, uri, kurrent.Options{}) })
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
