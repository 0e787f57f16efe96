package operator

import op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"

// roles is a set of roles.
type roles uint8

const (
	byAdmin roles = 1 << iota
	byOperator
	byClient
	byViewer
	byAnyone // includes callers without a token

	staff      = byAdmin | byOperator
	submitters = staff | byClient // may submit work and read its content
	everyone   = staff | byClient | byViewer
	readers    = staff | byViewer // may see data outside any tenant, such as workers
	public     = everyone | byAnyone
)

var roleBits = map[Role]roles{Admin: byAdmin, Operator: byOperator, Client: byClient, Viewer: byViewer}

// procedures lists the roles that may call each procedure. A procedure that is missing here is
// denied to everyone, and a test fails.
var procedures = map[string]roles{
	op.JobServiceSubmitJobsProcedure:     submitters,
	op.JobStreamServiceRunJobsProcedure:  submitters,
	op.JobServiceGetJobProcedure:         everyone,
	op.JobServiceListJobsProcedure:       everyone,
	op.JobServiceWatchJobsProcedure:      everyone,
	op.JobServiceCancelJobProcedure:      submitters,
	op.JobServiceExplainJobProcedure:     everyone,
	op.JobServiceDownloadResultProcedure: submitters,

	op.PipelineServiceSubmitPipelineProcedure: submitters,
	op.PipelineInputServiceAddChunksProcedure: submitters,
	op.PipelineServiceGetPipelineProcedure:    everyone,
	op.PipelineServiceListPipelinesProcedure:  everyone,
	op.PipelineServiceWatchPipelineProcedure:  everyone,
	op.PipelineServiceCancelPipelineProcedure: submitters,
	op.PipelineServiceDownloadOutputProcedure: submitters,

	op.PipelineOutcomeServiceWatchResultsProcedure:     submitters,
	op.PipelineOutcomeServiceListFailedChunksProcedure: everyone,
	op.PipelineOutcomeServiceResumePipelineProcedure:   submitters,

	op.ModuleServicePutBlobProcedure:     submitters,
	op.ModuleServiceAdmitModuleProcedure: submitters,
	op.ModuleServiceListModulesProcedure: everyone,

	op.RuntimeServiceAddRuntimeProcedure:     staff,
	op.RuntimeServiceListRuntimesProcedure:   everyone,
	op.RuntimeServiceResolveRuntimeProcedure: submitters,

	op.ContentServiceFindBlobsProcedure: submitters,
	op.ContentServicePutBlobsProcedure:  submitters,

	op.TenantServiceListTenantsProcedure:  everyone,
	op.TenantServiceGetTenantProcedure:    everyone,
	op.TenantServiceGetUsageProcedure:     everyone,
	op.TenantServiceChangeTenantProcedure: byAdmin,

	op.WorkerServiceListWorkersProcedure:     readers,
	op.WorkerServiceGetWorkerProcedure:       readers,
	op.WorkerServiceDrainWorkerProcedure:     staff,
	op.WorkerServiceBanWorkerProcedure:       staff,
	op.WorkerServiceReinstateWorkerProcedure: staff,

	op.PoolServiceListPoolsProcedure:                everyone,
	op.PoolServiceGetPoolProcedure:                  everyone,
	op.PoolServiceCreatePoolProcedure:               staff,
	op.PoolServiceChangePoolProcedure:               staff,
	op.PoolServiceIssueInvitationProcedure:          staff,
	op.PoolServiceRevokeInvitationProcedure:         staff,
	op.PoolServiceRemoveWorkerProcedure:             staff,
	op.PoolServiceRequireInvitationProcedure:        byAdmin,
	op.PoolServiceSubmitRestrictedJobsProcedure:     submitters,
	op.PoolServiceSubmitRestrictedPipelineProcedure: submitters,

	op.DeadLetterServiceListDeadLettersProcedure:    everyone,
	op.DeadLetterServiceDescribeDeadLetterProcedure: everyone,
	op.DeadLetterServiceDownloadPayloadProcedure:    submitters,
	op.DeadLetterServiceRequeueDeadLettersProcedure: submitters,
	op.DeadLetterServiceDiscardDeadLettersProcedure: submitters,
	op.DeadLetterServiceEditDeadLetterProcedure:     submitters,

	op.DeletionServiceDeleteContentProcedure: submitters,
	op.DeletionServiceGetDeletionProcedure:   everyone,
	op.DeletionServiceListDeletionsProcedure: everyone,

	op.EventServiceReadEventsProcedure: everyone, // Clients may read only the streams of their own work.

	op.AuditServiceExplainVerdictProcedure: everyone,
	op.AuditServiceGetBundleProcedure:      submitters,

	op.SystemServiceGetStatusProcedure:    everyone,
	op.SystemServiceGetPolicyProcedure:    everyone,
	op.SystemServiceChangePolicyProcedure: byAdmin,

	op.TokenServiceCreateTokenProcedure: byAdmin,
	op.TokenServiceListTokensProcedure:  byAdmin,
	op.TokenServiceRevokeTokenProcedure: byAdmin,

	op.BackupServiceBeginBackupProcedure:       byAdmin,
	op.BackupServiceReadBackupRecordsProcedure: byAdmin,
	op.BackupServiceReadBackupContentProcedure: byAdmin,
	op.BackupServiceFinishBackupProcedure:      byAdmin,
	op.BackupServiceRequestBackupProcedure:     byAdmin,
	op.BackupServiceListBackupsProcedure:       readers,

	op.MeshServiceGetMeshProcedure: readers,

	op.ClusterServiceGetClusterProcedure: readers,
	op.ClusterServiceDrainNodeProcedure:  staff,

	// The ledger is public: reads come with proofs, and each transaction is signed by its sender's
	// account.
	op.LedgerServiceGetLedgerProcedure:            public,
	op.LedgerServiceGetGenesisProcedure:           public,
	op.LedgerServiceGetProofProcedure:             public,
	op.LedgerServiceListAccountsProcedure:         public,
	op.LedgerServiceGetBlockProcedure:             public,
	op.LedgerServiceGetBlocksProcedure:            public,
	op.LedgerServiceListBlocksProcedure:           public,
	op.LedgerServiceGetTransactionProcedure:       public,
	op.LedgerServiceListTransactionsProcedure:     public,
	op.LedgerServiceSubmitTransactionProcedure:    public,
	op.LedgerServiceListValidatorChangesProcedure: public,
}
