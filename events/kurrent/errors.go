package kurrent

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
)

func unavailable(format string, args ...any) error {
	return fmt.Errorf("%w: %s", events.ErrUnavailable, fmt.Sprintf(format, args...))
}

// unreachableError is an ErrUnavailable that occurred before anything was sent.
type unreachableError struct{ error }

func (u *unreachableError) Unwrap() error { return u.error }

// errUnauthenticated is an ErrDenied for a client that the server does not know, as opposed to one
// that lacks a permission.
var errUnauthenticated = fmt.Errorf("%w: the server does not accept the credentials", events.ErrDenied)

// positionError is an ErrInvalid for a read of the whole log from an offset inside a record.
type positionError struct{ at events.Position }

func (p *positionError) Error() string {
	return fmt.Sprintf("no event is at position %d: positions in this log are not consecutive, so use the position of an event", p.at)
}

func (*positionError) Is(target error) bool { return target == events.ErrInvalid }

// isInvalidPosition recognises both answers that EventStoreDB has for a position inside a record.
// Neither has a trailer, and the first has the status code of an outage.
func isInvalidPosition(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Unknown && strings.Contains(s.Message(), "InvalidPosition") ||
		s.Code() == codes.InvalidArgument && strings.Contains(s.Message(), "invalid position")
}

// notLeaderError is a redirect from a node that knows the leader's address.
type notLeaderError struct {
	addr string
	// maybeWritten is set if the redirect may answer another append on the same batchStream. The node
	// may then have accepted this one while it was the leader.
	maybeWritten bool
}

func (n *notLeaderError) Error() string { return "the node is not the leader" }

// Is makes the error match ErrUnavailable, for callers that do not follow the redirect.
func (n *notLeaderError) Is(target error) bool { return target == events.ErrUnavailable }

// noPositionError reports a successful append whose response has no position. A server that
// recognises a duplicate may not know the position.
type noPositionError struct{ rev uint64 }

func (*noPositionError) Error() string { return "the server did not report the position of the append" }

// wrongVersionError is a failed expectation that the server reported in trailers rather than in a
// response message.
type wrongVersionError struct{ got events.Expect }

func (w *wrongVersionError) Error() string { return "wrong expected version" }

// errConflictUnknownState is a failed expectation for which the server did not report the stream's
// state. The caller must read it.
var errConflictUnknownState = errors.New("wrong expected version; the server did not report the actual version")

// translateError converts a gRPC error into an error of package events. The trailers take
// precedence over the status code. Any error that leaves the outcome of a write unknown becomes
// ErrUnavailable. So does a NotFound status that names no stream: nodes also return it while they
// look for a leader, and a caller that wrongly believed a stream to be absent would start it again.
func translateError(err error, trailer metadata.MD, stream string) error {
	if err == nil {
		return nil
	}
	s := status.Convert(err)
	switch firstValue(trailer, "exception") {
	case "not-leader":
		host, port := firstValue(trailer, "leader-endpoint-host"), firstValue(trailer, "leader-endpoint-port")
		if n, err := strconv.ParseUint(port, 10, 16); err == nil && n > 0 && host != "" {
			return &notLeaderError{addr: net.JoinHostPort(host, port)}
		}
		return unavailable("%s", s.Message())
	case "stream-deleted":
		return fmt.Errorf("%w: %q", events.ErrDeleted, stream)
	case "stream-not-found":
		return fmt.Errorf("%w: %q", events.ErrNotFound, stream)
	case linkwire.Dropped:
		return events.ErrDropped
	case linkwire.DropConflict:
		return fmt.Errorf("%w: %s", events.ErrConflict, strings.TrimPrefix(s.Message(), events.ErrConflict.Error()+": "))
	case linkwire.DropFailed:
		return errors.New("on the log server: " + s.Message())
	case "not-authenticated":
		return fmt.Errorf("%w (%s)", errUnauthenticated, s.Message())
	case "access-denied":
		return fmt.Errorf("%w: %s", events.ErrDenied, s.Message())
	case "maximum-append-size-exceeded", "maximum-append-event-size-exceeded":
		return fmt.Errorf("%w: %s", events.ErrTooLarge, s.Message())
	case "wrong-expected-version":
		n, err := strconv.ParseInt(firstValue(trailer, "actual-version"), 10, 64)
		switch {
		case err != nil:
			return errConflictUnknownState
		case n < 0:
			return &wrongVersionError{got: events.Absent}
		}
		return &wrongVersionError{got: events.At(uint64(n))}
	}
	switch s.Code() {
	case codes.Unauthenticated:
		return fmt.Errorf("%w (%s)", errUnauthenticated, s.Message())
	case codes.PermissionDenied:
		return fmt.Errorf("%w: %s", events.ErrDenied, s.Message())
	case codes.InvalidArgument, codes.OutOfRange:
		return fmt.Errorf("%w: %s", events.ErrInvalid, s.Message())
	case codes.Unimplemented:
		return fmt.Errorf("%w: %s", events.ErrUnsupported, s.Message())
	case codes.DataLoss:
		return fmt.Errorf("%w: %s", events.ErrCorrupt, s.Message())
	}
	return unavailable("%s: %s", s.Code(), s.Message())
}

// firstValue returns the first value of a metadata key, or "" if there is none.
func firstValue(md metadata.MD, key string) string {
	if v := md.Get(key); len(v) > 0 {
		return v[0]
	}
	return ""
}
