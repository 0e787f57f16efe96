package transparency

import (
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// TestARestoredLogIsHeldAgainstWhatOthersKeep: a copy of a log that goes on differently signs nothing once it is held
// against a checkpoint of the first one, neither while it is shorter nor when it is longer.
func TestHoldComparesRestoredLogWithExternalCheckpoint(t *testing.T) {
	for name, c := range map[string]struct {
		before int // records when it is held against the checkpoint of 1,000
		same   bool
	}{
		"shorter, another history": {600, false},
		"longer, another history":  {1400, false},
		"shorter, the same":        {600, true},
		"longer, the same":         {1400, true},
	} {
		t.Run(name, func(t *testing.T) {
			first, second := memlog.New(), memlog.New()
			defer first.Close()
			defer second.Close()
			one := func(log events.Log, from, to, shift int) { // after the other, so that two logs can be the same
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
					t.Errorf("it signs: %v", err)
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
				t.Errorf("another history: %v, %v", err, tree.Err())
			}
			if _, err := tree.Sign(t.Context()); !errors.Is(err, ErrHistory) || len(tree.Kept()) > 0 {
				t.Errorf("it signs %v: %v", tree.Kept(), err)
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
