package host

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/worker"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file keeps the commands and facts of the current rules away from cluster members that run the previous release.

// ErrUpgrading is returned for a command that some members of the cluster would misunderstand.
var ErrUpgrading = hosterr.ErrUpgrading

// oldestMemberRules is the rules version of the oldest release that can be a member of a cluster.
const oldestMemberRules = 3

// departureGrace is how long the rules of a member stay in force after it has left. It still reads the log and answers
// calls while it hands over its work.
const departureGrace = 10 * time.Second

// A rulesGate holds the rules version that all members of a cluster know.
type rulesGate struct {
	version atomic.Uint32 // 0 until the members are known; written under mu

	mu      sync.Mutex
	members int         // the number of other members in the latest View
	raise   *time.Timer // set during departureGrace
}

// update follows a new View. If a successor has already joined, the member that left has exited and needs no grace.
func (g *rulesGate) update(v View) {
	g.mu.Lock()
	defer g.mu.Unlock()
	version, departed := cmp.Or(v.Rules, actors.Rules), len(v.Members) < g.members
	if g.raise != nil {
		g.raise.Stop()
	}
	g.members, g.raise = len(v.Members), nil
	if !departed || version <= g.version.Load() {
		g.version.Store(version)
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(departureGrace, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.raise == timer { // Otherwise a later View arrived while this call was waiting for mu.
			g.version.Store(version)
		}
	})
	g.raise = timer
}

// Rules returns the version of the rules under which the host decides. It is actors.Rules, except in a cluster that has
// members of an earlier release, or whose members are not known yet.
func (h *Host) Rules() uint32 {
	if !h.mode.clustered() {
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
	rules := h.Rules()
	if rules < 6 && !restrictToRules5(req) {
		return false
	}
	if rules < 5 && !restrictToRules4(req) {
		return false
	}
	return rules >= 4 || h.restrictToRules3(req)
}

// restrictToRules5 stops the additions of rules version 6, which follow from a departure or a pipeline's sample.
// Host.refuse stops late results.
func restrictToRules5(req *request) (send bool) {
	if strip := req.cmd.GetStripSlot(); strip.GetDeparture() != nil {
		strip.Departure = nil
	}
	spec := req.cmd.GetSubmitPipeline().GetSpec()
	if spec.GetSample() == nil {
		return true
	}
	// Under the old rules, a requested bound is the allowance of the jobs, if the policy has one.
	bound := spec.Sample.MaxWrongPerMillion
	lacksAllowance := func(s *eventv1.StageSpec) bool {
		return s.GetPolicy().GetMaxWrongPerMillion() == 0 || s.Policy.Margin < 2
	}
	if bound > 0 && slices.ContainsFunc(spec.Stages, lacksAllowance) {
		req.reply(nil, fmt.Errorf("a pipeline with max_wrong_per_million: %w", ErrUpgrading))
		return false
	}
	spec.Sample = nil
	return true
}

// restrictToRules4 stops the additions of rules version 5.
func restrictToRules4(req *request) (send bool) {
	if strip := req.cmd.GetStripSlot(); strip.GetReason() == eventv1.StripReason_STRIP_REASON_CONTENT_LOST {
		strip.Reason = eventv1.StripReason_STRIP_REASON_UNDELIVERED
	}
	if claim := req.cmd.GetClaimContent(); claim != nil {
		claim.Pipeline = ""
	}
	if req.cmd.GetConfirmCorrection() != nil {
		req.reply(nil, ErrUpgrading)
		return false
	}
	return true
}

// restrictToRules3 stops the additions of rules version 4.
//
// The other additions of version 4 need no case, because they only follow from what is stopped here or from decisions under
// that version: AddChunks from more_chunks, superseded slots from OpenSpare, and so on.
func (h *Host) restrictToRules3(req *request) (send bool) {
	if concernsPools(req.cmd) {
		req.reply(nil, ErrUpgrading)
		return false
	}
	switch k := req.cmd.Kind.(type) {
	case *eventv1.Command_ChangeWindow, *eventv1.Command_OpenSpare, *eventv1.Command_TakeBackSlot, *eventv1.Command_ExtendDeadline:
		req.reply(nil, nil)
		return false
	case *eventv1.Command_StripSlot:
		if k.StripSlot.GetReason() == eventv1.StripReason_STRIP_REASON_TAKEN_BACK {
			req.reply(nil, nil)
			return false
		}
	case *eventv1.Command_CheckStanding:
		h.pool.Go(func() { req.reply(h.readStanding(req)) })
		return false
	case *eventv1.Command_SubmitPipeline:
		if spec := k.SubmitPipeline.GetSpec(); spec.GetMoreChunks() || slices.ContainsFunc(spec.GetStages(), reduces) {
			req.reply(nil, fmt.Errorf("a pipeline with more_chunks or a reduction: %w", ErrUpgrading))
			return false
		} else if spec != nil {
			spec.PrefixedJobs = false
		}
	case *eventv1.Command_ReturnResult:
		if k.ReturnResult.GetDiagnosis() != nil {
			k.ReturnResult.Diagnosis = nil
		}
	case *eventv1.Command_RecordReferee:
		if k.RecordReferee.GetDiagnosis() != nil {
			k.RecordReferee.Diagnosis = nil
		}
	case *eventv1.Command_ResumePipeline, *eventv1.Command_ReuseVerdict, *eventv1.Command_ChangeTenant, *eventv1.Command_RequestDeletion,
		*eventv1.Command_CreateToken, *eventv1.Command_RevokeToken, *eventv1.Command_RecordReload,
		*eventv1.Command_StartBackup, *eventv1.Command_CompleteBackup, *eventv1.Command_AddRuntime:
		req.reply(nil, ErrUpgrading)
		return false
	case *eventv1.Command_RecordWork:
		w := k.RecordWork
		w.OutvotedIn, w.FailedAtUs, w.Policy = nil, 0, nil
		if w.Delta != nil {
			w.Delta.Refuted, w.Delta.Redone = 0, 0
		}
	case *eventv1.Command_ClaimContent:
		k.ClaimContent.Size = 0
	case *eventv1.Command_AdmitModule:
		k.AdmitModule.Source = nil
	case *eventv1.Command_ChangePolicy:
		if k.ChangePolicy.GetPolicy().GetRetentionMs() != 0 {
			req.reply(nil, ErrUpgrading)
			return false
		}
		// An old member stores the new settings without checking them, and a replay would refuse invalid ones.
		if err := policy.Validate(k.ChangePolicy.GetPolicy()); err != nil {
			req.reply(nil, err)
			return false
		}
	}
	return true
}

func reduces(s *eventv1.StageSpec) bool { return s.GetFeed() == eventv1.StageFeed_STAGE_FEED_REDUCE }

// readStanding answers CheckStanding from the log, because gateways also learn of drains in this way. The worker is not on
// trial, since the old rules would never end that.
func (h *Host) readStanding(req *request) (any, error) {
	entity := worker.EntityType.Open(req.to.ID)
	if _, err := foldWorker(h.ctx, h.cfg.Log, req.to.Stream(), entity); err != nil && !isNotFound(err) {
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
