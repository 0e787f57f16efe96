package kurrent_test

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestMain(m *testing.M) {
	// The parallel tests mostly wait for timeouts, so by default run more of them than there are CPUs.
	// Tests that start many servers stay sequential: they could take the port of a stopped server.
	soaktest.SetParallel(16)
	soaktest.MainWithLeakCheck(m)
}

// testTimeout bounds every wait for something that must happen. It is long enough for a busy
// machine to process the largest append, of 65,536 events.
const testTimeout = 2 * time.Minute

// forEachProtocol runs a test over the log link and over EventStoreDB's protocol.
func forEachProtocol(t *testing.T, test func(t *testing.T, o kurrent.Options)) {
	for _, plain := range []bool{false, true} {
		t.Run(map[bool]string{false: "link", true: "plain"}[plain], func(t *testing.T) {
			test(t, kurrent.Options{Plain: plain})
		})
	}
}

func contract(t *testing.T, o kurrent.Options, open func(t *testing.T) events.Log) {
	o.CallTimeout = testTimeout
	eventstest.Run(t, func(t *testing.T) events.Log {
		l := serve(t, open(t), esdbserver.Config{}).open(o)
		if _, atomic := l.(events.Atomic); atomic == o.Plain {
			t.Fatalf("Plain is %v, and the log implements Atomic: %v", o.Plain, atomic)
		}
		return l
	})
}

func TestContractOverMemory(t *testing.T) {
	soaktest.SkipShort(t)
	forEachProtocol(t, func(t *testing.T, o kurrent.Options) {
		if !o.Plain {
			soaktest.Only(t) // TestContractWithAGuard also covers the log link over this backend.
		}
		contract(t, o, func(*testing.T) events.Log { return memlog.New() })
	})
}

func TestContractOverPebble(t *testing.T) {
	soaktest.SkipShort(t)
	forEachProtocol(t, func(t *testing.T, o kurrent.Options) {
		if o.Plain {
			soaktest.Only(t) // TestContractOverMemory also covers this protocol.
		}
		contract(t, o, func(t *testing.T) events.Log {
			log, err := pebblelog.Open(t.TempDir(), pebblelog.Options{})
			if err != nil {
				t.Fatal(err)
			}
			return log
		})
	})
}

// TestContractWithATinyWindow makes nearly every tail fall back to reading history repeatedly.
func TestContractWithATinyWindow(t *testing.T) {
	soaktest.SkipShort(t)
	contract(t, kurrent.Options{Window: 16, Reads: 2}, func(*testing.T) events.Log { return memlog.New() })
}
