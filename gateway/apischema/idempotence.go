package apischema

import op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"

// This file lists the procedures of the API that are safe to repeat although the schema does not say so.
// The server and the Go client share the list.

// IdempotentProcedures reports whether a procedure without the option idempotency_level is safe to repeat. Adding that option
// to a released procedure counts as a breaking change of the schema. A new procedure sets it, and needs no entry here.
func IdempotentProcedures(procedure string) bool {
	switch procedure {
	case op.ModuleServicePutBlobProcedure,
		op.ModuleServiceAdmitModuleProcedure,
		op.DeadLetterServiceEditDeadLetterProcedure,
		op.LedgerServiceSubmitTransactionProcedure,
		op.ClusterServiceDrainNodeProcedure:
		return true
	case op.JobServiceSubmitJobsProcedure,
		op.PipelineServiceSubmitPipelineProcedure,
		op.PoolServiceSubmitRestrictedJobsProcedure,
		op.PoolServiceSubmitRestrictedPipelineProcedure:
		return true // A client that repeats a submission gives it a request ID.
	case op.BackupServiceBeginBackupProcedure, op.BackupServiceFinishBackupProcedure:
		return true // A repeat only adds a record.
	}
	return false
}
