package dashboard

import (
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// attempts bounds how often an address may try to log in.
type loginLimiter struct {
	limit int
	now   func() time.Time

	mu          sync.Mutex
	windowStart time.Time // the minute began
	attempts    map[string]int
}

// maxAddresses bounds the addresses that are told apart in a minute. When there are more they share one count.
const maxAddresses = 4096

func newLoginLimiter(limit int) *loginLimiter {
	return &loginLimiter{limit: limit, now: time.Now, attempts: map[string]int{}}
}

// allow counts an attempt.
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

// address is who tries to log in.
func (d *Dashboard) address(r *http.Request) string {
	if d.deps.Address != nil {
		return d.deps.Address(r)
	}
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return host
}

// loginView is the page that asks for a token.
type loginView struct {
	Next  string
	Error string
}

// localPath returns a path on this host to go to, or the overview.
func localPath(p string) string {
	if len(p) > 2048 || !strings.HasPrefix(p, "/") || strings.HasPrefix(p, "//") || strings.ContainsAny(p, "\\\r\n\t") {
		return linkOverview()
	}
	return p
}

func (d *Dashboard) showLogin(w http.ResponseWriter, r *http.Request) {
	if _, ok := d.identify(r); ok {
		http.Redirect(w, r, localPath(r.URL.Query().Get("next")), http.StatusSeeOther)
		return
	}
	d.renderBare(w, r, http.StatusOK, "login", "Log in", loginView{Next: localPath(r.URL.Query().Get("next"))})
}

const maxToken = 512 // bytes of a token that is looked at

func (d *Dashboard) login(w http.ResponseWriter, r *http.Request) {
	if d.deps.Access == nil {
		http.Redirect(w, r, linkOverview(), http.StatusSeeOther)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, 16<<10)
	if err := r.ParseForm(); err != nil {
		d.fail(w, r, badRequest("the form could not be parsed"))
		return
	}
	next := localPath(r.PostForm.Get("next"))
	again := func(status int, why string) {
		d.renderBare(w, r, status, "login", "Log in", loginView{Next: next, Error: why})
	}
	from := d.address(r)
	if !d.logins.allow(from) {
		w.Header().Set("Retry-After", "60")
		again(http.StatusTooManyRequests, "Too many login attempts from this address. Try again in a minute.")
		return
	}
	token := strings.TrimSpace(r.PostForm.Get("token"))
	if token == "" || len(token) > maxToken {
		again(http.StatusUnauthorized, "Unknown token.")
		return
	}
	v, err := d.deps.Access.Identify(r.Context(), token)
	if errors.Is(err, ErrDenied) || err == nil && v.Role == 0 {
		d.log.Warn("dashboard login rejected", "address", from)
		again(http.StatusUnauthorized, "Unknown token.")
		return
	}
	if err != nil {
		d.fail(w, r, err)
		return
	}
	id, err := d.sessions.create(v)
	if err != nil {
		d.fail(w, r, err)
		return
	}
	d.setCookie(w, r, sessionCookie, id, d.limits.SessionAge, false)
	http.Redirect(w, r, next, http.StatusSeeOther)
}

func (d *Dashboard) logout(w http.ResponseWriter, r *http.Request) {
	if c, err := r.Cookie(sessionCookie); err == nil {
		d.sessions.logout(c.Value)
	}
	d.setCookie(w, r, sessionCookie, "", 0, false)
	http.Redirect(w, r, "/login", http.StatusSeeOther)
}

// theme remembers light or dark. It works without a script; app.js spares the trip.
func (d *Dashboard) theme(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 16<<10)
	if err := r.ParseForm(); err != nil {
		d.fail(w, r, badRequest("the form could not be parsed"))
		return
	}
	d.setCookie(w, r, themeCookie, parseTheme(r.PostForm.Get("theme")), 365*24*time.Hour, true)
	http.Redirect(w, r, localPath(r.PostForm.Get("next")), http.StatusSeeOther)
}

// themeOf returns one of the themes: "auto" follows the system.
func parseTheme(s string) string {
	if s == "light" || s == "dark" {
		return s
	}
	return "auto"
}
