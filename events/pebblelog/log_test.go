package pebblelog

import (
	"crypto/sha256"
	"log/slog"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

var quiet = slog.New(slog.DiscardHandler)

func sumOf(b []byte) [32]byte { return sha256.Sum256(b) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func isSegment(name string) bool { return strings.Contains(name, segmentSuffix) }

// open opens a log and fails the test on error.
func open(t testing.TB, dir string, opts Options) *Log {
	t.Helper()
	if opts.Logger == nil {
		opts.Logger = quiet
	}
	l, err := Open(dir, opts)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestContract(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, opts := range map[string]Options{
		"defaults": {},
		"nothing in memory": {
			generationEntries: 1, segmentBytes: 16 << 10, groupEvents: 1, groupBytes: 1,
		},
		"lingering": {lingerFrom: 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eventstest.Run(t, func(t *testing.T) events.Log { return open(t, t.TempDir(), opts) })
		})
	}
}
