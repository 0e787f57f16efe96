package operator

// services lists the API's services. The routes, the roles, the limits and the error codes derive from it. If an error
// wraps those of two services, the earlier service decides its code.
var services = []*service{
	&auditServiceDecl,
	&jobServiceDecl,
	&jobStreamServiceDecl,
	&pipelineServiceDecl,
	&pipelineInputServiceDecl,
	&pipelineOutcomeServiceDecl,
	&pipelineRunServiceDecl,
	&taskReportServiceDecl,
	&deadLetterServiceDecl,
	&deletionServiceDecl,
	&eventServiceDecl,
	&poolServiceDecl,
	&systemServiceDecl,
	&tenantServiceDecl,
	&tokenServiceDecl,
	&contentServiceDecl,
	&blobJoinServiceDecl,
	&blockServiceDecl,
	&moduleServiceDecl,
	&runtimeServiceDecl,
	&runtimeChoiceServiceDecl,
	&workerServiceDecl,
	&moderationServiceDecl,
	&backupServiceDecl,
	&chainBackupServiceDecl,
	&clusterServiceDecl,
	&meshServiceDecl,
	&ledgerServiceDecl,
	&verdictServiceDecl,
}

// localCalls checks the roles of callers in this process, which the services leave to their callers. Its methods
// shadow the services' procedures. They are in local_generated.go, which TestLocalMethods generates.
type localCalls struct {
	localServices
	localAdmin *caller // see authenticator.localAdmin
}

// localServices holds the services whose procedures are also methods of [API], for callers in this process. A service
// that is only called over the network is not listed here: the handler function of its declaration creates it.
type localServices struct {
	*auditService
	*jobService
	*jobStreamService
	*pipelineService
	*pipelineInputService
	*pipelineOutcomeService
	*deadLetterService
	*deletionService
	*eventService
	*poolService
	*systemService
	*tenantService
	*tokenService
	*contentService
	*moduleService
	*runtimeService
	*workerService
	*backupService
	*clusterService
	*meshService
	*ledgerService
}

func newLocalServices(c *components, provide func(runtime string) error) localServices {
	var s localServices
	s.auditService = newAuditService(c)
	s.jobService = newJobService(c)
	s.jobStreamService = newJobStreamService(c)
	s.pipelineService = newPipelineService(c)
	s.pipelineInputService = newPipelineInputService(c)
	s.pipelineOutcomeService = newPipelineOutcomeService(c)
	s.deadLetterService = newDeadLetterService(c)
	s.deletionService = newDeletionService(c)
	s.eventService = newEventService(c)
	s.poolService = newPoolService(c, s.jobService, s.pipelineService)
	s.systemService = newSystemService(c)
	s.tenantService = newTenantService(c)
	s.tokenService = newTokenService(c)
	s.contentService = newContentService(c)
	s.moduleService = newModuleService(c)
	s.runtimeService = newRuntimeService(c, provide)
	s.workerService = newWorkerService(c)
	s.backupService = newBackupService(c)
	s.clusterService = newClusterService(c)
	s.meshService = newMeshService(c)
	s.ledgerService = newLedgerService(c)
	return s
}
