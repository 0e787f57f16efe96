package dashboard

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// ErrNotFound reports that the object of an action or query does not exist.
var ErrNotFound = errors.New("not found")

// Errors with which the dashboard rejects a request.
var (
	errNotFound       = ErrNotFound
	errForbidden      = errors.New("the role does not allow this")
	errNoSession      = errors.New("not logged in")
	errCrossOrigin    = errors.New("the form was sent by another site")
	errReadOnly       = errors.New("this dashboard is read-only")
	errBusy           = errors.New("too many concurrent requests")
	errTooManyStreams = errors.New("too many live streams")
	errClosing        = errors.New("the server is shutting down")
)

// badRequest is the error for a malformed request. Its text is shown to the user.
type badRequest string

func (e badRequest) Error() string { return string(e) }

// errorPage is the data of the error template.
type errorPage struct {
	Status    int
	Title     string
	Text      string
	Hint      string // suggested remedy
	Retryable bool   // whether a retry may succeed soon
	Ref       string // identifies the entry in the server log
}

// errorPages maps errors to pages. The first match wins.
var errorPages = []struct {
	err error
	errorPage
}{
	{errNoSession, errorPage{Status: http.StatusUnauthorized, Title: "Not logged in", Text: "The session has ended.", Hint: "Log in again."}},
	{errForbidden, errorPage{Status: http.StatusForbidden, Title: "Not allowed", Text: "Your role does not allow this.", Hint: "Ask an administrator for a token with the required role."}},
	{errReadOnly, errorPage{Status: http.StatusForbidden, Title: "Read-only", Text: "This dashboard is read-only."}},
	{errCrossOrigin, errorPage{Status: http.StatusForbidden, Title: "Cross-site request", Text: "This form was submitted from another site and was ignored.", Hint: "Open the page in this dashboard and submit the form again."}},
	{errBusy, errorPage{Status: http.StatusServiceUnavailable, Title: "Busy", Text: "Too many requests are in progress.", Retryable: true}},
	{errTooManyStreams, errorPage{Status: http.StatusServiceUnavailable, Title: "Busy", Text: "Too many live pages are open.", Retryable: true}},
	{errNoMesh, errorPage{Status: http.StatusNotFound, Title: "No mesh", Text: "This orchestrator runs without --mesh, so it shares no ledger with other orchestrators.", Hint: "Start it with --mesh to join a mesh."}},
	{errNoCluster, errorPage{Status: http.StatusNotFound, Title: "No cluster", Text: "This orchestrator runs without --cluster, as a single process.", Hint: "Start it with --cluster to share the work between several processes."}},
	{errClosing, errorPage{Status: http.StatusServiceUnavailable, Title: "Shutting down", Text: "The orchestrator is shutting down.", Retryable: true}},
	{readmodel.ErrPage, errorPage{Status: http.StatusBadRequest, Title: "No such page", Text: "The page cursor in the URL is invalid.", Hint: "Go back to the list's first page."}},
	{readmodel.ErrQuery, errorPage{Status: http.StatusBadRequest, Title: "Filter too large", Text: "The filter has too many values.", Hint: "Remove some of them."}},
	{readmodel.ErrRebuilding, errorPage{Status: http.StatusServiceUnavailable, Title: "Rebuild in progress", Text: "The read model is being rebuilt from the log.", Hint: "This page will be available once the rebuild has caught up.", Retryable: true}},
	{readmodel.ErrClosed, errorPage{Status: http.StatusServiceUnavailable, Title: "Shutting down", Text: "The orchestrator is shutting down.", Retryable: true}},
	{ErrNotFound, errorPage{Status: http.StatusNotFound, Title: "Not found", Text: "This item does not exist, or you are not allowed to see it.", Hint: "A new item appears once the read model has caught up with the log."}},
	{readmodel.ErrNotFound, errorPage{Status: http.StatusNotFound, Title: "Not found", Text: "This item does not exist, or you are not allowed to see it.", Hint: "A new item appears once the read model has caught up with the log."}},
	{events.ErrNotFound, errorPage{Status: http.StatusNotFound, Title: "Not found", Text: "There is no such stream.", Hint: "A stream name is an entity type and an ID, such as job-01J... or worker-9f2c..."}},
	{events.ErrBadID, errorPage{Status: http.StatusNotFound, Title: "Not found", Text: "The ID is not valid."}},
	{events.ErrDeleted, errorPage{Status: http.StatusNotFound, Title: "Deleted", Text: "This stream was deleted."}},
	{projections.ErrNoProjection, errorPage{Status: http.StatusNotFound, Title: "Not found", Text: "No projection has this name."}},
	{events.ErrUnavailable, errorPage{Status: http.StatusServiceUnavailable, Title: "Event log unavailable", Text: "The event log cannot be reached at the moment.", Hint: "No data is lost. Work resumes when the log is available again.", Retryable: true}},
	{events.ErrClosed, errorPage{Status: http.StatusServiceUnavailable, Title: "Shutting down", Text: "The orchestrator is shutting down.", Retryable: true}},
	{context.DeadlineExceeded, errorPage{Status: http.StatusServiceUnavailable, Title: "Timed out", Text: "The page took too long to render.", Hint: "Narrow the list with a filter.", Retryable: true}},
}

// errorPageFor returns the page for err. An error that errorPages does not list is an internal
// failure: it is logged, and the page shows only a reference to the log entry.
func (rd *renderer) errorPageFor(r *http.Request, err error) errorPage {
	if bad, ok := errors.AsType[badRequest](err); ok {
		return errorPage{Status: http.StatusBadRequest, Title: "Bad request", Text: sentence(string(bad))}
	}
	if no, ok := errors.AsType[*Refusal](err); ok {
		return errorPage{Status: http.StatusConflict, Title: "Rejected", Text: no.Text}
	}
	for _, t := range errorPages {
		if errors.Is(err, t.err) {
			return rd.explainDropped(r, t.errorPage)
		}
	}
	ref := strings.ToLower(rand.Text()[:8])
	rd.logger.Error("dashboard request failed", "method", r.Method, "path", phrase.Clip(r.URL.Path, 256), "ref", ref, "error", err)
	return errorPage{
		Status: http.StatusInternalServerError, Title: "Internal error", Ref: ref,
		Text: "The page could not be rendered. See the server log for the cause.", Retryable: true,
	}
}

// droppablePaths are the prefixes of the pages about objects that may be dropped from the log.
var droppablePaths = []string{"/jobs/", "/deadletters/", "/pipelines/", "/workers/", "/events/streams/"}

// explainDropped adds the log's horizon to a page that reports such an object as missing.
func (rd *renderer) explainDropped(r *http.Request, t errorPage) errorPage {
	path := strings.TrimPrefix(r.URL.Path, "/live")
	isBelow := func(prefix string) bool { return strings.HasPrefix(path, prefix) }
	viewer := identityFrom(r.Context())
	if t.Status != http.StatusNotFound || viewer.Role == 0 || !slices.ContainsFunc(droppablePaths, isBelow) {
		return t
	}
	base, _ := logread.Horizon(r.Context(), rd.log) // If this read fails, the page is still true.
	if base != nil {
		t.Text += " " + sentence(logread.ExplainMissing(base, viewer.seesBackups()))
	}
	return t
}

func sentence(s string) string {
	if s == "" {
		return s
	}
	return capitalize(s) + "."
}

// fail responds with an error page. It writes nothing if the request has been cancelled.
func (rd *renderer) fail(w http.ResponseWriter, r *http.Request, err error) {
	if r.Context().Err() != nil {
		return
	}
	t := rd.errorPageFor(r, err)
	if t.Retryable {
		w.Header().Set("Retry-After", "5")
	}
	if strings.HasPrefix(r.URL.Path, "/live/") {
		http.Error(w, t.Text, t.Status)
		return
	}
	rd.renderBare(w, r, t.Status, "error", t.Title, t)
}
