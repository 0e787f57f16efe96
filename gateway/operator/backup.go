package operator

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events/blocks"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// Errors that the implementation of Deps.Backups returns.
var (
	ErrNoDataDir           = errors.New("this orchestrator runs without --data-dir, so it has nothing to back up")
	ErrNoBackupDestination = errors.New("this orchestrator runs without --backup-to: set that flag, or run `shardy backup DEST`")
)

const (
	maxDestination = 4096 // bytes in the name of a backup's destination
	maxBookmarks   = 8
)

var backupServiceDecl = service{
	name: op.BackupServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewBackupServiceHandler(a.backupService, opts)
	},
	procedures: map[string]procedure{
		op.BackupServiceBeginBackupProcedure:       {roles: access.Admin},
		op.BackupServiceReadBackupRecordsProcedure: {roles: access.Admin},
		op.BackupServiceReadBackupContentProcedure: {roles: access.Admin},
		op.BackupServiceFinishBackupProcedure:      {roles: access.Admin},
		op.BackupServiceRequestBackupProcedure:     {roles: access.Admin, withoutLog: true},
		op.BackupServiceListBackupsProcedure:       {roles: access.Readers},
	},
	limits: fieldLimits{
		"shardy.operator.v1.ReadBackupRecordsRequest.after":  maxBookmarks,
		"shardy.operator.v1.ReadBackupContentRequest.sha256": MaxInputs,
	},
	errors: []mapping{
		{err: ErrNoDataDir, code: connect.CodeFailedPrecondition, reason: "NO_DATA_DIR"},
		{err: ErrNoBackupDestination, code: connect.CodeFailedPrecondition, reason: "NO_BACKUP_DESTINATION"},
	},
}

// backupService validates requests for backups and passes them to Deps.Backups.
type backupService struct {
	backups func(by string) op.BackupServiceHandler // may be nil
	chain   op.ChainBackupServiceHandler            // may be nil
}

func newBackupService(c *components) *backupService {
	return &backupService{backups: c.deps.Backups, chain: c.deps.ChainBackup}
}

// withBackups calls a method of BackupService on behalf of the request's caller.
func withBackups[Req, Res any](
	ctx context.Context, svc *backupService, method func(op.BackupServiceHandler, context.Context, *Req) (*Res, error),
	req *Req,
) (*Res, error) {
	if svc.backups == nil {
		return nil, ErrNoDataDir
	}
	return method(svc.backups(callerOf(ctx).name), ctx, req)
}

func checkDestination(field, name string) error {
	if name == "" {
		return invalidField(field, "is required")
	}
	return checkText(field, name, maxDestination)
}

// BeginBackup records the start of a backup, and returns the deployment's keys.
func (svc *backupService) BeginBackup(
	ctx context.Context, req *operatorv1.BeginBackupRequest,
) (*operatorv1.BeginBackupResponse, error) {
	if err := checkDestination("destination", req.Destination); err != nil {
		return nil, err
	}
	return withBackups(ctx, svc, op.BackupServiceHandler.BeginBackup, req)
}

// ReadBackupRecords returns the next records for a backup.
func (svc *backupService) ReadBackupRecords(
	ctx context.Context, req *operatorv1.ReadBackupRecordsRequest,
) (*operatorv1.ReadBackupRecordsResponse, error) {
	return withBackups(ctx, svc, op.BackupServiceHandler.ReadBackupRecords, req)
}

// ReadBackupContent returns blobs for a backup.
func (svc *backupService) ReadBackupContent(
	ctx context.Context, req *operatorv1.ReadBackupContentRequest,
) (*operatorv1.ReadBackupContentResponse, error) {
	for i, sum := range req.Sha256 {
		if len(sum) != sha256.Size {
			return nil, invalidField(fmt.Sprintf("sha256[%d]", i), "must be 32 bytes long")
		}
	}
	if req.Offset > 0 && (len(req.Sha256) != 1 || !req.Pieces || req.Offset >= blocks.MaxBytes) {
		return nil, invalidField("offset", "needs pieces and exactly one hash, and must be below 4 GiB")
	}
	return withBackups(ctx, svc, op.BackupServiceHandler.ReadBackupContent, req)
}

// FinishBackup records that a backup is complete.
func (svc *backupService) FinishBackup(
	ctx context.Context, req *operatorv1.FinishBackupRequest,
) (*operatorv1.FinishBackupResponse, error) {
	if err := checkDestination("backup.destination", req.GetBackup().GetDestination()); err != nil {
		return nil, err
	}
	return withBackups(ctx, svc, op.BackupServiceHandler.FinishBackup, req)
}

// ListBackups returns the latest recorded backups and restores.
func (svc *backupService) ListBackups(
	ctx context.Context, req *operatorv1.ListBackupsRequest,
) (*operatorv1.ListBackupsResponse, error) {
	return withBackups(ctx, svc, op.BackupServiceHandler.ListBackups, req)
}

// RequestBackup starts a backup to the orchestrator's own destination.
func (svc *backupService) RequestBackup(
	ctx context.Context, req *operatorv1.RequestBackupRequest,
) (*operatorv1.RequestBackupResponse, error) {
	return withBackups(ctx, svc, op.BackupServiceHandler.RequestBackup, req)
}
