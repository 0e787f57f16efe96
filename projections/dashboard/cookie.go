package dashboard

import (
	"net/http"
	"time"
)

// cookieWriter sets the dashboard's cookies.
type cookieWriter struct {
	secure bool // mark cookies Secure even if the request did not use TLS
}

// set sets a cookie, or deletes it if value is empty. If script is true, JavaScript may access it.
func (cw cookieWriter) set(w http.ResponseWriter, r *http.Request, name, value string, age time.Duration, script bool) {
	c := &http.Cookie{
		Name: name, Value: value, Path: "/", SameSite: http.SameSiteStrictMode, HttpOnly: !script,
		Secure: r.TLS != nil || cw.secure, MaxAge: int(age / time.Second),
	}
	if value == "" {
		c.MaxAge = -1
	}
	http.SetCookie(w, c)
}
