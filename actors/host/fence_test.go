package host

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// After another process has taken a shard, the first process can no longer write to it.
func TestFence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := memlog.New()
		fenced := func(c *Config) { c.Fence = log }
		first := newFixture(t, log, fenced)
		id, submit := submission(1)
		cancel := func() *eventv1.Command {
			return &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "me", Reason: "test"}}}
		}
		if _, err := first.host.Do(t.Context(), actors.JobAddress(id), submit); err != nil {
			t.Fatal(err)
		}
		next := newFixture(t, log, fenced)
		if _, err := next.host.Do(t.Context(), actors.JobAddress(id), cancel()); err != nil { // This takes the shard.
			t.Fatal(err)
		}
		select {
		case <-first.host.Fenced():
			t.Fatal("the first host was fenced before it tried to write")
		default:
		}
		synctest.Wait()
		head, err := log.Head(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := first.host.Do(t.Context(), actors.JobAddress(id), cancel()); !errors.Is(err, ErrFenced) {
			t.Errorf("the replaced host got %v, want ErrFenced", err)
		}
		<-first.host.Fenced()
		if now, err := log.Head(t.Context()); err != nil || now != head {
			t.Errorf("the replaced host moved the head from %v to %v (error %v)", head, now, err)
		}
		first.close()
		next.close()
	})
}
