package operator

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/projections/pools"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// defaultInvitationValidity applies to an invitation whose request sets no expiry.
const defaultInvitationValidity = 7 * 24 * time.Hour

var errNoPools = errors.New("this orchestrator runs without pools")

var poolServiceDecl = service{
	name: op.PoolServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewPoolServiceHandler(a.poolService, opts)
	},
	procedures: map[string]procedure{
		op.PoolServiceListPoolsProcedure:                {roles: access.Everyone},
		op.PoolServiceGetPoolProcedure:                  {roles: access.Everyone},
		op.PoolServiceCreatePoolProcedure:               {roles: access.Staff},
		op.PoolServiceChangePoolProcedure:               {roles: access.Staff},
		op.PoolServiceIssueInvitationProcedure:          {roles: access.Staff},
		op.PoolServiceRevokeInvitationProcedure:         {roles: access.Staff},
		op.PoolServiceRemoveWorkerProcedure:             {roles: access.Staff},
		op.PoolServiceRequireInvitationProcedure:        {roles: access.Admin},
		op.PoolServiceSubmitRestrictedJobsProcedure:     {roles: access.Submitters},
		op.PoolServiceSubmitRestrictedPipelineProcedure: {roles: access.Submitters},
	},
	limits: fieldLimits{
		"shardy.event.v1.PoolSettings.tenants": pool.MaxTenants,
		"shardy.event.v1.PoolTenants.names":    pool.MaxTenants,
	},
	errors: []mapping{
		{err: errNoPools, code: connect.CodeUnimplemented, reason: "NO_POOLS"},
		{err: errPoolRefused, code: connect.CodePermissionDenied, reason: "POOL"},
		{err: pool.ErrInvalid, code: connect.CodeInvalidArgument, reason: "POOL_INVALID"},
		{err: pool.ErrNotFound, code: connect.CodeNotFound, reason: "POOL_UNKNOWN"},
		{err: pool.ErrExists, code: connect.CodeAlreadyExists, reason: "POOL_EXISTS"},
		{err: pool.ErrFull, code: connect.CodeFailedPrecondition, reason: "POOL_FULL"},
		{err: pool.ErrNotMember, code: connect.CodeNotFound, reason: "NOT_FOUND"},
		{err: pool.ErrNoInvitation, code: connect.CodeNotFound, reason: "NOT_FOUND"},
	},
}

// poolService manages pools and their invitations.
type poolService struct {
	orchestrator Orchestrator
	rules        func() uint32    // may be nil
	pools        *pools.Directory // may be nil
	policies     *policyCache
	poolResolver *poolResolver
	jobs         *jobService
	pipelines    *pipelineService
}

func newPoolService(c *components, jobs *jobService, pipelines *pipelineService) *poolService {
	return &poolService{
		orchestrator: c.deps.Orchestrator,
		rules:        c.deps.Rules,
		pools:        c.deps.Pools,
		policies:     c.policies,
		poolResolver: c.poolResolver,
		jobs:         jobs,
		pipelines:    pipelines,
	}
}

// CreatePool creates a pool without members.
func (svc *poolService) CreatePool(
	ctx context.Context, req *operatorv1.CreatePoolRequest,
) (*operatorv1.CreatePoolResponse, error) {
	if err := cmp.Or(checkTenants(req.Settings.GetTenants()), svc.checkNoSample(req.Settings.GetNoSample())); err != nil {
		return nil, err
	}
	p, err := svc.commandPool(ctx, req.Name, &eventv1.Command{Kind: &eventv1.Command_CreatePool{
		CreatePool: &eventv1.CreatePool{Name: req.Name, Settings: req.Settings, By: callerOf(ctx).name},
	}})
	return &operatorv1.CreatePoolResponse{Pool: p}, err
}

// ChangePool changes the settings that the request sets.
func (svc *poolService) ChangePool(
	ctx context.Context, req *operatorv1.ChangePoolRequest,
) (*operatorv1.ChangePoolResponse, error) {
	if err := cmp.Or(checkTenants(req.Tenants.GetNames()), checkReason(req.Reason, false),
		svc.checkNoSample(req.GetNoSample())); err != nil {
		return nil, err
	}
	p, err := svc.commandPool(ctx, req.Name, &eventv1.Command{
		Kind: &eventv1.Command_ChangePool{ChangePool: &eventv1.ChangePool{
			Independent: req.Independent, Exclusive: req.Exclusive, NoSample: req.NoSample, Tenants: req.Tenants,
			By: callerOf(ctx).name, Reason: req.Reason,
		}},
	})
	return &operatorv1.ChangePoolResponse{Pool: p}, err
}

// checkNoSample refuses the setting no_sample while the rules in force would ignore it.
func (svc *poolService) checkNoSample(set bool) error {
	if set && svc.rules() < 6 {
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
func (svc *poolService) IssueInvitation(
	ctx context.Context, req *operatorv1.IssueInvitationRequest,
) (*operatorv1.IssueInvitationResponse, error) {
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
	_, err = svc.commandPool(ctx, req.Pool, &eventv1.Command{
		Kind: &eventv1.Command_IssueInvitation{IssueInvitation: &eventv1.IssueInvitation{
			Sha256:  sum[:],
			ValidS:  cmp.Or(req.ValidS, uint64(defaultInvitationValidity.Seconds())),
			MaxUses: req.MaxUses,
			Note:    req.Note,
			By:      callerOf(ctx).name,
		}},
	})
	if err != nil {
		return nil, err
	}
	svc.pools.View(req.Pool, func(s *pool.State) {
		res.Invitation = describeInvitation(s.Invitations[pool.InvitationID(sum)])
	})
	return res, nil
}

// RevokeInvitation ends an invitation and the membership of every worker that joined with it.
func (svc *poolService) RevokeInvitation(
	ctx context.Context, req *operatorv1.RevokeInvitationRequest,
) (*operatorv1.RevokeInvitationResponse, error) {
	if err := cmp.Or(checkText("id", req.Id, maxName), checkReason(req.Reason, false)); err != nil {
		return nil, err
	}
	_, err := svc.commandPool(ctx, req.Pool, &eventv1.Command{Kind: &eventv1.Command_RevokeInvitation{
		RevokeInvitation: &eventv1.RevokeInvitation{Id: req.Id, By: callerOf(ctx).name, Reason: req.Reason},
	}})
	return &operatorv1.RevokeInvitationResponse{}, err
}

// RemoveWorker ends the membership of one worker.
func (svc *poolService) RemoveWorker(
	ctx context.Context, req *operatorv1.RemoveWorkerRequest,
) (*operatorv1.RemoveWorkerResponse, error) {
	if err := cmp.Or(checkWorkerKey(req.Key), checkReason(req.Reason, false)); err != nil {
		return nil, err
	}
	_, err := svc.commandPool(ctx, req.Pool, &eventv1.Command{Kind: &eventv1.Command_RemoveWorker{
		RemoveWorker: &eventv1.RemoveWorker{Worker: req.Key, By: callerOf(ctx).name, Reason: req.Reason},
	}})
	return &operatorv1.RemoveWorkerResponse{}, err
}

// RequireInvitation sets whether the deployment refuses workers that are not members of a pool.
func (svc *poolService) RequireInvitation(
	ctx context.Context, req *operatorv1.RequireInvitationRequest,
) (*operatorv1.RequireInvitationResponse, error) {
	if err := checkReason(req.Reason, true); err != nil {
		return nil, err
	}
	_, err := svc.orchestrator.Do(ctx, policyAddress, &eventv1.Command{Kind: &eventv1.Command_RequireInvitation{
		RequireInvitation: &eventv1.RequireInvitation{Required: req.Required, By: callerOf(ctx).name, Reason: req.Reason},
	}})
	svc.policies.invalidate()
	return &operatorv1.RequireInvitationResponse{}, err
}

// commandPool sends a command to a pool, and returns the pool after the change has taken effect in this process.
func (svc *poolService) commandPool(
	ctx context.Context, name string, cmd *eventv1.Command,
) (p *operatorv1.Pool, err error) {
	if err := svc.poolResolver.loadPool(ctx, name); err != nil {
		return nil, err
	}
	if cmd.GetCreatePool() == nil && !svc.pools.View(name, func(*pool.State) {}) {
		return nil, unknownPool(name)
	}
	if _, err := svc.orchestrator.Do(ctx, pool.Address(name), cmd); err != nil {
		return nil, fmt.Errorf("pool %s: %w", name, err)
	}
	err = svc.poolResolver.loadPool(ctx, name)
	svc.pools.View(name, func(s *pool.State) { p = describePool(s) })
	return p, err
}

func unknownPool(name string) error {
	return fmt.Errorf("%w: %s; \"shardy pool list\" shows the pools that you may use", pool.ErrNotFound, name)
}

// ListPools lists the pools that the caller may see.
func (svc *poolService) ListPools(
	ctx context.Context, _ *operatorv1.ListPoolsRequest,
) (*operatorv1.ListPoolsResponse, error) {
	current, err := svc.policies.current(ctx)
	if err != nil {
		return nil, err
	}
	res := &operatorv1.ListPoolsResponse{RequireInvitation: current.policy.GetRequireInvitation()}
	for _, name := range svc.pools.Names() {
		svc.pools.View(name, func(s *pool.State) {
			if p := callerOf(ctx).visiblePool(s); p != nil {
				res.Pools = append(res.Pools, p)
			}
		})
	}
	return res, nil
}

// GetPool returns a pool, with its invitations and members unless the caller is a client.
func (svc *poolService) GetPool(
	ctx context.Context, req *operatorv1.GetPoolRequest,
) (*operatorv1.GetPoolResponse, error) {
	if err := svc.poolResolver.loadPool(ctx, req.Name); err != nil {
		return nil, err
	}
	c := callerOf(ctx)
	res := new(operatorv1.GetPoolResponse)
	svc.pools.View(req.Name, func(s *pool.State) {
		res.Pool = c.visiblePool(s)
		if !c.Is(access.Readers) {
			return
		}
		res.Invitations = make([]*operatorv1.Invitation, len(s.Invitations))
		for _, i := range s.Invitations {
			res.Invitations[len(s.Invitations)-1-i.Number] = describeInvitation(i)
		}
		for key, m := range s.Members {
			res.Members = append(res.Members, &operatorv1.PoolMember{
				Key:        key[:],
				Invitation: m.Invitation,
				JoinedUs:   m.JoinedUs,
			})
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
	case c.Is(access.Readers):
		return describePool(s)
	case !slices.ContainsFunc(c.Tenants, s.Allows):
		return nil
	}
	p := describePool(s)
	p.Settings = &eventv1.PoolSettings{
		Independent: s.Settings.GetIndependent(),
		Exclusive:   s.Settings.GetExclusive(),
		NoSample:    s.Settings.GetNoSample(),
	}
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
var invitationStates = map[error]string{
	nil:             "open",
	pool.ErrExpired: "expired",
	pool.ErrUsed:    "used",
	pool.ErrRevoked: "revoked",
}

func describeInvitation(i pool.Invitation) *operatorv1.Invitation {
	f := i.Issued
	return &operatorv1.Invitation{
		Id:        f.GetId(),
		State:     invitationStates[i.Check(time.Now().UnixMicro())],
		ExpiresUs: f.GetExpiresUs(),
		MaxUses:   f.GetMaxUses(),
		Uses:      i.Uses,
		Note:      f.GetNote(),
		By:        f.GetBy(),
		IssuedUs:  f.GetAtUs(),
	}
}

// SubmitRestrictedJobs is the same as SubmitJobs.
func (svc *poolService) SubmitRestrictedJobs(
	ctx context.Context, req *operatorv1.SubmitJobsRequest,
) (*operatorv1.SubmitJobsResponse, error) {
	return svc.jobs.SubmitJobs(ctx, req)
}

// SubmitRestrictedPipeline is the same as SubmitPipeline.
func (svc *poolService) SubmitRestrictedPipeline(
	ctx context.Context, req *operatorv1.SubmitPipelineRequest,
) (*operatorv1.SubmitPipelineResponse, error) {
	return svc.pipelines.SubmitPipeline(ctx, req)
}
