package holdings

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A slowStore takes an hour to tell a size.
type slowStore struct{ emptyStore }

func (slowStore) Size(ctx context.Context, _ [32]byte) (int64, error) {
	select {
	case <-time.After(time.Hour):
		return 1, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func TestIndexReportsAnUnfinishedRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newFixture(t)
		x.store = slowStore{}
		x.verified("first", "ann", "input", "output")
		reached, _ := x.log.Head(t.Context())
		unsized := &eventv1.BlobRef{Sha256: refOf("other").Sha256}
		x.write("job-"+idOf("second"), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Input: unsized}})
		want := func(when string, position events.Position, reading bool) {
			t.Helper()
			if got, ok := x.Reading(); ok != reading || ok && got != position {
				t.Errorf("%s: got %d, %t; want %d, %t", when, got, ok, position, reading)
			}
		}
		want("before the first question", 0, false)

		ctx, cancel := context.WithCancel(t.Context())
		go func() { _ = x.CatchUp(ctx) }()
		time.Sleep(2 * resumeWithin)
		want("during a question", reached, true)
		cancel()
		synctest.Wait()
		want("between two questions", reached, true)
		time.Sleep(resumeWithin)
		want("when nobody asks any more", 0, false)

		if err := x.CatchUp(t.Context()); err != nil {
			t.Fatal(err)
		}
		want("at the end of the log", 0, false)
	})
}
