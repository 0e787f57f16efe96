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
)

// audience says who may see a page.
type audience bool

const (
	everyone  audience = false // clients too: the page shows them their tenants' things only
	staffOnly audience = true  // viewers, operators and admins without tenants
)

// page is one screen. See the package doc.
type page struct {
	name     string        // of its template file and among all pages
	route    string        // pattern of net/http without a method, for example /workers/{key}
	title    string        //
	nav      string        // entry of the navigation that is lit
	audience audience      //
	live     bool          // rendered again when the read model moves
	chain    bool          // rendered again when the ledger has a new block; such a page does not follow the read model
	every    time.Duration // a live page that is also rendered again after this time; 0: it is not
	view     func(context.Context, *pageRequest) (any, error)
}

// follows reports whether a page changes while it is looked at.
func (p page) isLive() bool { return p.live || p.chain || p.every > 0 }

// titled is a view that has its own title.
type titled interface{ PageTitle() string }

// action is what a form posts to. It returns what to tell the viewer, and where: a local path, or "" for the page
// that the form was on.
type action struct {
	route    string // pattern of net/http without a method
	role     Role   // the least that may do it
	audience audience
	// upload says that the form may hold files, and takes its time.
	upload bool
	do     func(context.Context, *pageRequest) (done, to string, err error)
}

// raw is an answer that is no page: a picture, a download. It writes the answer itself when it returns nil, and has
// written nothing when it returns an error.
type rawRoute struct {
	route    string
	audience audience
	serve    func(http.ResponseWriter, *http.Request, *pageRequest) error
}

// subject is what one file adds to the dashboard.
type routeSet struct {
	pages   []page
	actions []action
	raws    []rawRoute
}

// ask is what a page is asked for.
type pageRequest struct {
	Viewer    Viewer
	Path      map[string]string // the route's {names}
	URL       *url.URL          // path and query of the page
	Query     url.Values        // of the URL; do not change it
	Form      url.Values        // of an action
	Files     map[string][]*multipart.FileHeader
	maxUpload int64 // bytes of the form
	Now       time.Time
	frag      bool
}

// reason returns the reason that a form must give, or a refusal.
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

// with returns the page's own URL with some parameters changed; an empty value removes one. The place in a list goes
// away unless it is set.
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

// maxQuery bounds the bytes of a URL's query.
const maxQuery = 4096

var pathNames = regexp.MustCompile(`\{([a-z]+)(\.\.\.)?\}`)

// askOf reads a request for a route.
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
	if q.URL, err = url.Parse(path); err != nil {
		return nil, badRequest("the URL could not be parsed")
	}
	return q, nil
}
