package host

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// When an entity is evicted, its next actor can replace or cancel its deadline. No deadline is
// duplicated or leaked.
func TestDeadlineSurvivesEviction(t *testing.T) {
	t.Parallel()
	f := newFixture(t, memlog.New(), nil)
	defer f.close()
	addr := actors.SlotAddress("job", 0)
	s := f.host.shardOf(addr)
	d, e := &s.deadlines, &entityActor{parent: s.parent}
	for round := range 3 {
		e.bind(addr)
		d.arm(e, actors.Arm{AtUs: time.Now().Add(time.Hour).UnixMicro()}, time.Time{})
		e.reset()
		if d.len() != 1 {
			t.Fatalf("round %d: %d deadlines", round, d.len())
		}
	}
	e.bind(addr)
	if d.disarm(e); d.len() != 0 || len(d.parked) != 0 {
		t.Errorf("%d deadlines are left, %d parked", d.len(), len(d.parked))
	}
}
