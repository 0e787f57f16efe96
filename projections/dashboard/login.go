package dashboard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// authenticator identifies the viewer of a request and handles login and logout.
type authenticator struct {
	access   Access                     // nil if no tokens are configured
	address  func(*http.Request) string // may be nil; see Deps.Address
	sessions *sessionStore
	limiter  *loginLimiter
	cookies  cookieWriter
	render   *renderer
	logger   *slog.Logger

	whileValid func(context.Context, string) (context.Context, context.CancelFunc) // may be nil; see Deps.WhileValid
}

func newAuthenticator(deps Deps, render *renderer) (*authenticator, error) {
	sessions := newSessionStore(deps.Limits)
	var err error
	if sessions.cipher, err = newSessionCipher(deps.LoginKey); err != nil {
		return nil, fmt.Errorf("login key: %w", err)
	}
	return &authenticator{
		access: deps.Access, address: deps.Address, sessions: sessions, limiter: newLoginLimiter(deps.Limits.LoginsMinute),
		cookies: render.cookies, render: render, logger: deps.Logger, whileValid: deps.WhileValid,
	}, nil
}

// identify returns the identity of the sender of r, and false if the sender is not logged in.
func (a *authenticator) identify(r *http.Request) (identity, bool) {
	if a.access == nil {
		return identity{Viewer: Viewer{Name: "local", Role: RoleAdmin}}, true
	}
	c, err := r.Cookie(sessionCookie)
	if err != nil {
		return identity{}, false
	}
	s, ok := a.sessions.find(c.Value)
	if !ok {
		return identity{}, false
	}
	if a.whileValid != nil {
		valid, stop := a.whileValid(r.Context(), s.viewer.TokenID)
		defer stop()
		if valid.Err() != nil {
			return identity{}, false
		}
	}
	return identity{Viewer: s.viewer, session: s}, true
}

// endWithToken wraps a streaming handler so that its request ends when the viewer's token is no longer valid.
func (a *authenticator) endWithToken(next http.Handler) http.Handler {
	if a.whileValid == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, stop := a.whileValid(r.Context(), TokenID(r.Context()))
		defer stop()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// loginLimiter limits the login attempts per address in fixed one-minute windows.
type loginLimiter struct {
	limit int
	now   func() time.Time

	mu          sync.Mutex
	windowStart time.Time
	attempts    map[string]int
}

// maxAddresses is the number of addresses tracked separately in one window. Further addresses share
// one counter.
const maxAddresses = 4096

func newLoginLimiter(limit int) *loginLimiter {
	return &loginLimiter{limit: limit, now: time.Now, attempts: map[string]int{}}
}

// allow counts an attempt from address and reports whether it is within the limit.
func (a *loginLimiter) allow(address string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if now := a.now(); now.Sub(a.windowStart) >= time.Minute {
		clear(a.attempts)
		a.windowStart = now
	}
	if _, known := a.attempts[address]; !known && len(a.attempts) >= maxAddresses {
		address = ""
	}
	a.attempts[address]++
	return a.attempts[address] <= a.limit
}

// clientAddress returns the address by which the login attempts of r's sender are counted.
func (a *authenticator) clientAddress(r *http.Request) string {
	if a.address != nil {
		return a.address(r)
	}
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return host
}

// loginView is the data of the login page.
type loginView struct {
	Next  string
	Error string
}

// localPath returns p if it is safe as a redirect target on this host, and the overview's path
// otherwise.
func localPath(p string) string {
	if len(p) > 2048 || !strings.HasPrefix(p, "/") || strings.HasPrefix(p, "//") || strings.ContainsAny(p, "\\\r\n\t") {
		return linkOverview()
	}
	return p
}

func (a *authenticator) showLogin(w http.ResponseWriter, r *http.Request) {
	if _, ok := a.identify(r); ok {
		http.Redirect(w, r, localPath(r.URL.Query().Get("next")), http.StatusSeeOther)
		return
	}
	a.render.renderBare(w, r, http.StatusOK, "login", "Log in", loginView{Next: localPath(r.URL.Query().Get("next"))})
}

const maxToken = 512 // maximum length of a token in bytes

func (a *authenticator) login(w http.ResponseWriter, r *http.Request) {
	if a.access == nil {
		http.Redirect(w, r, linkOverview(), http.StatusSeeOther)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, 16<<10)
	if err := r.ParseForm(); err != nil {
		a.render.fail(w, r, badRequest("the form could not be parsed"))
		return
	}
	next := localPath(r.PostForm.Get("next"))
	retry := func(status int, why string) {
		a.render.renderBare(w, r, status, "login", "Log in", loginView{Next: next, Error: why})
	}
	from := a.clientAddress(r)
	if !a.limiter.allow(from) {
		w.Header().Set("Retry-After", "60")
		retry(http.StatusTooManyRequests, "Too many login attempts from this address. Try again in a minute.")
		return
	}
	token := strings.TrimSpace(r.PostForm.Get("token"))
	if token == "" || len(token) > maxToken {
		retry(http.StatusUnauthorized, "Unknown token.")
		return
	}
	v, err := a.access.Identify(r.Context(), token)
	if errors.Is(err, ErrDenied) || err == nil && v.Role == 0 {
		a.logger.Warn("dashboard login rejected", "address", from)
		retry(http.StatusUnauthorized, "Unknown token.")
		return
	}
	if err != nil {
		a.render.fail(w, r, err)
		return
	}
	id, err := a.sessions.create(v)
	if err != nil {
		a.render.fail(w, r, err)
		return
	}
	a.cookies.set(w, r, sessionCookie, id, a.sessions.maxAge, false)
	http.Redirect(w, r, next, http.StatusSeeOther)
}

func (a *authenticator) logout(w http.ResponseWriter, r *http.Request) {
	if c, err := r.Cookie(sessionCookie); err == nil {
		a.sessions.logout(c.Value)
	}
	a.cookies.set(w, r, sessionCookie, "", 0, false)
	http.Redirect(w, r, "/login", http.StatusSeeOther)
}
