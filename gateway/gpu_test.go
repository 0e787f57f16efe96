package gateway

import (
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The fastest GPU result wins, unless one was wrong.
func TestBetterGPUResult(t *testing.T) {
	t.Parallel()
	slow := &eventv1.RecordChallenge{Work: 100, ElapsedUs: 10}
	fast := &eventv1.RecordChallenge{Work: 800, ElapsedUs: 20}
	tardy := &eventv1.RecordChallenge{Work: 800, ElapsedUs: 1, Failure: challengeTimedOut}
	lie := &eventv1.RecordChallenge{Work: 800, ElapsedUs: 1, Failure: challengeFailed}
	for _, c := range []struct{ before, now, want *eventv1.RecordChallenge }{
		{nil, slow, slow}, {nil, tardy, tardy}, {slow, fast, fast}, {fast, slow, fast}, {slow, tardy, slow}, {fast, lie, lie},
	} {
		if got := betterGPUResult(c.before, c.now); got != c.want {
			t.Errorf("betterGPUResult(%v, %v) = %v", c.before, c.now, got)
		}
	}
}
