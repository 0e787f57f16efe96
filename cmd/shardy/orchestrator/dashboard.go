package orchestrator

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"slices"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/browser"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/projections/dashboard"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// buildDashboard creates the dashboard and connects it to the other components.
func (o *Orchestrator) buildDashboard(context.Context) (err error) {
	if o.cfg.lean() {
		return nil
	}
	o.fleet = o.newFleetPage()
	deps := dashboard.Deps{
		Model:       o.views.model,
		Runner:      o.views.runner,
		Log:         o.storage.history(),
		Blobs:       o.storage.blobs,
		Actions:     actions{o.api},
		Figures:     o.dashboardStats,
		Explain:     o.host.Explain,
		Diagnostics: o.diagnostics,
		Live: func(key []byte) (dashboard.LiveWorker, bool) {
			credits, held, ok := o.gateway.Live(key)
			return dashboard.LiveWorker{Credits: credits, InFlight: int(held), Node: o.cfg.Node}, ok
		},
		Address:       func(r *http.Request) string { return o.gateway.AddressOf(r).String() },
		Pools:         dashboardPools{actions: actions{o.api}, directory: o.pools},
		TenantModules: o.api.TenantModules,
		Tenants:       tenantPages{actions: actions{o.api}, Quotas: o.views.quotas},
		FailedChunks:  o.api.ListFailedChunksForDashboard,
		ModuleNames:   exampleNames(),
		Secure:        o.cfg.SecureCookies,
		Version:       o.cfg.Version,
		Node:          o.cfg.Node,
		Logger:        o.cfg.Logger,
	}
	deps.DescribePipeline = o.api.PipelineForDashboard
	deps.TaskReports = o.api.TaskReportsForDashboard
	deps.Table = o.api.TableForDashboard
	deps.Deletions = dashboardDeletions{actions{o.api}}
	deps.ModerateName = actions{o.api}.moderateName
	deps.PublicPage = o.publicPage
	deps.Backups = dashboardBackups{o}
	if !o.cfg.NoBrowsers {
		deps.Join = browser.Path
	}
	if o.cluster != nil {
		deps.LoginKey = o.cfg.Cluster.Secrets.Login[:]
	}
	if o.ledger.node != nil {
		shown := dashboardLedger{api: o.api, chain: o.ledger.node.Chain()}
		deps.Ledger = shown
		deps.Mesh = shown
	}
	if o.cluster != nil {
		deps.Cluster = clusterAPI{o}
	}
	if o.api.Open() == nil {
		deps.Access = access{o.api}
		deps.WhileValid = o.api.WhileValid
	}
	deps.Tokens = actions{o.api}
	o.dashboard, err = dashboard.New(deps)
	if err != nil {
		return err
	}
	o.closers.add(o.dashboard.Close)
	return nil
}

// exampleNames returns the names of the example programs in this binary, by the SHA-256 of their
// modules.
func exampleNames() map[[32]byte]string {
	names := map[[32]byte]string{}
	for _, name := range slices.Concat(examples.Names(), examples.Kernels()) {
		names[sha256.Sum256(examples.Module(name))] = name
	}
	return names
}

// access authenticates dashboard users with the API's bearer tokens.
type access struct{ api *operator.API }

func (a access) Identify(_ context.Context, token string) (dashboard.Viewer, error) {
	b, err := a.api.Identify(token)
	if err != nil && connect.CodeOf(err) != connect.CodeUnauthenticated {
		return dashboard.Viewer{}, errors.Join(events.ErrUnavailable, err)
	}
	if err != nil {
		return dashboard.Viewer{}, errors.Join(dashboard.ErrDenied, err)
	}
	v := dashboard.Viewer{Name: b.Name, Tenants: b.Tenants, TokenID: b.TokenID}
	switch b.Role {
	case operator.Admin:
		v.Role = dashboard.RoleAdmin
	case operator.Operator, operator.Client:
		v.Role = dashboard.RoleOperator
	default:
		v.Role = dashboard.RoleViewer
	}
	return v, nil
}

// actions performs the dashboard's actions by calling the API on behalf of the logged-in user.
type actions struct{ api *operator.API }

// act authorises and calls one API method, and converts its error for the dashboard.
func act[Req, Res any](
	ctx context.Context, a actions, by, procedure string, method func(context.Context, *Req) (*Res, error), req *Req,
) (*Res, error) {
	ctx, err := a.api.Act(ctx, a.bearer(ctx, by), procedure)
	if err != nil {
		return nil, dashboardError(err)
	}
	res, err := method(ctx, req)
	return res, dashboardError(err)
}

// dashboardError converts an API error that the user caused into the dashboard's error types.
// Server-side failures are returned unchanged.
func dashboardError(err error) error {
	if err == nil {
		return nil
	}
	switch code, reason, text := operator.Refusal(err); code {
	case connect.CodeInternal, connect.CodeDataLoss, connect.CodeUnavailable, connect.CodeCanceled,
		connect.CodeDeadlineExceeded:
		return err
	case connect.CodeNotFound:
		return errors.Join(dashboard.ErrNotFound, err)
	default:
		return &dashboard.Refusal{Code: reason, Text: text}
	}
}

func (a actions) DrainWorker(ctx context.Context, by string, key []byte, reason string) error {
	_, err := act(ctx, a, by, op.WorkerServiceDrainWorkerProcedure, a.api.DrainWorker,
		&operatorv1.DrainWorkerRequest{Key: key, Reason: reason})
	return err
}

func (a actions) BanWorker(ctx context.Context, by string, key []byte, reason string) error {
	_, err := act(ctx, a, by, op.WorkerServiceBanWorkerProcedure, a.api.BanWorker,
		&operatorv1.BanWorkerRequest{Key: key, Reason: reason})
	return err
}

func (a actions) ReinstateWorker(ctx context.Context, by string, key []byte, reason string) error {
	_, err := act(ctx, a, by, op.WorkerServiceReinstateWorkerProcedure, a.api.ReinstateWorker,
		&operatorv1.ReinstateWorkerRequest{Key: key, Reason: reason})
	return err
}

func (a actions) moderateName(ctx context.Context, by string, key []byte, hidden bool, reason string) error {
	_, err := act(ctx, a, by, op.ModerationServiceModerateNameProcedure, a.api.ModerateName,
		&operatorv1.ModerateNameRequest{Key: key, Hidden: hidden, Reason: reason})
	return err
}

func (a actions) CancelJob(ctx context.Context, by, job, reason string) error {
	_, err := act(ctx, a, by, op.JobServiceCancelJobProcedure, a.api.CancelJob,
		&operatorv1.CancelJobRequest{Id: job, Reason: reason})
	return err
}

func (a actions) CancelPipeline(ctx context.Context, by, pipeline, reason string) error {
	_, err := act(ctx, a, by, op.PipelineServiceCancelPipelineProcedure, a.api.CancelPipeline,
		&operatorv1.CancelPipelineRequest{Id: pipeline, Reason: reason})
	return err
}

func (a actions) RequeueJobs(
	ctx context.Context, by string, jobs []string, reason string, dry bool,
) ([]dashboard.Outcome, error) {
	res, err := act(ctx, a, by, op.DeadLetterServiceRequeueDeadLettersProcedure, a.api.RequeueDeadLetters,
		&operatorv1.RequeueDeadLettersRequest{
			Which:  &operatorv1.RequeueDeadLettersRequest_Ids{Ids: &operatorv1.DeadLetterIds{Ids: jobs}},
			Reason: reason,
			DryRun: dry,
		})
	return outcomes(res.GetOutcomes()), err
}

func (a actions) DiscardJobs(
	ctx context.Context, by string, jobs []string, reason string, dry bool,
) ([]dashboard.Outcome, error) {
	res, err := act(ctx, a, by, op.DeadLetterServiceDiscardDeadLettersProcedure, a.api.DiscardDeadLetters,
		&operatorv1.DiscardDeadLettersRequest{
			Which:  &operatorv1.DiscardDeadLettersRequest_Ids{Ids: &operatorv1.DeadLetterIds{Ids: jobs}},
			Reason: reason,
			DryRun: dry,
		})
	return outcomes(res.GetOutcomes()), err
}

func outcomes(all []*operatorv1.DeadLetterOutcome) []dashboard.Outcome {
	out := make([]dashboard.Outcome, len(all))
	for i, o := range all {
		out[i].Job = o.GetId()
		if o.GetCode() != 0 {
			out[i].Refusal = &dashboard.Refusal{Code: o.GetReason(), Text: o.GetDetail()}
		}
	}
	return out
}

func (a actions) EditJob(
	ctx context.Context, by, job string, edit dashboard.JobEdit, reason string, dry bool,
) (dashboard.Edited, error) {
	res, err := act(ctx, a, by, op.DeadLetterServiceEditDeadLetterProcedure, a.api.EditDeadLetter,
		&operatorv1.EditDeadLetterRequest{
			Id: job, Reason: reason, DryRun: dry, Edit: &operatorv1.DeadLetterEdit{
				Module:         edit.Module,
				FuelLimit:      edit.FuelLimit,
				MinTier:        edit.MinTier,
				MinMemoryBytes: edit.MinMemoryBytes,
				Priority:       edit.Priority,
			},
		})
	if err != nil {
		return dashboard.Edited{}, err
	}
	e := dashboard.Edited{ID: res.GetId()}
	for _, c := range res.GetChanges() {
		e.Changes = append(e.Changes, dashboard.FieldChange{Field: c.GetField(), Before: c.GetBefore(), After: c.GetAfter()})
	}
	return e, nil
}
