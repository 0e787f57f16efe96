package host

import (
	"time"

	"github.com/shardy-network/orchestrator/actors/allowance"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxKeyWait bounds the time for which the dispatcher waits for the secret key that seeds its
// placements (see keyState). It matters only if the log, or the member that owns the allowance
// entity, is unavailable.
const maxKeyWait = time.Second

// A keyState says whether the dispatcher is waiting for this process's first draw key. That is the
// secret (an allowance.Key) that seeds placements and selects the verdicts which the referee
// checks.
//
// The key's hash is written to the log only when an allowance needs it. Until then placements are
// not seeded with a secret, and every verdict of a job with an allowance goes to the referee. The
// dispatcher therefore places nothing between the first such job and the arrival of the key.
// Otherwise the number of affected jobs would depend on how soon the goroutine that writes the hash
// is scheduled.
type keyState uint8

const (
	keyNotNeeded keyState = iota // no job with an allowance has asked for workers yet
	keyAwaited                   // placements are suspended
	keySettled                   // the key has arrived, the wait has timed out, or Config.RingerKey is empty
)

// These are the messages to the dispatcher about the secret key that seeds its placements; see
// keyState.
type (
	newDrawKey struct {
		key     allowance.Key
		opening uint32
	}
	keyWaitExpired struct{}
)

// requireKey requests the secret key for random draws, and suspends placements until it arrives, if
// p is the policy of the first job with an allowance.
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
