package dashboard

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"mime/multipart"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events"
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

// routes builds the router. Every handler behind it sees a request that may see it.
func (d *Dashboard) routes() (http.Handler, error) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /static/{file...}", d.assets.serve)
	mux.HandleFunc("GET /favicon.ico", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, d.assets.URL("mark.svg"), http.StatusMovedPermanently)
	})
	mux.HandleFunc("GET /login", d.showLogin)
	mux.HandleFunc("POST /login", d.login)
	mux.HandleFunc("POST /logout", d.logout)
	mux.HandleFunc("POST /theme", d.theme)
	templates, err := loadTemplates(d.assets)
	if err != nil {
		return nil, err
	}
	d.screens["login"] = templates.forPage(page{name: "login"})
	d.screens["error"] = templates.forPage(page{name: "error"})
	for _, s := range d.subjects() {
		for _, p := range s.pages {
			d.screens[p.name] = templates.forPage(p)
			mux.Handle("GET "+p.route, d.guarded(p.audience, d.servePage(d.screens[p.name])))
			if p.isLive() {
				mux.Handle("GET /live"+p.route, d.guarded(p.audience, d.serveLive(d.screens[p.name])))
			}
		}
		for _, a := range s.actions {
			mux.Handle("POST "+a.route, d.guarded(a.audience, d.serveAction(a)))
		}
		for _, x := range s.raws {
			mux.Handle("GET "+x.route, d.guarded(x.audience, d.serveRaw(x)))
		}
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { d.fail(w, r, errNotFound) })
	return d.doors(mux), nil
}

// doors is what every request passes: headers, the loopback rule, cross-origin protection, identity.
func (d *Dashboard) doors(next http.Handler) http.Handler {
	cross := http.NewCrossOriginProtection()
	cross.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { d.fail(w, r, errCrossOrigin) }))
	inner := cross.Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		setSecurityHeaders(w.Header())
		if d.deps.Access == nil && !isLoopback(r.Host) {
			http.Error(w, "no tokens are configured, so the dashboard serves only requests addressed to a loopback host", http.StatusForbidden)
			return
		}
		if v, ok := d.identify(r); ok {
			r = r.WithContext(context.WithValue(r.Context(), identityKey{}, v))
		}
		inner.ServeHTTP(w, r)
	})
}

// policy lets a page load its own scripts, styles, pictures and streams, and nothing else.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Permissions-Policy", "camera=(), microphone=(), geolocation=()")
	h.Set("Cache-Control", "no-store")
}

// guarded lets only those in who may see what is behind it.
func (d *Dashboard) guarded(needs audience, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v := identityFrom(r.Context())
		if v.Role == 0 {
			if r.Method == http.MethodGet && !strings.HasPrefix(r.URL.Path, "/live/") {
				http.Redirect(w, r, linkLogin(r.URL.RequestURI()), http.StatusSeeOther)
				return
			}
			d.fail(w, r, errNoSession)
			return
		}
		if needs == staffOnly && !v.Staff() {
			d.fail(w, r, errForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// work takes a slot for a request, or refuses it.
func (d *Dashboard) work(w http.ResponseWriter, r *http.Request, do func(context.Context) error) {
	d.workFor(w, r, d.limits.PageTimeout, do)
}

func (d *Dashboard) workFor(w http.ResponseWriter, r *http.Request, long time.Duration, do func(context.Context) error) {
	select {
	case d.atWork <- struct{}{}:
		defer func() { <-d.atWork }()
	default:
		d.fail(w, r, errBusy)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), long)
	defer cancel()
	if err := do(ctx); err != nil {
		d.fail(w, r, err)
	}
}

func (d *Dashboard) servePage(s *pageTemplate) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.work(w, r, func(ctx context.Context) error {
			q, err := parseRequest(r, s.page.route, "")
			if err != nil {
				return err
			}
			at := d.place(s.page)
			view, err := s.page.view(ctx, q)
			if to, ok := errors.AsType[redirect](err); ok {
				http.Redirect(w, r, localPath(string(to)), http.StatusSeeOther)
				return nil
			}
			if err != nil {
				return err
			}
			f := d.frame(w, r, s.page)
			f.View = view
			if t, ok := view.(titled); ok {
				f.Title = t.PageTitle()
			}
			if s.page.isLive() {
				f.LiveURL = liveURL(q.URL.EscapedPath(), q.Query, at)
			}
			return d.send(w, http.StatusOK, s, f)
		})
	})
}

// liveURL is where the changes of a page come from that was rendered at the given place.
func liveURL(path string, query url.Values, at events.Position) string {
	query = cloneQuery(query)
	query.Set(sinceParam, fmt.Sprint(uint64(at)))
	return "/live" + path + "?" + query.Encode()
}

func cloneQuery(query url.Values) url.Values {
	out := make(url.Values, len(query)+1)
	maps.Copy(out, query)
	return out
}

// uploadTime bounds a form with files: how long it travels, and how long it is worked on.
const uploadTimeout = 2 * time.Minute

// readForm reads a posted form. Call done when its files are no longer needed.
func (d *Dashboard) readForm(w http.ResponseWriter, r *http.Request, files bool) (done func(), err error) {
	if !files {
		r.Body = http.MaxBytesReader(w, r.Body, d.limits.BodyBytes)
		if err := r.ParseForm(); err != nil {
			return nil, badRequest("the form could not be parsed or is too large")
		}
		return func() {}, nil
	}
	select {
	case d.uploads <- struct{}{}:
	default:
		return nil, errBusy
	}
	done = func() {
		if r.MultipartForm != nil {
			_ = r.MultipartForm.RemoveAll() // temporary files
		}
		<-d.uploads
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(uploadTimeout)) // where it cannot be set, the server's own holds
	r.Body = http.MaxBytesReader(w, r.Body, d.limits.UploadBytes+maxFormModule+d.limits.BodyBytes)
	if err := r.ParseMultipartForm(1 << 20); err != nil {
		done()
		if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
			return nil, badRequest("the file is larger than " + formatBytes(uint64(d.limits.UploadBytes)) + "; use shardy run for larger files")
		}
		return nil, badRequest("the form could not be parsed")
	}
	return done, nil
}

func (d *Dashboard) serveAction(a action) http.Handler {
	long := d.limits.PageTimeout
	if a.upload {
		long = uploadTimeout
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.workFor(w, r, long, func(ctx context.Context) error {
			if identityFrom(r.Context()).Role < a.role {
				return errForbidden
			}
			read, err := d.readForm(w, r, a.upload)
			if err != nil {
				return err
			}
			defer read()
			q, err := parseRequest(r, a.route, "")
			if err != nil {
				return err
			}
			q.Form, q.maxUpload = r.PostForm, d.limits.UploadBytes
			if r.MultipartForm != nil {
				q.Files = r.MultipartForm.File
			}
			done, to, err := a.do(ctx, q)
			f := flash{flashDone, done}
			if refusal, ok := errors.AsType[*Refusal](err); ok {
				f = flash{flashRefused, refusal.Text}
			} else if err != nil {
				return err
			}
			if to == "" {
				to = r.PostForm.Get("back")
			}
			if f.Text != "" {
				d.setFlash(w, r, f)
			}
			http.Redirect(w, r, localPath(to), http.StatusSeeOther)
			return nil
		})
	})
}

func (d *Dashboard) serveRaw(x rawRoute) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.work(w, r, func(ctx context.Context) error {
			q, err := parseRequest(r, x.route, "")
			if err != nil {
				return err
			}
			return x.serve(w, r.WithContext(ctx), q)
		})
	})
}
