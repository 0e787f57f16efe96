package transparency

import (
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// A restored copy of a log that has diverged must not sign after Hold has given it a checkpoint of
// the original, whether the copy is shorter or longer than that checkpoint.
func TestHoldComparesRestoredLogWithExternalCheckpoint(t *testing.T) {
	for name, c := range map[string]struct {
		before int // size of the copy when Hold is given the checkpoint of size 1,000
		same   bool
	}{
		"shorter, diverged":  {600, false},
		"longer, diverged":   {1400, false},
		"shorter, identical": {600, true},
		"longer, identical":  {1400, true},
	} {
		t.Run(name, func(t *testing.T) {
			first, second := memlog.New(), memlog.New()
			defer first.Close()
			defer second.Close()
			one := func(log events.Log, from, to, shift int) { // one append per event, so that both logs are identical
				for i := from; i < to; i++ {
					write(t, log, i+shift, 1)
				}
			}
			one(first, 0, 1000, 0)
			original := open(t, "", first, Options{})
			defer original.Close()
			check(t, feed(t, original, first))
			kept, err := original.Sign(t.Context())
			check(t, err)

			one(second, 0, 500, 0)
			next, shift := 500, 10_000
			if c.same {
				shift = 0
			}
			tree := open(t, "", second, Options{})
			defer tree.Close()
			grow := func(to int) error {
				one(second, next, to, shift)
				next = to
				return feed(t, tree, second)
			}
			check(t, grow(c.before))
			err = tree.Hold(t.Context(), kept.Checkpoint.Size, kept.Checkpoint.Root)
			if c.before < 1000 {
				if !errors.Is(err, ErrAhead) || !errors.Is(tree.Err(), ErrAhead) {
					t.Fatalf("shorter: %v, %v", err, tree.Err())
				}
				if _, err := tree.Sign(t.Context()); !errors.Is(err, ErrAhead) {
					t.Errorf("Sign: %v, want ErrAhead", err)
				}
				err = grow(1400)
			}
			if c.same {
				check(t, err)
				check(t, tree.Hold(t.Context(), kept.Checkpoint.Size, kept.Checkpoint.Root))
				if k, err := tree.Sign(t.Context()); err != nil || k.Checkpoint.Size != 1400 {
					t.Errorf("the same history: %v, %v", k, err)
				}
				return
			}
			if !errors.Is(err, ErrHistory) || !errors.Is(tree.Err(), ErrHistory) {
				t.Errorf("diverged history: %v, %v", err, tree.Err())
			}
			if _, err := tree.Sign(t.Context()); !errors.Is(err, ErrHistory) || len(tree.Kept()) > 0 {
				t.Errorf("signed checkpoints %v with error %v, want none and ErrHistory", tree.Kept(), err)
			}
		})
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
