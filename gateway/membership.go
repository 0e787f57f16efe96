package gateway

import (
	"cmp"

	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func invitationError(format string, args ...any) *wire.Error {
	return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_INVITATION, format, args...)
}

var errUninvited = invitationError("this orchestrator accepts only invited workers: ask its operator for an invitation, " +
	"and pass it to a current release of shardy worker with --invitation, or open its link in the browser")

// join determines the session's pool, after the worker has proved its key. It returns an error if the worker may not
// connect.
func (c *workerConn) join(p *workerv1.Proof) (err error) {
	g := c.gw
	c.blocks = p.GetBlocks() && g.blockStore() != nil
	switch {
	case p.GetInvitation() != "" && !p.GetPools():
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_MALFORMED, "a proof with an invitation must set pools")
	case p.GetInvitation() != "":
		c.membership, err = g.invitations.redeem(c.key[:], p.GetInvitation())
	case p.GetPools():
		c.membership = g.deps.Pools.Latest(c.key[:])
	}
	if err != nil {
		return err
	}
	if why := c.whyUnwelcome(); why != nil {
		return why
	}
	if c.membership.Pool != "" {
		g.limiter.exempt(c.ip)
	}
	c.exempt = c.membership.Pool != ""
	return nil
}

// whyUnwelcome returns the reason why the session must end because of its pool or its lack of one, or nil.
func (c *workerConn) whyUnwelcome() *wire.Error {
	deps, was := &c.gw.deps, c.membership
	if was.Pool == "" {
		if deps.RequireInvitation != nil && deps.RequireInvitation() {
			return errUninvited
		}
		return nil
	}
	switch now := deps.Pools.In(was.Pool, c.key[:]); {
	case now.Pool == "":
		return invitationError("this worker was removed from pool %s, or its invitation was revoked; ask the operator for a new invitation", was.Pool)
	case now != was: // A session's identity group is fixed, so the worker reconnects. It keeps its tasks.
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE,
			"the settings of pool %s have changed; connect again", was.Pool)
	}
	return nil
}

// ReviewMemberships ends the sessions that the current pools and the policy no longer allow, and takes the
// tasks of a pool away from its former members. The gateway calls it itself when a pool changes. It does not block.
func (g *Gateway) ReviewMemberships() {
	g.trySpawn(func() {
		g.workers.eachSession(func(s *session) {
			if why := cmp.Or(s.whyUnwelcome(), s.whyOutdated()); why != nil {
				s.close(why)
			}
		})
		g.workers.eachLocked(func(w *workerEntry) {
			isMember := func(name string) bool { return name == "" || g.deps.Pools.Has(name, w.key[:]) }
			w.step(tasktable.PoolsChanged{MayRun: isMember})
		})
	})
}

// mayRun reports whether the worker may compute a job that is restricted to the named pool, or to none. The dispatcher
// selects workers by the same rule, but its knowledge may be out of date or belong to an earlier session.
func (c *workerConn) mayRun(name string) bool {
	if name == "" {
		return !c.membership.Exclusive
	}
	return name == c.membership.Pool && c.gw.deps.Pools.Has(name, c.key[:])
}

// Serves reports whether a worker is connected to this gateway, and may compute jobs that are restricted to the named
// pool. The empty name stands for unrestricted jobs.
func (g *Gateway) Serves(key []byte, pool string) bool {
	if len(key) != 32 {
		return false
	}
	s := g.workers.session(key)
	return s != nil && s.mayRun(pool)
}
