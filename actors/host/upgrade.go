package host

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	"github.com/shardy-network/orchestrator/actors/worker"
)

// This file keeps the commands and facts of the current rules away from cluster members that run the previous release.

// ErrUpgrading is returned for a command that some members of the cluster would misunderstand.
var ErrUpgrading = hosterr.ErrUpgrading

// oldestMemberRules is the rules version of the oldest release that can be a member of a cluster.
const oldestMemberRules = 3

// departureGrace is how long the rules of a member stay in force after it has left. It still reads the log and answers
// calls while it hands over its work.
const departureGrace = 10 * time.Second

// commonRules holds the rules version that all members of a cluster know.
type commonRules struct {
	version atomic.Uint32 // 0 until the members are known; written under mu

	mu      sync.Mutex
	members int         // the number of other members in the latest View
	raise   *time.Timer // set during departureGrace
}

// update follows a new View. If a successor has already joined, the member that left has exited and needs no grace.
func (r *commonRules) update(v View) {
	r.mu.Lock()
	defer r.mu.Unlock()
	version := cmp.Or(v.Rules, actors.Rules)
	departed := len(v.Members) < r.members
	if r.raise != nil {
		r.raise.Stop()
	}
	r.members = len(v.Members)
	r.raise = nil
	if !departed || version <= r.version.Load() {
		r.version.Store(version)
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(departureGrace, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.raise == timer { // Otherwise a later View arrived while this call was waiting for mu.
			r.version.Store(version)
		}
	})
	r.raise = timer
}

// Rules returns the version of the rules under which the host decides. It is actors.Rules, except in a cluster that has
// members of an earlier release, or whose members are not known yet.
func (h *Host) Rules() uint32 {
	if !h.clustered() {
		return actors.Rules
	}
	return cmp.Or(h.member.rules.version.Load(), oldestMemberRules)
}

// restrictToOldRules removes from a command the fields that the rules in force lack. If the command cannot be sent at
// all, it answers the request and reports false.
func (h *Host) restrictToOldRules(req *request) (send bool) {
	if req.kind == kindPeerInternal || req.kind == kindPeerExternal {
		return true // The sender has done this, unless it already knows that the upgrade is over.
	}
	switch err := catalog.Downgrade(req.cmd, h.Rules()); {
	case err == nil:
		return true
	case errors.Is(err, declare.ErrSkipped):
		req.reply(nil, nil)
	case req.cmd.GetCheckStanding() != nil:
		h.pool.Go(func() { req.reply(h.readStanding(req)) })
	default:
		req.reply(nil, err)
	}
	return false
}

// readStanding answers CheckStanding from the log, because gateways also learn of drains in this way. The worker is not
// on trial, since the old rules would never end that.
func (h *Host) readStanding(req *request) (any, error) {
	entity := worker.EntityType.Open(req.to.ID)
	if _, err := foldFromSnapshot(h.ctx, h.cfg.Log, req.to, entity); err != nil && !isNotFound(err) {
		return nil, err
	}
	d, err := entity.Decide(actors.Rules, req.cmd)
	if err != nil {
		return nil, err
	}
	standing := d.Reply.(worker.Standing)
	standing.Trusted = true
	return standing, nil
}
