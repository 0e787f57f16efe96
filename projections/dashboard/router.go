package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// router maps routes to handlers and applies the checks and limits that all requests share.
type router struct {
	limits   Limits
	auth     *authenticator
	render   *renderer
	live     *liveHub
	requests chan struct{} // semaphore for requests in progress, except live streams
	uploads  chan struct{} // semaphore for forms with files

	publicPage func() http.Handler // may be nil; see Deps.PublicPage
}

// pageGroup is a set of related pages with their forms and downloads.
type pageGroup interface{ routes() routeSet }

// handler returns the handler for the built-in routes and those of the groups.
func (rt *router) handler(groups []pageGroup) http.Handler {
	mux := http.NewServeMux()
	assets := rt.render.assets
	mux.HandleFunc("GET /static/{file...}", assets.serve)
	mux.HandleFunc("GET /favicon.ico", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, assets.URL("mark.svg"), http.StatusMovedPermanently)
	})
	mux.HandleFunc("GET /login", rt.auth.showLogin)
	mux.HandleFunc("POST /login", rt.auth.login)
	mux.HandleFunc("POST /logout", rt.auth.logout)
	mux.HandleFunc("POST /theme", rt.render.setTheme)
	for _, g := range groups {
		set := g.routes()
		for _, p := range set.pages {
			t := rt.render.layout.forPage(p)
			mux.Handle("GET "+p.route, rt.authorize(p.audience, rt.servePage(t)))
			if p.isLive() {
				mux.Handle("GET /live"+p.route, rt.authorize(p.audience, rt.auth.endWithToken(rt.live.handler(t))))
			}
		}
		for _, p := range set.results {
			mux.Handle("POST "+p.route, rt.authorize(p.audience, rt.serveResult(rt.render.layout.forPage(p))))
		}
		for _, a := range set.actions {
			mux.Handle("POST "+a.route, rt.authorize(a.audience(), rt.serveAction(a)))
		}
		for _, x := range set.raws {
			mux.Handle("GET "+x.route, rt.authorize(x.audience, rt.serveRaw(x)))
		}
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { rt.render.fail(w, r, errNotFound) })
	return rt.protect(mux)
}

// protect wraps next with the steps that apply to every request: security headers, the loopback
// check if there are no tokens, authentication, and cross-origin protection.
func (rt *router) protect(next http.Handler) http.Handler {
	cross := http.NewCrossOriginProtection()
	cross.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rt.render.fail(w, r, errCrossOrigin)
	}))
	inner := cross.Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		setSecurityHeaders(w.Header())
		if rt.auth.access == nil && !isLoopback(r.Host) {
			http.Error(w, "no tokens are configured, so the dashboard serves only requests addressed to a loopback host",
				http.StatusForbidden)
			return
		}
		if v, ok := rt.auth.identify(r); ok {
			r = r.WithContext(context.WithValue(r.Context(), identityKey{}, v))
		}
		inner.ServeHTTP(w, r)
	})
}

// contentSecurityPolicy allows a page to load scripts, styles, images and streams from its own
// origin, and nothing else.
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

// authorize wraps next so that only logged-in viewers in the given audience reach it.
func (rt *router) authorize(needs audience, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v := identityFrom(r.Context())
		if v.Role == 0 {
			rt.serveAnonymous(w, r)
			return
		}
		if needs == staffOnly && !v.Staff() {
			rt.render.fail(w, r, errForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// serveAnonymous answers a request for a protected route from a client that is not logged in.
func (rt *router) serveAnonymous(w http.ResponseWriter, r *http.Request) {
	var public http.Handler
	if r.URL.Path == linkOverview() && rt.publicPage != nil {
		public = rt.publicPage()
	}
	switch {
	case public != nil:
		public.ServeHTTP(w, r)
	case r.Method == http.MethodGet && !strings.HasPrefix(r.URL.Path, "/live/"):
		http.Redirect(w, r, linkLogin(r.URL.RequestURI()), http.StatusSeeOther)
	default:
		rt.render.fail(w, r, errNoSession)
	}
}

// run calls do with the page timeout and responds with an error page if it fails. It rejects the
// request if too many are in progress.
func (rt *router) run(w http.ResponseWriter, r *http.Request, do func(context.Context) error) {
	rt.runWithTimeout(w, r, rt.limits.PageTimeout, do)
}

func (rt *router) runWithTimeout(
	w http.ResponseWriter, r *http.Request, long time.Duration, do func(context.Context) error,
) {
	select {
	case rt.requests <- struct{}{}:
		defer func() { <-rt.requests }()
	default:
		rt.render.fail(w, r, errBusy)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), long)
	defer cancel()
	if err := do(ctx); err != nil {
		rt.render.fail(w, r, err)
	}
}

func (rt *router) servePage(s *pageTemplate) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rt.run(w, r, func(ctx context.Context) error {
			q, err := parseRequest(r, s.page.route, "")
			if err != nil {
				return err
			}
			at := rt.live.position(s.page)
			view, err := s.page.view(ctx, q)
			if to, ok := errors.AsType[redirect](err); ok {
				http.Redirect(w, r, localPath(string(to)), http.StatusSeeOther)
				return nil
			}
			if err != nil {
				return err
			}
			f := rt.render.pageData(w, r, s.page)
			f.View = view
			if t, ok := view.(titled); ok {
				f.Title = t.PageTitle()
			}
			if s.page.isLive() {
				f.LiveURL = liveURL(q.URL.EscapedPath(), q.Query, at)
			}
			return rt.render.send(w, http.StatusOK, s, f)
		})
	})
}

// liveURL returns the URL of the update stream for a page that was rendered at position at.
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

// uploadTimeout limits both the upload and the processing of a form with files.
const uploadTimeout = 2 * time.Minute

// readForm parses a posted form. The caller must call done when it no longer needs the form's
// files.
func (rt *router) readForm(w http.ResponseWriter, r *http.Request, files bool) (done func(), err error) {
	if !files {
		r.Body = http.MaxBytesReader(w, r.Body, rt.limits.BodyBytes)
		if err := r.ParseForm(); err != nil {
			return nil, badRequest("the form could not be parsed or is too large")
		}
		return func() {}, nil
	}
	select {
	case rt.uploads <- struct{}{}:
	default:
		return nil, errBusy
	}
	done = func() {
		if r.MultipartForm != nil {
			_ = r.MultipartForm.RemoveAll() // removes the temporary files
		}
		<-rt.uploads
	}
	// If the connection does not support deadlines, the server's own read timeout applies.
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(uploadTimeout))
	r.Body = http.MaxBytesReader(w, r.Body, rt.limits.UploadBytes+maxFormModule+rt.limits.BodyBytes)
	if err := r.ParseMultipartForm(1 << 20); err != nil {
		done()
		if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
			return nil, badRequest("the file is larger than " + formatBytes(uint64(rt.limits.UploadBytes)) +
				"; use shardy run for larger files")
		}
		return nil, badRequest("the form could not be parsed")
	}
	return done, nil
}

func (rt *router) serveAction(a action) http.Handler {
	long := rt.limits.PageTimeout
	if a.upload {
		long = uploadTimeout
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rt.runWithTimeout(w, r, long, func(ctx context.Context) error {
			if !identityFrom(r.Context()).mayAct(a.roles) {
				return errForbidden
			}
			read, err := rt.readForm(w, r, a.upload)
			if err != nil {
				return err
			}
			defer read()
			q, err := parseRequest(r, a.route, "")
			if err != nil {
				return err
			}
			q.Form = r.PostForm
			q.maxUpload = rt.limits.UploadBytes
			if r.MultipartForm != nil {
				q.Files = r.MultipartForm.File
			}
			done, to, err := a.do(ctx, q)
			f := flash{Kind: flashDone, Text: done}
			if refusal, ok := errors.AsType[*Refusal](err); ok {
				f = flash{Kind: flashRefused, Text: refusal.Text}
			} else if err != nil {
				return err
			}
			if to == "" {
				to = r.PostForm.Get("back")
			}
			if f.Text != "" {
				rt.render.flash.set(w, r, f)
			}
			http.Redirect(w, r, localPath(to), http.StatusSeeOther)
			return nil
		})
	})
}

// serveResult answers a posted form with a page instead of a redirect, so that its content is in no
// cookie and no URL. A refusal redirects to the page with the same route.
func (rt *router) serveResult(s *pageTemplate) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rt.run(w, r, func(ctx context.Context) error {
			done, err := rt.readForm(w, r, false)
			if err != nil {
				return err
			}
			defer done()
			q, err := parseRequest(r, s.page.route, "")
			if err != nil {
				return err
			}
			q.Form, q.origin = r.PostForm, r.Header.Get("Origin")
			view, err := s.page.view(ctx, q)
			if refusal, ok := errors.AsType[*Refusal](err); ok {
				rt.render.flash.set(w, r, flash{Kind: flashRefused, Text: refusal.Text})
				http.Redirect(w, r, localPath(q.URL.EscapedPath()), http.StatusSeeOther)
				return nil
			}
			if err != nil {
				return err
			}
			f := rt.render.pageData(w, r, s.page)
			f.View = view
			return rt.render.send(w, http.StatusOK, s, f)
		})
	})
}

func (rt *router) serveRaw(x rawRoute) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rt.runWithTimeout(w, r, cmp.Or(x.timeout, rt.limits.PageTimeout), func(ctx context.Context) error {
			q, err := parseRequest(r, x.route, "")
			if err != nil {
				return err
			}
			return x.serve(w, r.WithContext(ctx), q)
		})
	})
}
