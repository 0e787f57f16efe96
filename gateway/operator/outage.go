package operator

import (
	"context"
	"errors"

	"github.com/shardy-network/orchestrator/events"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// unrepeatable is the set of procedures that append to the log, and that a client cannot repeat safely
// unless it knows that the first call had no effect.
var unrepeatable = map[string]bool{
	op.TokenServiceCreateTokenProcedure:              true,
	op.TokenServiceRevokeTokenProcedure:              true,
	op.JobServiceCancelJobProcedure:                  true,
	op.PipelineServiceCancelPipelineProcedure:        true,
	op.PipelineOutcomeServiceResumePipelineProcedure: true,
	op.TenantServiceChangeTenantProcedure:            true,
	op.WorkerServiceDrainWorkerProcedure:             true,
	op.WorkerServiceBanWorkerProcedure:               true,
	op.WorkerServiceReinstateWorkerProcedure:         true,
	op.PoolServiceCreatePoolProcedure:                true,
	op.PoolServiceChangePoolProcedure:                true,
	op.PoolServiceIssueInvitationProcedure:           true,
	op.PoolServiceRevokeInvitationProcedure:          true,
	op.PoolServiceRemoveWorkerProcedure:              true,
	op.PoolServiceRequireInvitationProcedure:         true,
	op.DeadLetterServiceRequeueDeadLettersProcedure:  true,
	op.DeadLetterServiceDiscardDeadLettersProcedure:  true,
	op.DeletionServiceDeleteContentProcedure:         true,
	op.SystemServiceChangePolicyProcedure:            true,
}

// notExecuted is the error for a call that was refused before it could have any effect. Its ErrorInfo tells
// the client so.
type notExecuted struct{ error }

func (e notExecuted) Unwrap() error { return e.error }

// refuseDuringOutage returns a notExecuted error for an unrepeatable call while the log is unavailable. If
// the call itself met the outage, its outcome would be unknown.
func (a *API) refuseDuringOutage(ctx context.Context, procedure string) error {
	if !unrepeatable[procedure] {
		return nil
	}
	if _, err := a.deps.Log.Head(ctx); err != nil {
		return notExecuted{err}
	}
	// The actor host refuses commands until it has noticed that the log is back.
	if err := a.ready(ctx); errors.Is(err, events.ErrUnavailable) {
		return notExecuted{err}
	}
	return nil
}

// ownDeadline returns errDeadline if err is a timeout and the request's deadline has passed. Every other
// timeout is the server's, and is reported as unavailable.
func ownDeadline(ctx context.Context, err error) error {
	if errors.Is(err, context.DeadlineExceeded) && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return errDeadline
	}
	return err
}
