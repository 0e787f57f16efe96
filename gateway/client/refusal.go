package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"connectrpc.com/connect"
)

// httpRefusal is an HTTP error response that does not come from the API and that a retry would not
// change. It usually comes from a proxy.
type httpRefusal string

func (r httpRefusal) Error() string { return string(r) }

// maxRefusalBytes is how much of an error response is read to tell the API's errors from others.
const maxRefusalBytes = 64 << 10

// isPermanent reports whether an HTTP status will be the same when the request is repeated.
func isPermanent(status int) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests:
		return false
	case http.StatusNotImplemented, http.StatusHTTPVersionNotSupported, http.StatusLoopDetected, http.StatusNetworkAuthenticationRequired:
		return true
	}
	return status >= 300 && status < 500
}

// checkResponse closes res and returns an error that wraps an [httpRefusal] if res is such a
// response. It reports a proxy's rate limit like that of an orchestrator. Otherwise it returns nil.
func checkResponse(req *http.Request, res *http.Response) error {
	contentType := res.Header.Get("Content-Type")
	webPage := res.StatusCode == http.StatusOK && strings.HasPrefix(contentType, "text/html")
	limited := res.StatusCode == http.StatusTooManyRequests
	if !webPage && !limited && !isPermanent(res.StatusCode) {
		return nil
	}
	body, _ := io.ReadAll(io.LimitReader(res.Body, maxRefusalBytes)) // The status alone is enough if reading fails.
	var apiError struct{ Code connect.Code }
	if json.Unmarshal(body, &apiError) == nil && apiError.Code != 0 || len(body) == maxRefusalBytes && contentType == "application/json" {
		res.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(bytes.NewReader(body), res.Body), res.Body}
		return nil
	}
	res.Body.Close()
	text := fmt.Sprintf("%s answered HTTP %d %s", req.URL.Host, res.StatusCode, http.StatusText(res.StatusCode))
	if line, _, _ := strings.Cut(string(body), "\n"); line != "" && strings.HasPrefix(contentType, "text/plain") {
		text += fmt.Sprintf(" (%.200q)", line)
	}
	if limited {
		return withReason(connect.CodeResourceExhausted, "RATE", errors.New(text))
	}
	code, remedy := refusalRemedy(req, res)
	return connect.NewError(code, httpRefusal(text+": "+remedy))
}

func refusalRemedy(req *http.Request, res *http.Response) (connect.Code, string) {
	switch to := res.Request.URL; {
	case res.StatusCode == http.StatusRequestEntityTooLarge:
		return connect.CodeResourceExhausted, "a proxy limits the size of requests. Raise its limit to 40 MB " +
			"(nginx: client_max_body_size 40m), or, if a chunk was too large, use smaller chunks"
	case to.String() != req.URL.String():
		return connect.CodeFailedPrecondition, fmt.Sprintf("the request was redirected to %s://%s; if the orchestrator is there, "+
			"use that address", to.Scheme, to.Host)
	case res.StatusCode == http.StatusUnauthorized:
		return connect.CodeUnauthenticated, "check the token, and that any proxy passes the Authorization header on"
	case res.StatusCode == http.StatusForbidden:
		return connect.CodePermissionDenied, "check the address, and the access rules of any proxy in front of the orchestrator"
	case res.StatusCode == http.StatusNotFound:
		return connect.CodeUnimplemented, "check the address, and that any proxy passes all paths on"
	case res.StatusCode == http.StatusOK:
		return connect.CodeFailedPrecondition, "it sent a web page instead of an API response; check the address, and whether a proxy requires a login"
	}
	return connect.CodeFailedPrecondition, "check the address, and that any proxy passes POST requests on unchanged"
}

func isRefusal(err error) bool {
	_, ok := errors.AsType[httpRefusal](err)
	return ok
}
