package host

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Four workers vote on some jobs. The referee's review quarantines the dishonest ones, even if they
// are the majority.
func TestOnlyDishonestWorkersAreQuarantined(t *testing.T) {
	t.Parallel()
	for _, dishonest := range [][]string{{string(key(0))}, {string(key(0)), string(key(1)), string(key(2))}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, memlog.New(), func(c *Config) { c.Referee, c.Rooms = honestReferee{}, rooms.Of })
			defer f.closeInBubble()
			f.answerTasks(dishonest...)
			f.host.Start(t.Context(), Open{})
			command := func(i int, cmd *eventv1.Command) any {
				reply, err := f.host.Do(t.Context(), actors.WorkerAddress(key(i)), cmd)
				if err != nil {
					t.Fatal(err)
				}
				return reply
			}
			for i := range 4 {
				command(i, &eventv1.Command{Kind: &eventv1.Command_ConnectWorker{ConnectWorker: &eventv1.ConnectWorker{Key: key(i), Session: key(i)[:16]}}})
			}
			f.addWorkers(4)
			for n := range 40 {
				f.submitRefereed(n)
			}
			time.Sleep(100 * time.Millisecond) // This is far less than the interval of the workers' counts.
			for i := range 4 {
				s := command(i, &eventv1.Command{Kind: &eventv1.Command_CheckStanding{CheckStanding: &eventv1.CheckStanding{}}}).(worker.Standing)
				if (s.Quarantine != nil) != slices.Contains(dishonest, string(key(i))) {
					t.Errorf("%d dishonest workers: worker %d has %v", len(dishonest), i, s)
				}
			}
		})
	}
}
