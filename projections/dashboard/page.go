package dashboard

import (
	"context"
	"fmt"
	"mime/multipart"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/access"
)

// audience determines which viewers may access a route.
type audience bool

const (
	// includes viewers who are restricted to tenants; the route must show them only their tenants'
	// data
	everyone  audience = false
	staffOnly audience = true // viewers, operators and admins without a tenant restriction
)

// page describes one page. The package documentation has an example.
type page struct {
	name     string // unique; also the base name of the template file
	route    string // net/http pattern without a method, for example /workers/{key}
	title    string
	nav      string // name of the highlighted navigation entry
	audience audience
	live     bool          // re-render when the read model advances
	chain    bool          // re-render on each new ledger block, instead of following the read model
	every    time.Duration // if positive, also re-render after this interval
	view     func(context.Context, *pageRequest) (any, error)
}

// isLive reports whether the page updates itself while it is open.
func (p page) isLive() bool { return p.live || p.chain || p.every > 0 }

// titled is implemented by views that override the page's title.
type titled interface{ PageTitle() string }

// action describes the target of a form. Its do function returns a message for the viewer and a
// local path to redirect to. An empty path means the page that contained the form.
type action struct {
	route string       // net/http pattern without a method
	roles access.Roles // the roles that may perform it
	// upload allows the form to contain files and extends its timeout to uploadTimeout.
	upload bool
	do     func(context.Context, *pageRequest) (done, to string, err error)
}

func (a action) audience() audience {
	if a.roles&access.Client == 0 {
		return staffOnly
	}
	return everyone
}

// rawRoute describes a response other than a page, such as an image or a download. Its serve
// function either writes the whole response and returns nil, or writes nothing and returns an
// error.
type rawRoute struct {
	route    string
	audience audience
	serve    func(http.ResponseWriter, *http.Request, *pageRequest) error
	timeout  time.Duration // 0 selects that of a page
}

// routeSet holds the routes of one pageGroup, such as the pages, forms and downloads for jobs.
type routeSet struct {
	pages   []page
	results []page // pages that answer a posted form; see serveResult
	actions []action
	raws    []rawRoute
}

// pageRequest is the parsed request that views and actions receive.
type pageRequest struct {
	Viewer    Viewer
	Path      map[string]string // values of the route's {wildcards}
	URL       *url.URL          // path and query of the page
	Query     url.Values        // parsed query; must not be modified
	Form      url.Values        // posted values; set only for actions and results
	Files     map[string][]*multipart.FileHeader
	maxUpload int64  // maximum size of an uploaded input, in bytes
	origin    string // scheme and host of the page that posted the form; empty if the browser did not say
	Now       time.Time
}

// reason returns the form's mandatory reason field, or a *Refusal if it is empty or too long.
func (q *pageRequest) reason() (string, error) {
	s := strings.TrimSpace(q.Form.Get("reason"))
	if s == "" {
		return "", &Refusal{Code: "REASON", Text: "Enter a reason. It is recorded in the event log."}
	}
	if len(s) > maxReason {
		return "", &Refusal{Code: "REASON", Text: fmt.Sprintf("The reason is too long; the limit is %d bytes.", maxReason)}
	}
	return s, nil
}

const maxReason = 256

// urlWith returns the page's URL with the given name and value pairs set. An empty value removes
// the parameter. The page cursor is dropped unless a pair sets it.
func (q *pageRequest) urlWith(pairs ...string) string {
	query := url.Values{}
	for k, v := range q.Query {
		if k != "after" {
			query[k] = v
		}
	}
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] == "" {
			query.Del(pairs[i])
			continue
		}
		query.Set(pairs[i], pairs[i+1])
	}
	if len(query) == 0 {
		return q.URL.EscapedPath()
	}
	return q.URL.EscapedPath() + "?" + query.Encode()
}

// maxQuery is the maximum size of a URL's query, in bytes.
const maxQuery = 4096

var pathNames = regexp.MustCompile(`\{([a-z]+)(\.\.\.)?\}`)

// parseRequest parses r, which matched route. It strips prefix from the path.
func parseRequest(r *http.Request, route string, prefix string) (*pageRequest, error) {
	if len(r.URL.RawQuery) > maxQuery {
		return nil, badRequest("the URL is too long")
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, badRequest("the URL could not be parsed")
	}
	for k, v := range query {
		if k == "" || len(v) > 32 {
			return nil, badRequest("the URL could not be parsed")
		}
	}
	q := &pageRequest{Viewer: identityFrom(r.Context()).Viewer, Path: map[string]string{}, Query: query, Now: time.Now()}
	for _, m := range pathNames.FindAllStringSubmatch(route, -1) {
		q.Path[m[1]] = r.PathValue(m[1])
	}
	path := strings.TrimPrefix(r.URL.EscapedPath(), prefix)
	q.URL, err = url.Parse(path)
	if err != nil {
		return nil, badRequest("the URL could not be parsed")
	}
	return q, nil
}
