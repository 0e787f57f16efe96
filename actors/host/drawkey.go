package host

import (
	"time"

	"github.com/shardy-network/orchestrator/actors/allowance"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxKeyWait bounds the time for which the dispatcher waits for the first draw key. It matters only if the log, or the
// member that owns the allowance entity, is unavailable.
const maxKeyWait = time.Second

// A keyState says whether the dispatcher is waiting for the first draw key of this process.
//
// The key is committed to the log only when a job with an allowance needs it. Until then placements are not seeded with
// a secret, and every verdict goes to the referee. The dispatcher therefore places nothing between the first such job
// and the arrival of the key. Otherwise the number of affected jobs would depend on how soon the goroutine that commits
// the key is scheduled.
type keyState uint8

const (
	keyNotNeeded keyState = iota // no job with an allowance has asked for workers yet
	keyAwaited                   // placements are suspended
	keySettled                   // the key has arrived, the wait has timed out, or Config.RingerKey is empty
)

// Messages to the dispatcher about the draw key.
type (
	newDrawKey struct {
		key     allowance.Key
		opening uint32
	}
	keyWaitExpired struct{}
)

// requireKey requests the draw key and suspends placements, if this is the first job that needs the key.
func (d *dispatcher) requireKey(p *eventv1.JobPolicy) {
	if d.key != keyNotNeeded || p.GetMaxWrongPerMillion() == 0 {
		return
	}
	h := d.host
	if len(h.cfg.RingerKey) == 0 {
		d.key = keySettled
		return
	}
	d.key = keyAwaited
	d.keyTimer = time.AfterFunc(maxKeyWait, func() {
		if h.ctx.Err() == nil {
			h.toDispatcher(keyWaitExpired{})
		}
	})
	h.checks.Allowances.RequestKey()
}

// useKey seeds all further placements with the key, and resumes them.
func (d *dispatcher) useKey(m *newDrawKey) {
	d.matcher.UseKey(m.key, m.opening)
	if d.key == keyAwaited {
		d.keyTimer.Stop()
	}
	d.key = keySettled
}
