package operator

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"connectrpc.com/connect"
)

// A RequestCount is the number of finished calls of one procedure with one outcome.
type RequestCount struct {
	// Procedure is a service and a method, as in "JobService/GetJob". It is "blob" and "output" for the
	// plain HTTP downloads, and "unknown" for a method that does not exist.
	Procedure string
	Code      string // "ok" or a Connect code, such as "unauthenticated"
	Count     uint64
}

const (
	servicePrefix = "/shardy.operator.v1."
	codeOK        = connect.Code(0)
)

// requestCounts holds counters by procedure and code. The map is never modified, so that no request can add a label.
type requestCounts map[string]*[connect.CodeUnauthenticated + 1]atomic.Uint64

func newRequestCounts() requestCounts {
	counts := requestCounts{"blob": {}, "output": {}, "unknown": {}}
	for procedure := range procedures {
		counts[strings.TrimPrefix(procedure, servicePrefix)] = new([connect.CodeUnauthenticated + 1]atomic.Uint64)
	}
	return counts
}

// RequestCounts returns the counts since New, sorted and without zeros. A stream is counted when it ends.
func (a *API) RequestCounts() (all []RequestCount) {
	for procedure, codes := range a.requests {
		for code := range codes {
			name := "ok"
			if connect.Code(code) != codeOK {
				name = connect.Code(code).String()
			}
			if n := codes[code].Load(); n > 0 {
				all = append(all, RequestCount{Procedure: procedure, Code: name, Count: n})
			}
		}
	}
	slices.SortFunc(all, func(x, y RequestCount) int {
		return cmp.Or(cmp.Compare(x.Procedure, y.Procedure), cmp.Compare(x.Code, y.Code))
	})
	return all
}

// label returns the name under which a request is counted, or "" for a health check.
func (c requestCounts) label(path string) string {
	switch procedure, ok := strings.CutPrefix(path, servicePrefix); {
	case ok && procedures[path].roles != 0:
		return procedure
	case ok:
		return "unknown"
	case isBlobPath(path):
		return "blob"
	case isOutputPath(path):
		return "output"
	}
	return ""
}

// count counts the requests of a handler. It wraps all others, because Connect's interceptors see neither
// the refusals of the gate and the limits, nor messages that cannot be decoded.
func (c requestCounts) count(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		codes := c[c.label(r.URL.Path)]
		if codes == nil {
			next.ServeHTTP(w, r)
			return
		}
		o := &outcome{ResponseWriter: w}
		code := connect.CodeAborted // if the handler aborts the connection
		defer func() { codes[min(code, connect.CodeUnauthenticated)].Add(1) }()
		next.ServeHTTP(o, r.WithContext(context.WithValue(r.Context(), outcomeKey{}, o)))
		code = o.code()
	})
}

// An outcome collects what is known about the result of a request. Only the handler's goroutine sets err.
type outcome struct {
	http.ResponseWriter
	status int   // 0 unless WriteHeader was called
	err    error // see noteError
}

type outcomeKey struct{}

// noteError converts err like toConnect, and notes it as the outcome of the request. The Connect protocol
// reports a stream's error only in the body.
func noteError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	err = toConnect(err)
	if o, ok := ctx.Value(outcomeKey{}).(*outcome); ok {
		o.err = err
	}
	return err
}

func (o *outcome) Unwrap() http.ResponseWriter { return o.ResponseWriter }

func (o *outcome) WriteHeader(status int) {
	o.status = status
	o.ResponseWriter.WriteHeader(status)
}

var statusCodes = map[int]connect.Code{
	http.StatusUnauthorized:        connect.CodeUnauthenticated,
	http.StatusForbidden:           connect.CodePermissionDenied,
	http.StatusNotFound:            connect.CodeNotFound,
	http.StatusGone:                connect.CodeNotFound,
	http.StatusTooManyRequests:     connect.CodeResourceExhausted,
	http.StatusInternalServerError: connect.CodeInternal,
	http.StatusNotImplemented:      connect.CodeUnimplemented,
	http.StatusServiceUnavailable:  connect.CodeUnavailable,
	http.StatusGatewayTimeout:      connect.CodeDeadlineExceeded,
	499:                            connect.CodeCanceled, // Connect's status for a client that has left
}

func (o *outcome) code() connect.Code {
	if o.err != nil {
		return connect.CodeOf(o.err)
	}
	if o.status >= http.StatusBadRequest {
		return cmp.Or(statusCodes[o.status], connect.CodeInvalidArgument)
	}
	const grpcStatus = "Grpc-Status"
	text := cmp.Or(o.Header().Get(grpcStatus), o.Header().Get(http.TrailerPrefix+grpcStatus))
	if text == "" {
		return codeOK
	}
	code, _ := strconv.ParseUint(text, 10, 8) // Connect has written a number.
	return connect.Code(code)
}
