package orchestrator

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/shardy-network/orchestrator/events/safetext"
)

// CheckOrigin returns an error unless text is a web origin as browsers send it: a scheme, a host
// and an optional port.
func CheckOrigin(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || text != u.Scheme+"://"+u.Host {
		return fmt.Errorf("%w: origin %q: want https://HOST or https://HOST:PORT", ErrConfig, safetext.RedactPasswords(text))
	}
	return nil
}

// shareBlobs adds CORS headers that let browser workers on the given origins fetch blobs. It does
// not allow cookies or tokens in these requests.
func shareBlobs(origins []string, next http.Handler) http.Handler {
	if len(origins) == 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Add("Vary", "Origin")
		if origin := r.Header.Get("Origin"); slices.Contains(origins, origin) {
			w.Header().Set("Access-Control-Allow-Origin", origin)
			r = r.Clone(r.Context())
			r.Header.Del("Origin") // An API that runs without tokens would reject any request from a foreign origin.
		}
		next.ServeHTTP(w, r)
	})
}
