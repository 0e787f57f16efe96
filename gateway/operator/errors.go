package operator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/module"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/actors/runtimes"
	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/actors/token"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/x/diskspace"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	"github.com/shardy-network/orchestrator/projections/tenants"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// ErrorDomain is the domain of every ErrorInfo detail.
const ErrorDomain = "shardy.network"

// Errors that originate in this package. mappings assigns each its code and reason.
var (
	errNoToken      = errors.New("a bearer token is required")
	errBadToken     = errors.New("unknown bearer token")
	errRole         = errors.New("the token's role does not allow this")
	errTenant       = errors.New("the token has no access to this tenant")
	errRate         = errors.New("too many requests for this token")
	errBusy         = errors.New("too many concurrent requests")
	errStreams      = errors.New("too many open streams")
	errSlow         = errors.New("the watcher has fallen too far behind: read the current state and watch again")
	errNotFound     = errors.New("not found")
	errUndecided    = errors.New("the job is not verified")
	errCorrected    = errors.New("the output that was already sent has changed, for example because it was found to be wrong, so the download must start again")
	errNotCompleted = errors.New("the pipeline is not completed")
	errModule       = errors.New("the module is not admitted for this tenant: admit it first")
	errBlob         = errors.New("the content is not in the store for this tenant: upload it first")
	errClosing      = errors.New("the server is shutting down")
	errDiscarded    = fmt.Errorf("%w: all chunks, because an earlier stage had a wrong output", errCorrected)
	errStageOver    = errors.New("the pipeline's stage has ended")
	errChunk        = errors.New("the pipeline no longer needs this job for its chunk")
	errRinger       = errors.New("a ringer cannot be edited, because its known answer is valid only for the original job")
	errNoOutput     = errors.New("the slot returned no output")
	errNoMesh       = errors.New("this orchestrator runs without --mesh")
	errNoCluster    = errors.New("this orchestrator runs without --cluster")
	errAddressRate  = errors.New("too many requests from this address")
	errIndexing     = errors.New("block hashes are still being indexed: try again")
	errWaits        = errors.New("too many requests are waiting for a block")
	errPosition     = errors.New("the log has no event at this position: use the position of an event, or 0 for the beginning")
	errDeadline     = errors.New("the request's deadline has passed")
	errHidden       = errors.New("results stay hidden while the job may be computed again")
)

// These errors concern the lifetime of tokens.
var (
	errRevoked        = errors.New("the bearer token was revoked; ask an admin for a new one")
	errExpired        = errors.New("the bearer token expired")
	errTokenChanged   = errors.New("the rights of the bearer token have changed; repeat the call")
	errUnchecked      = errors.New("the bearer token cannot be checked at the moment; try again")
	errTokensDisabled = errors.New("this orchestrator runs without --tokens, so it checks no tokens and every local user is an admin; " +
		"run \"shardy token create NAME --role admin --file FILE\", and restart it with --tokens FILE")
)

// These errors of the API's dependencies mean that a call cannot be served although the log is available.
var (
	ErrNoFullNode = errors.New("this process runs with --lean, and no other cluster member is available to serve lists and proofs")
	ErrTreeBehind = errors.New("the log's Merkle tree has not caught up")
)

// fieldError reports an invalid field of a request.
type fieldError struct{ field, why string }

func (e *fieldError) Error() string { return e.field + ": " + e.why }

func invalidField(field, why string) error { return &fieldError{field, why} }

// mapping assigns a Connect code to an error. The reason goes into the ErrorInfo detail.
type mapping struct {
	err    error
	code   connect.Code
	reason string
}

// mappings is searched in order, and the first match wins.
var mappings = []mapping{
	{errNoToken, connect.CodeUnauthenticated, "NO_TOKEN"},
	{errBadToken, connect.CodeUnauthenticated, "BAD_TOKEN"},
	{errRevoked, connect.CodeUnauthenticated, "TOKEN_REVOKED"},
	{errExpired, connect.CodeUnauthenticated, "TOKEN_EXPIRED"},
	{errTokenChanged, connect.CodeUnavailable, "TOKEN_CHANGED"},
	{errTokensDisabled, connect.CodeFailedPrecondition, "TOKENS_DISABLED"},
	{token.ErrInvalid, connect.CodeInvalidArgument, "INVALID"},
	{token.ErrExists, connect.CodeAlreadyExists, "TOKEN_EXISTS"},
	{token.ErrNotFound, connect.CodeNotFound, "NOT_FOUND"},
	{token.ErrTooMany, connect.CodeFailedPrecondition, "TOO_MANY_TOKENS"},
	{token.ErrLastAdmin, connect.CodeFailedPrecondition, "LAST_ADMIN"},
	{token.ErrStale, connect.CodeAborted, "CONFLICT"},
	{errRole, connect.CodePermissionDenied, "ROLE"},
	{errTenant, connect.CodePermissionDenied, "TENANT"},
	{errRate, connect.CodeResourceExhausted, "RATE"},
	{errBusy, connect.CodeResourceExhausted, "BUSY"},
	{errStreams, connect.CodeResourceExhausted, "STREAMS"},
	{errAddressRate, connect.CodeResourceExhausted, "RATE"},
	{errWaits, connect.CodeResourceExhausted, "WAITS"},
	{errIndexing, connect.CodeUnavailable, "LEARNING"},
	{errNoMesh, connect.CodeUnimplemented, "NO_MESH"},
	{errNoCluster, connect.CodeUnimplemented, "NO_CLUSTER"},
	{errSlow, connect.CodeResourceExhausted, "SLOW_WATCHER"},
	{errNotFound, connect.CodeNotFound, "NOT_FOUND"},
	{errUndecided, connect.CodeFailedPrecondition, "UNDECIDED"},
	{errCorrected, connect.CodeAborted, "OUTPUT_CORRECTED"},
	{errNotCompleted, connect.CodeFailedPrecondition, "UNENDED"},
	{errRestored, connect.CodeFailedPrecondition, "RESTORED"},
	{errModule, connect.CodeFailedPrecondition, "MODULE_UNKNOWN"},
	{errBlob, connect.CodeFailedPrecondition, "BLOB_UNKNOWN"},
	{errStageOver, connect.CodeFailedPrecondition, "PIPELINE_STAGE_OVER"},
	{errChunk, connect.CodeFailedPrecondition, "PIPELINE_CHUNK_TAKEN"},
	{errRinger, connect.CodeFailedPrecondition, "RINGER"},
	{errNoOutput, connect.CodeFailedPrecondition, "NO_OUTPUT"},
	{errHidden, connect.CodePermissionDenied, "RESULT_HIDDEN"},
	{errKey, connect.CodeInvalidArgument, "VERIFICATION_KEY"},
	{errPosition, connect.CodeInvalidArgument, "BAD_POSITION"},
	{errDeadline, connect.CodeDeadlineExceeded, "DEADLINE"},
	{errClosing, connect.CodeUnavailable, "CLOSING"},
	{readmodel.ErrPage, connect.CodeInvalidArgument, "PAGE_TOKEN"},
	{ErrLists, connect.CodeUnavailable, "LISTS_BUILDING"},
	{ErrNoFullNode, connect.CodeUnavailable, "NO_FULL_NODE"},

	{diskspace.ErrFull, connect.CodeFailedPrecondition, "DISK_FULL"}, // Clients would retry ResourceExhausted.
	{events.ErrBadID, connect.CodeInvalidArgument, "BAD_ID"},
	{events.ErrConflict, connect.CodeAborted, "CONFLICT"},
	{events.ErrNotFound, connect.CodeNotFound, "NOT_FOUND"},
	{events.ErrDeleted, connect.CodeNotFound, "DELETED"},
	{events.ErrTooLarge, connect.CodeInvalidArgument, "TOO_LARGE"},
	{events.ErrInvalid, connect.CodeInvalidArgument, "INVALID"},
	{events.ErrUnavailable, connect.CodeUnavailable, "LOG_UNAVAILABLE"},
	{events.ErrClosed, connect.CodeUnavailable, "CLOSING"},
	{events.ErrDenied, connect.CodeInternal, "LOG_DENIED"},
	{events.ErrUnsupported, connect.CodeUnimplemented, "UNSUPPORTED"},
	{events.ErrCorrupt, connect.CodeDataLoss, "CORRUPT"},
	{events.ErrMalformed, connect.CodeDataLoss, "MALFORMED"},
	{events.ErrUnknownType, connect.CodeDataLoss, "UNKNOWN_TYPE"},
	{actors.ErrDeleted, connect.CodeFailedPrecondition, "CONTENT_DELETED"},
	{actors.ErrOpen, connect.CodeFailedPrecondition, "WORK_OPEN"},
	{actors.ErrErasing, connect.CodeUnavailable, "ERASING"},
	{errNoDeleter, connect.CodeUnimplemented, "UNSUPPORTED"},
	{actors.ErrUnknownFact, connect.CodeDataLoss, "UNKNOWN_FACT"},
	{actors.ErrUnknownCommand, connect.CodeInternal, "UNKNOWN_COMMAND"},
	{actors.ErrUndecidable, connect.CodeInternal, "UNDECIDABLE"},

	{audit.ErrTooLarge, connect.CodeResourceExhausted, "TOO_MANY_RECORDS"},
	{ErrTreeBehind, connect.CodeUnavailable, "NOT_SIGNED_YET"},
	{transparency.ErrBeyond, connect.CodeUnavailable, "NOT_SIGNED_YET"},
	{transparency.ErrNone, connect.CodeUnavailable, "NOT_SIGNED_YET"},
	{transparency.ErrHistory, connect.CodeDataLoss, "CORRUPT"},
	{transparency.ErrProof, connect.CodeDataLoss, "CORRUPT"},

	{blobs.ErrNotFound, connect.CodeNotFound, "NOT_FOUND"},
	{blobs.ErrUnavailable, connect.CodeUnavailable, "BLOBS_UNAVAILABLE"},
	{blobs.ErrTooLarge, connect.CodeInvalidArgument, "TOO_LARGE"},
	{blobs.ErrCorrupt, connect.CodeDataLoss, "CORRUPT"},

	{host.ErrBusy, connect.CodeResourceExhausted, "BUSY"},
	{host.ErrStopped, connect.CodeUnavailable, "CLOSING"},
	{host.ErrFenced, connect.CodeUnavailable, "SHARD_MOVING"},
	{host.ErrUpgrading, connect.CodeFailedPrecondition, "UPGRADING"},
	{host.ErrUnknownEntityType, connect.CodeInternal, "UNKNOWN_ROOM"},

	{job.ErrNotFound, connect.CodeNotFound, "NOT_FOUND"},
	{job.ErrInvalid, connect.CodeInvalidArgument, "JOB_INVALID"},
	{job.ErrRequestConflict, connect.CodeAlreadyExists, "REQUEST_CONFLICT"},
	{job.ErrDecided, connect.CodeFailedPrecondition, "JOB_DECIDED"},
	{job.ErrDeadLettered, connect.CodeFailedPrecondition, "JOB_DEAD_LETTERED"},
	{job.ErrNotDeadLettered, connect.CodeFailedPrecondition, "JOB_NOT_DEAD_LETTERED"},
	{job.ErrAnotherRound, connect.CodeFailedPrecondition, "JOB_ANOTHER_ROUND"},
	{job.ErrTooManyRounds, connect.CodeFailedPrecondition, "JOB_TOO_MANY_ROUNDS"},
	{pipeline.ErrNotFound, connect.CodeNotFound, "NOT_FOUND"},
	{pipeline.ErrInvalid, connect.CodeInvalidArgument, "PIPELINE_INVALID"},
	{pipeline.ErrRequestConflict, connect.CodeAlreadyExists, "REQUEST_CONFLICT"},
	{pipeline.ErrInputConflict, connect.CodeAlreadyExists, "INPUT_CONFLICT"},
	{pipeline.ErrEnded, connect.CodeFailedPrecondition, "PIPELINE_ENDED"},
	{pipeline.ErrNotResumable, connect.CodeFailedPrecondition, "PIPELINE_NOT_RESUMABLE"},
	{errNoPools, connect.CodeUnimplemented, "NO_POOLS"},
	{errPoolRefused, connect.CodePermissionDenied, "POOL"},
	{pool.ErrInvalid, connect.CodeInvalidArgument, "POOL_INVALID"},
	{pool.ErrNotFound, connect.CodeNotFound, "POOL_UNKNOWN"},
	{pool.ErrExists, connect.CodeAlreadyExists, "POOL_EXISTS"},
	{pool.ErrFull, connect.CodeFailedPrecondition, "POOL_FULL"},
	{pool.ErrNotMember, connect.CodeNotFound, "NOT_FOUND"},
	{pool.ErrNoInvitation, connect.CodeNotFound, "NOT_FOUND"},

	{policy.ErrInvalid, connect.CodeInvalidArgument, "POLICY_INVALID"},
	{tenant.ErrInvalid, connect.CodeInvalidArgument, "TENANT_INVALID"},
	{tenants.ErrBehind, connect.CodeUnavailable, "USAGE_BUILDING"},
	{errNoUsage, connect.CodeUnimplemented, "NO_USAGE"},
	{ErrTrialInconclusive, connect.CodeUnavailable, "TRIAL_INCONCLUSIVE"},
	{module.ErrInvalid, connect.CodeInvalidArgument, "MODULE_INVALID"},
	{runtimes.ErrInvalid, connect.CodeInvalidArgument, "RUNTIME_INVALID"},
	{errRuntime, connect.CodeNotFound, "RUNTIME_UNKNOWN"},
	{ErrRuntimePreparing, connect.CodeUnavailable, "RUNTIME_PREPARING"},
	{ErrRuntimeUnusable, connect.CodeFailedPrecondition, "RUNTIME_UNUSABLE"},
	{worker.ErrInvalid, connect.CodeInvalidArgument, "WORKER_INVALID"},
	{worker.ErrNotRegistered, connect.CodeNotFound, "NOT_FOUND"},
	{worker.ErrBanned, connect.CodeFailedPrecondition, "WORKER_BANNED"},

	{ErrNoDataDir, connect.CodeFailedPrecondition, "NO_DATA_DIR"},
	{ErrNoBackupDestination, connect.CodeFailedPrecondition, "NO_BACKUP_DESTINATION"},

	{ErrNoNode, connect.CodeNotFound, "NOT_FOUND"},
	{ErrLastNode, connect.CodeFailedPrecondition, "LAST_NODE"},
	{ErrNodeSilent, connect.CodeUnavailable, "NODE_SILENT"},

	{ErrNotOnLedger, connect.CodeNotFound, "NOT_FOUND"},
	{ErrLedgerPruned, connect.CodeNotFound, "PRUNED"},
	{ErrLedgerFull, connect.CodeResourceExhausted, "LEDGER_FULL"},
	{ErrLedgerDown, connect.CodeUnavailable, "LEDGER_DOWN"},
	{ledger.ErrMalformed, connect.CodeInvalidArgument, "TRANSACTION_MALFORMED"},
	{ledger.ErrTooLarge, connect.CodeInvalidArgument, "TRANSACTION_TOO_LARGE"},
	{ledger.ErrSignature, connect.CodeInvalidArgument, "TRANSACTION_SIGNATURE"},
	{ledger.ErrChain, connect.CodeInvalidArgument, "TRANSACTION_CHAIN"},
	{ledger.ErrEvidence, connect.CodeInvalidArgument, "TRANSACTION_EVIDENCE"},

	{context.Canceled, connect.CodeCanceled, "CANCELLED"},
	{context.DeadlineExceeded, connect.CodeUnavailable, "TIMEOUT"}, // The caller's own is errDeadline.
}

// classify returns the Connect code and the reason for an error. An error that it does not
// recognise is internal.
func classify(err error) (connect.Code, string) {
	if _, ok := errors.AsType[*lostContentError](err); ok { // Its cause may match ErrNotFound.
		return connect.CodeDataLoss, "CORRUPT"
	}
	for i := range mappings {
		if errors.Is(err, mappings[i].err) {
			return mappings[i].code, mappings[i].reason
		}
	}
	if _, ok := errors.AsType[*fieldError](err); ok {
		return connect.CodeInvalidArgument, "INVALID"
	}
	// The code is not ResourceExhausted, which clients take for a passing overload and retry.
	if q, ok := errors.AsType[*tenants.QuotaError](err); ok {
		return connect.CodeFailedPrecondition, "QUOTA_" + toReasonCase(string(q.Quota))
	}
	if r, ok := errors.AsType[*ModuleRefusal](err); ok {
		return connect.CodeInvalidArgument, "MODULE_REFUSED_" + toReasonCase(r.Code)
	}
	if r, ok := errors.AsType[*LedgerRefusal](err); ok {
		return connect.CodeFailedPrecondition, "TRANSACTION_" + strings.TrimPrefix(r.Code.String(), "RECEIPT_CODE_")
	}
	return connect.CodeInternal, "INTERNAL"
}

// toReasonCase converts a code to the form of a reason, which has only A-Z, 0-9 and underscores.
func toReasonCase(s string) string {
	b := []byte(s)
	for i, c := range b {
		switch {
		case c >= 'a' && c <= 'z':
			b[i] = c - 'a' + 'A'
		case c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		default:
			b[i] = '_'
		}
	}
	return string(b)
}

// toConnect converts an error to the form that clients receive: a code, a message, and an ErrorInfo
// with the typed reason. The text of an internal error is logged and replaced with a generic
// message.
func toConnect(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*connect.Error](err); ok {
		return err
	}
	code, reason := classify(err)
	info := &errdetails.ErrorInfo{Reason: reason, Domain: ErrorDomain}
	if bad, ok := errors.AsType[*fieldError](err); ok {
		info.Metadata = map[string]string{"field": bad.field}
	}
	if q, ok := errors.AsType[*tenants.QuotaError](err); ok {
		info.Metadata = quotaMetadata(q)
	}
	if _, ok := errors.AsType[notExecuted](err); ok || errors.Is(err, actors.ErrErasing) {
		info.Metadata = map[string]string{"executed": "false"}
	}
	if reason == "TIMEOUT" {
		err = fmt.Errorf("a call timed out inside the orchestrator: %w", err)
	}
	if code == connect.CodeInternal || code == connect.CodeDataLoss {
		slog.Error("operator request failed", "reason", reason, "error", err)
		if _, lost := errors.AsType[*lostContentError](err); !lost {
			err = errors.New("internal error: see the server's log for the cause")
		}
	}
	fast, _ := errors.AsType[*rateLimitError](err)
	out := connect.NewError(code, err)
	if d, derr := connect.NewErrorDetail(info); derr == nil {
		out.AddDetail(d)
	}
	if fast == nil {
		return out
	}
	if d, derr := connect.NewErrorDetail(&errdetails.RetryInfo{RetryDelay: durationpb.New(fast.wait)}); derr == nil {
		out.AddDetail(d)
	}
	return out
}
