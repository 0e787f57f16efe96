package gateway

import (
	"context"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/gateway/wire"
	"github.com/shardy-network/orchestrator/projections/pools"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// poolReadsPerSecond limits the reads of the log that invitations cause before they are known to be genuine.
const poolReadsPerSecond = 20

func invitationError(format string, args ...any) *wire.Error {
	return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_INVITATION, format, args...)
}

var errUninvited = invitationError("this orchestrator accepts only invited workers: ask its operator for an invitation, " +
	"and pass it to a current release of shardy worker with --invitation, or open its link in the browser")

// join determines the session's pool, after the worker has proved its key. It returns an error if the worker may not connect.
func (s *session) join(p *workerv1.Proof) (err error) {
	g := s.gw
	switch {
	case p.GetInvitation() != "" && !p.GetPools():
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_MALFORMED, "a proof with an invitation must set pools")
	case p.GetInvitation() != "":
		s.membership, err = g.redeem(s.key[:], p.GetInvitation())
	case p.GetPools():
		s.membership = g.deps.Pools.Latest(s.key[:])
	}
	if err != nil {
		return err
	}
	if why := s.whyUnwelcome(); why != nil {
		return why
	}
	if s.membership.Pool != "" {
		g.limiter.exempt(s.ip)
	}
	s.exempt = s.membership.Pool != ""
	return nil
}

// redeem returns the membership that an invitation gives a worker, and enrols the worker if necessary. A member keeps its
// membership if the invitation that it presents is refused. After a temporary failure it must try again, because the
// operator may be about to revoke the invitation that the new one replaces.
func (g *Gateway) redeem(key []byte, text string) (pools.Membership, error) {
	name, sum, err := pool.ParseInvitation(text)
	if err != nil {
		return pools.Membership{}, invitationError("%s", err)
	}
	enrol, err := g.checkInvitation(name, sum, key)
	if errors.Is(err, pool.ErrNoInvitation) && g.deps.Elsewhere != nil { // Another member may have issued it a moment ago.
		if !g.poolReads.Allow() || g.loadPool(name) != nil {
			return pools.Membership{}, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE, "the invitation cannot be checked now; try again later")
		}
		enrol, err = g.checkInvitation(name, sum, key)
	}
	if enrol != nil {
		if _, err = g.execute(pool.Address(name), enrol); err == nil || !temporary(err) {
			err = errors.Join(err, g.loadPool(name))
		}
	}
	m := g.deps.Pools.In(name, key)
	switch {
	case err != nil && (temporary(err) || errors.Is(err, context.Canceled)):
		g.log.Error("cannot enrol a worker", "pool", name, "error", err)
		return pools.Membership{}, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE, "try again later")
	case m.Pool != "":
		if err != nil {
			g.log.Warn("a member's new invitation is refused, so its membership still depends on the earlier one",
				"pool", name, "worker", hex.EncodeToString(key), "error", err)
		}
		return m, nil
	case err == nil: // The membership has already ended.
		err = pool.ErrRevoked
	}
	return m, invitationError("cannot join pool %s: %s; ask the operator for a new invitation", name, err)
}

// checkInvitation returns the command that enrols the worker, or nil if there is nothing to record. It decides the command on
// the directory's state, so that a refused invitation never reaches the pool's entity.
func (g *Gateway) checkInvitation(name string, sum [32]byte, key []byte) (enrol *eventv1.Command, err error) {
	id := pool.InvitationID(sum)
	cmd := &eventv1.Command{AtUs: time.Now().UnixMicro(), Kind: &eventv1.Command_EnrolWorker{EnrolWorker: &eventv1.EnrolWorker{Worker: key, Invitation: id}}}
	d, err := actors.Decision{}, pool.ErrNoInvitation // An unknown pool looks the same as a wrong secret.
	g.deps.Pools.View(name, func(s *pool.State) {
		if subtle.ConstantTimeCompare(s.Invitations[id].Issued.GetSha256(), sum[:]) == 1 {
			d, err = pool.Decide(*s, cmd)
		}
	})
	if len(d.Facts) == 0 {
		return nil, err
	}
	return cmd, nil
}

func (g *Gateway) loadPool(name string) error {
	ctx, cancel := context.WithTimeout(g.ctx, g.cfg.CommandTimeout)
	defer cancel()
	return g.deps.Pools.Load(ctx, name)
}

// whyUnwelcome returns the reason why the session must end because of its pool or its lack of one, or nil.
func (s *session) whyUnwelcome() *wire.Error {
	deps, was := &s.gw.deps, s.membership
	if was.Pool == "" {
		if deps.RequireInvitation != nil && deps.RequireInvitation() {
			return errUninvited
		}
		return nil
	}
	switch now := deps.Pools.In(was.Pool, s.key[:]); {
	case now.Pool == "":
		return invitationError("this worker was removed from pool %s, or its invitation was revoked; ask the operator for a new invitation", was.Pool)
	case now != was: // A session's identity group is fixed, so the worker reconnects. It keeps its tasks.
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE, "the settings of pool %s have changed; connect again", was.Pool)
	}
	return nil
}

// ReviewMemberships ends the sessions that the current pools and Deps.RequireInvitation no longer allow, and takes the
// tasks of a pool away from its former members. The gateway calls it itself when a pool changes. It does not block.
func (g *Gateway) ReviewMemberships() {
	g.trySpawn(func() {
		g.sessions.each(func(s *session) {
			if why := s.whyUnwelcome(); why != nil {
				s.close(why)
			}
		})
		for _, t := range g.disconnected.removeTasks(func(t *task) bool {
			name := t.Spec.GetPool()
			return name != "" && !g.deps.Pools.Has(name, t.Worker)
		}) {
			g.stripForbidden(t.Task)
		}
	})
}

// mayRun reports whether the worker may compute a job that is restricted to the named pool, or to none. The dispatcher
// selects workers by the same rule, but its knowledge may be out of date or belong to an earlier session.
func (s *session) mayRun(name string) bool {
	if name == "" {
		return !s.membership.Exclusive
	}
	return name == s.membership.Pool && s.gw.deps.Pools.Has(name, s.key[:])
}

// stripForbidden takes away a task that its worker may not compute. The attempt does not count.
func (g *Gateway) stripForbidden(t actors.Task) {
	g.strip(t, eventv1.StripReason_STRIP_REASON_DRAINED, forbiddenDetail)
}

const forbiddenDetail = "the worker's membership of a pool has changed"

// Serves reports whether a worker is connected to this gateway, and may compute jobs that are restricted to the named
// pool. The empty name stands for unrestricted jobs.
func (g *Gateway) Serves(key []byte, pool string) bool {
	if len(key) != 32 {
		return false
	}
	s := g.sessions.get(key)
	return s != nil && s.mayRun(pool)
}
