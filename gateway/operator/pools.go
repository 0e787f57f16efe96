package operator

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/pool"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// defaultInvitationValidity applies to an invitation whose request sets no expiry.
const defaultInvitationValidity = 7 * 24 * time.Hour

var errNoPools = errors.New("this orchestrator runs without pools")

// CreatePool creates a pool without members.
func (a *API) CreatePool(ctx context.Context, req *operatorv1.CreatePoolRequest) (*operatorv1.CreatePoolResponse, error) {
	if err := cmp.Or(checkTenants(req.Settings.GetTenants()), a.checkNoSample(req.Settings.GetNoSample())); err != nil {
		return nil, err
	}
	p, err := a.commandPool(ctx, req.Name, &eventv1.Command{Kind: &eventv1.Command_CreatePool{
		CreatePool: &eventv1.CreatePool{Name: req.Name, Settings: req.Settings, By: callerOf(ctx).name},
	}})
	return &operatorv1.CreatePoolResponse{Pool: p}, err
}

// ChangePool changes the settings that the request sets.
func (a *API) ChangePool(ctx context.Context, req *operatorv1.ChangePoolRequest) (*operatorv1.ChangePoolResponse, error) {
	if err := cmp.Or(checkTenants(req.Tenants.GetNames()), checkReason(req.Reason, false), a.checkNoSample(req.GetNoSample())); err != nil {
		return nil, err
	}
	p, err := a.commandPool(ctx, req.Name, &eventv1.Command{Kind: &eventv1.Command_ChangePool{ChangePool: &eventv1.ChangePool{
		Independent: req.Independent, Exclusive: req.Exclusive, NoSample: req.NoSample, Tenants: req.Tenants,
		By: callerOf(ctx).name, Reason: req.Reason,
	}}})
	return &operatorv1.ChangePoolResponse{Pool: p}, err
}

// checkNoSample refuses the setting no_sample while the rules in force would ignore it.
func (a *API) checkNoSample(set bool) error {
	if set && a.deps.Rules != nil && a.deps.Rules() < 6 {
		return fmt.Errorf("no_sample: %w", host.ErrUpgrading)
	}
	return nil
}

func checkTenants(names []string) error {
	for _, name := range names {
		if err := checkTenant(name); err != nil {
			return err
		}
	}
	return nil
}

// IssueInvitation creates an invitation, and records only its hash.
func (a *API) IssueInvitation(ctx context.Context, req *operatorv1.IssueInvitationRequest) (*operatorv1.IssueInvitationResponse, error) {
	if err := cmp.Or(pool.CheckName(req.Pool), checkText("note", req.Note, MaxReason)); err != nil {
		return nil, err
	}
	var secret [pool.SecretSize]byte
	rand.Read(secret[:]) // never fails
	res := &operatorv1.IssueInvitationResponse{Secret: pool.FormatInvitation(req.Pool, secret)}
	_, sum, err := pool.ParseInvitation(res.Secret)
	if err != nil {
		return nil, err
	}
	_, err = a.commandPool(ctx, req.Pool, &eventv1.Command{Kind: &eventv1.Command_IssueInvitation{IssueInvitation: &eventv1.IssueInvitation{
		Sha256: sum[:], ValidS: cmp.Or(req.ValidS, uint64(defaultInvitationValidity.Seconds())), MaxUses: req.MaxUses, Note: req.Note,
		By: callerOf(ctx).name,
	}}})
	if err != nil {
		return nil, err
	}
	a.deps.Pools.View(req.Pool, func(s *pool.State) { res.Invitation = describeInvitation(s.Invitations[pool.InvitationID(sum)]) })
	return res, nil
}

// RevokeInvitation ends an invitation and the membership of every worker that joined with it.
func (a *API) RevokeInvitation(ctx context.Context, req *operatorv1.RevokeInvitationRequest) (*operatorv1.RevokeInvitationResponse, error) {
	if err := cmp.Or(checkText("id", req.Id, maxName), checkReason(req.Reason, false)); err != nil {
		return nil, err
	}
	_, err := a.commandPool(ctx, req.Pool, &eventv1.Command{Kind: &eventv1.Command_RevokeInvitation{
		RevokeInvitation: &eventv1.RevokeInvitation{Id: req.Id, By: callerOf(ctx).name, Reason: req.Reason},
	}})
	return &operatorv1.RevokeInvitationResponse{}, err
}

// RemoveWorker ends the membership of one worker.
func (a *API) RemoveWorker(ctx context.Context, req *operatorv1.RemoveWorkerRequest) (*operatorv1.RemoveWorkerResponse, error) {
	if err := cmp.Or(checkWorkerKey(req.Key), checkReason(req.Reason, false)); err != nil {
		return nil, err
	}
	_, err := a.commandPool(ctx, req.Pool, &eventv1.Command{Kind: &eventv1.Command_RemoveWorker{
		RemoveWorker: &eventv1.RemoveWorker{Worker: req.Key, By: callerOf(ctx).name, Reason: req.Reason},
	}})
	return &operatorv1.RemoveWorkerResponse{}, err
}

// RequireInvitation sets whether the deployment refuses workers that are not members of a pool.
func (a *API) RequireInvitation(ctx context.Context, req *operatorv1.RequireInvitationRequest) (*operatorv1.RequireInvitationResponse, error) {
	if err := checkReason(req.Reason, true); err != nil {
		return nil, err
	}
	_, err := a.deps.Orchestrator.Do(ctx, policyAddress, &eventv1.Command{Kind: &eventv1.Command_RequireInvitation{
		RequireInvitation: &eventv1.RequireInvitation{Required: req.Required, By: callerOf(ctx).name, Reason: req.Reason},
	}})
	a.policies.invalidate()
	return &operatorv1.RequireInvitationResponse{}, err
}

// commandPool sends a command to a pool, and returns the pool after the change has taken effect in this process.
func (a *API) commandPool(ctx context.Context, name string, cmd *eventv1.Command) (p *operatorv1.Pool, err error) {
	if err := a.loadPool(ctx, name); err != nil {
		return nil, err
	}
	if cmd.GetCreatePool() == nil && !a.deps.Pools.View(name, func(*pool.State) {}) {
		return nil, unknownPool(name)
	}
	if _, err := a.deps.Orchestrator.Do(ctx, pool.Address(name), cmd); err != nil {
		return nil, fmt.Errorf("pool %s: %w", name, err)
	}
	err = a.loadPool(ctx, name)
	a.deps.Pools.View(name, func(s *pool.State) { p = describePool(s) })
	return p, err
}

// loadPool brings a pool in the directory up to date, because another cluster member may just have changed it.
func (a *API) loadPool(ctx context.Context, name string) error {
	if a.deps.Pools == nil {
		return errNoPools
	}
	if err := pool.CheckName(name); err != nil {
		return err
	}
	return a.deps.Pools.Load(ctx, name)
}

func unknownPool(name string) error {
	return fmt.Errorf("%w: %s; \"shardy pool list\" shows the pools that you may use", pool.ErrNotFound, name)
}

// ListPools lists the pools that the caller may see.
func (a *API) ListPools(ctx context.Context, _ *operatorv1.ListPoolsRequest) (*operatorv1.ListPoolsResponse, error) {
	current, err := a.policies.current(ctx, a.deps.Log)
	if err != nil {
		return nil, err
	}
	res := &operatorv1.ListPoolsResponse{RequireInvitation: current.policy.GetRequireInvitation()}
	for _, name := range a.deps.Pools.Names() {
		a.deps.Pools.View(name, func(s *pool.State) {
			if p := callerOf(ctx).visiblePool(s); p != nil {
				res.Pools = append(res.Pools, p)
			}
		})
	}
	return res, nil
}

// GetPool returns a pool, with its invitations and members unless the caller is a client.
func (a *API) GetPool(ctx context.Context, req *operatorv1.GetPoolRequest) (*operatorv1.GetPoolResponse, error) {
	if err := a.loadPool(ctx, req.Name); err != nil {
		return nil, err
	}
	c, res := callerOf(ctx), new(operatorv1.GetPoolResponse)
	a.deps.Pools.View(req.Name, func(s *pool.State) {
		if res.Pool = c.visiblePool(s); !c.hasRole(readers) {
			return
		}
		res.Invitations = make([]*operatorv1.Invitation, len(s.Invitations))
		for _, i := range s.Invitations {
			res.Invitations[len(s.Invitations)-1-i.Number] = describeInvitation(i)
		}
		for key, m := range s.Members {
			res.Members = append(res.Members, &operatorv1.PoolMember{Key: key[:], Invitation: m.Invitation, JoinedUs: m.JoinedUs})
		}
	})
	if res.Pool == nil {
		return nil, unknownPool(req.Name)
	}
	slices.SortFunc(res.Members, func(x, y *operatorv1.PoolMember) int {
		return cmp.Or(cmp.Compare(y.JoinedUs, x.JoinedUs), bytes.Compare(x.Key, y.Key))
	})
	return res, nil
}

// visiblePool returns the pool as the caller may see it, or nil. A client does not learn of other tenants.
func (c *caller) visiblePool(s *pool.State) *operatorv1.Pool {
	switch {
	case c.hasRole(readers):
		return describePool(s)
	case !slices.ContainsFunc(c.tenants, s.Allows):
		return nil
	}
	p := describePool(s)
	p.Settings = &eventv1.PoolSettings{Independent: s.Settings.GetIndependent(), Exclusive: s.Settings.GetExclusive(), NoSample: s.Settings.GetNoSample()}
	return p
}

func describePool(s *pool.State) *operatorv1.Pool {
	p := &operatorv1.Pool{Name: s.Name, Settings: s.Settings, Members: uint32(len(s.Members)), CreatedUs: s.CreatedUs}
	now := time.Now().UnixMicro()
	for _, i := range s.Invitations {
		if i.Check(now) == nil {
			p.OpenInvitations++
		}
	}
	return p
}

// invitationStates names the results of pool.Invitation.Check.
var invitationStates = map[error]string{nil: "open", pool.ErrExpired: "expired", pool.ErrUsed: "used", pool.ErrRevoked: "revoked"}

func describeInvitation(i pool.Invitation) *operatorv1.Invitation {
	f := i.Issued
	return &operatorv1.Invitation{
		Id: f.GetId(), State: invitationStates[i.Check(time.Now().UnixMicro())], ExpiresUs: f.GetExpiresUs(), MaxUses: f.GetMaxUses(),
		Uses: i.Uses, Note: f.GetNote(), By: f.GetBy(), IssuedUs: f.GetAtUs(),
	}
}
