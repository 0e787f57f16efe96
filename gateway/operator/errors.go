package operator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/diskspace"
	"github.com/shardy-network/orchestrator/projections/holdings"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	"github.com/shardy-network/orchestrator/projections/tenants"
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
	errUnsafeStack  = errors.New("an earlier release admitted this program without checking its stack, whose overflow would change results: admit the program again, and use its new module")
	errBlob         = errors.New("the content is not in the store for this tenant: upload it first")
	errClosing      = errors.New("the server is shutting down")
	errDiscarded    = fmt.Errorf("%w: all chunks, because an earlier stage had a wrong output", errCorrected)
	errStageOver    = errors.New("the pipeline's stage has ended")
	errChunk        = errors.New("the pipeline no longer needs this job for its chunk")
	errRinger       = errors.New("a ringer cannot be edited, because its known answer is valid only for the original job")
	errNoOutput     = errors.New("the slot returned no output")
	errNoMesh       = errors.New("this orchestrator runs without --mesh; if its cluster has a member with --mesh, that member is down")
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

func invalidField(field, why string) error { return &fieldError{field: field, why: why} }

// mapping assigns a Connect code to an error. The reason goes into the ErrorInfo detail.
type mapping struct {
	err    error
	code   connect.Code
	reason string
}

// mappings is searched in order, and the first match wins. An error may wrap several others. A failure of the log,
// the store or the host then takes precedence over a service's own error, and the end of a context comes last.
var mappings = slices.Concat(commonMappings, serviceMappings(), contextMappings)

var contextMappings = []mapping{
	{err: context.Canceled, code: connect.CodeCanceled, reason: "CANCELLED"},
	{err: context.DeadlineExceeded, code: connect.CodeUnavailable, reason: "TIMEOUT"}, // The caller's own is errDeadline.
}

// commonMappings has the errors that belong to no single service.
var commonMappings = []mapping{
	{err: errNoToken, code: connect.CodeUnauthenticated, reason: "NO_TOKEN"},
	{err: errBadToken, code: connect.CodeUnauthenticated, reason: "BAD_TOKEN"},
	{err: errRevoked, code: connect.CodeUnauthenticated, reason: "TOKEN_REVOKED"},
	{err: errExpired, code: connect.CodeUnauthenticated, reason: "TOKEN_EXPIRED"},
	{err: errTokenChanged, code: connect.CodeUnavailable, reason: "TOKEN_CHANGED"},
	{err: errRole, code: connect.CodePermissionDenied, reason: "ROLE"},
	{err: errTenant, code: connect.CodePermissionDenied, reason: "TENANT"},
	{err: errRate, code: connect.CodeResourceExhausted, reason: "RATE"},
	{err: errBusy, code: connect.CodeResourceExhausted, reason: "BUSY"},
	{err: errStreams, code: connect.CodeResourceExhausted, reason: "STREAMS"},
	{err: errAddressRate, code: connect.CodeResourceExhausted, reason: "RATE"},
	{err: errNotFound, code: connect.CodeNotFound, reason: "NOT_FOUND"},
	{err: errRestored, code: connect.CodeFailedPrecondition, reason: "RESTORED"},
	{err: errModule, code: connect.CodeFailedPrecondition, reason: "MODULE_UNKNOWN"},
	{err: errUnsafeStack, code: connect.CodeFailedPrecondition, reason: "MODULE_UNKNOWN"}, // Clients then send the program.
	{err: errBlob, code: connect.CodeFailedPrecondition, reason: "BLOB_UNKNOWN"},
	{err: errHidden, code: connect.CodePermissionDenied, reason: "RESULT_HIDDEN"},
	{err: errDeadline, code: connect.CodeDeadlineExceeded, reason: "DEADLINE"},
	{err: errClosing, code: connect.CodeUnavailable, reason: "CLOSING"},
	{err: readmodel.ErrPage, code: connect.CodeInvalidArgument, reason: "PAGE_TOKEN"},
	{err: ErrLists, code: connect.CodeUnavailable, reason: "LISTS_BUILDING"},
	{err: ErrNoFullNode, code: connect.CodeUnavailable, reason: "NO_FULL_NODE"},

	// Clients would retry ResourceExhausted.
	{err: diskspace.ErrFull, code: connect.CodeFailedPrecondition, reason: "DISK_FULL"},
	{err: holdings.ErrNoSpace, code: connect.CodeFailedPrecondition, reason: "DISK_FULL"},
	{err: events.ErrBadID, code: connect.CodeInvalidArgument, reason: "BAD_ID"},
	{err: events.ErrConflict, code: connect.CodeAborted, reason: "CONFLICT"},
	{err: events.ErrNotFound, code: connect.CodeNotFound, reason: "NOT_FOUND"},
	{err: events.ErrDeleted, code: connect.CodeNotFound, reason: "DELETED"},
	{err: events.ErrDropped, code: connect.CodeFailedPrecondition, reason: "HISTORY_DROPPED"},
	{err: events.ErrTooLarge, code: connect.CodeInvalidArgument, reason: "TOO_LARGE"},
	{err: events.ErrInvalid, code: connect.CodeInvalidArgument, reason: "INVALID"},
	{err: events.ErrUnavailable, code: connect.CodeUnavailable, reason: "LOG_UNAVAILABLE"},
	{err: events.ErrClosed, code: connect.CodeUnavailable, reason: "CLOSING"},
	{err: events.ErrDenied, code: connect.CodeInternal, reason: "LOG_DENIED"},
	{err: events.ErrUnsupported, code: connect.CodeUnimplemented, reason: "UNSUPPORTED"},
	{err: events.ErrCorrupt, code: connect.CodeDataLoss, reason: "CORRUPT"},
	{err: events.ErrMalformed, code: connect.CodeDataLoss, reason: "MALFORMED"},
	{err: events.ErrUnknownType, code: connect.CodeDataLoss, reason: "UNKNOWN_TYPE"},
	{err: actors.ErrDeleted, code: connect.CodeFailedPrecondition, reason: "CONTENT_DELETED"},
	{err: actors.ErrOpen, code: connect.CodeFailedPrecondition, reason: "WORK_OPEN"},
	{err: actors.ErrErasing, code: connect.CodeUnavailable, reason: "ERASING"},
	{err: actors.ErrUnknownFact, code: connect.CodeDataLoss, reason: "UNKNOWN_FACT"},
	{err: actors.ErrUnknownCommand, code: connect.CodeInternal, reason: "UNKNOWN_COMMAND"},
	{err: actors.ErrUndecidable, code: connect.CodeInternal, reason: "UNDECIDABLE"},

	{err: blobs.ErrNotFound, code: connect.CodeNotFound, reason: "NOT_FOUND"},
	{err: blobs.ErrUnavailable, code: connect.CodeUnavailable, reason: "BLOBS_UNAVAILABLE"},
	{err: blobs.ErrTooLarge, code: connect.CodeInvalidArgument, reason: "TOO_LARGE"},
	{err: blobs.ErrCorrupt, code: connect.CodeDataLoss, reason: "CORRUPT"},

	{err: host.ErrBusy, code: connect.CodeResourceExhausted, reason: "BUSY"},
	{err: host.ErrStopped, code: connect.CodeUnavailable, reason: "CLOSING"},
	{err: host.ErrFenced, code: connect.CodeUnavailable, reason: "SHARD_MOVING"},
	{err: host.ErrUpgrading, code: connect.CodeFailedPrecondition, reason: "UPGRADING"},
	{err: host.ErrUnknownEntityType, code: connect.CodeInternal, reason: "UNKNOWN_ROOM"},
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
	// ErrErasing comes with ErrFenced if the command was recorded after its content had been erased.
	refusedByGate := errors.Is(err, actors.ErrErasing) && !errors.Is(err, host.ErrFenced)
	if _, ok := errors.AsType[notExecuted](err); ok || refusedByGate {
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
