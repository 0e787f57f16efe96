package orchestrator

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/redact"
)

// CheckOrigin refuses what no browser names as the origin of a page: scheme, host and port, and nothing else.
func CheckOrigin(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || text != u.Scheme+"://"+u.Host {
		return fmt.Errorf("%w: origin %q: https://HOST or https://HOST:PORT", ErrConfig, redact.Passwords(text))
	}
	return nil
}

// shareBlobs lets workers in pages of other origins fetch what workers fetch. Cookies and tokens do not come along.
func shareBlobs(origins []string, next http.Handler) http.Handler {
	if len(origins) == 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Add("Vary", "Origin")
		if origin := r.Header.Get("Origin"); slices.Contains(origins, origin) {
			w.Header().Set("Access-Control-Allow-Origin", origin)
			r = r.Clone(r.Context())
			r.Header.Del("Origin") // an API without tokens refuses all but its own
		}
		next.ServeHTTP(w, r)
	})
}
