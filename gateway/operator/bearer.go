package operator

import (
	"context"
	"net/http"
	"slices"
)

// Bearer is the holder of a token. It lets other components of this process, such as the dashboard,
// authenticate users and call the API on their behalf.
type Bearer struct {
	Name    string
	Role    Role
	Tenants []string // set for clients only

	caller *caller
}

func newBearer(c *caller) *Bearer {
	return &Bearer{Name: c.name, Role: c.role, Tenants: slices.Clone(c.tenants), caller: c}
}

// Open returns the admin that every local caller acts as when no tokens are configured. It returns
// nil if there are tokens.
func (a *API) Open() *Bearer {
	if a.auth.localAdmin == nil {
		return nil
	}
	return newBearer(a.auth.localAdmin)
}

// Identify returns the bearer of the token with this secret.
func (a *API) Identify(secret string) (*Bearer, error) {
	c, err := a.auth.identify(http.Header{"Authorization": {"Bearer " + secret}})
	if err != nil {
		return nil, toConnect(err)
	}
	return newBearer(c), nil
}

// Named returns the bearer of the token with this name, or nil if there is none. Without tokens it
// returns the same as Open.
func (a *API) Named(name string) *Bearer {
	if a.auth.localAdmin != nil {
		return a.Open()
	}
	for _, c := range a.auth.callers {
		if c.name == name {
			return newBearer(c)
		}
	}
	return nil
}

// Act returns a context for calling the API's methods on the bearer's behalf. It fails if the
// bearer's role or rate limit does not allow the procedure.
func (a *API) Act(ctx context.Context, b *Bearer, procedure string) (context.Context, error) {
	if b == nil || b.caller == nil {
		return nil, toConnect(errNoToken)
	}
	if err := b.caller.authorize(procedure); err != nil {
		return nil, toConnect(err)
	}
	return withCaller(ctx, b.caller), nil
}

// Protect wraps a handler so that it requires the token of an admin, operator or viewer: the roles
// that may see data outside any tenant. Without tokens it behaves like Local.
func (a *API) Protect(next http.Handler) http.Handler {
	h := http.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, err := a.auth.identify(r.Header)
		if err != nil {
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, err.Error(), http.StatusUnauthorized)
			return
		}
		if !c.hasRole(readers) {
			http.Error(w, errRole.Error(), http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	}))
	if a.auth.localAdmin != nil {
		h = localOnly(h)
	}
	return h
}

// Local wraps a handler so that it rejects cross-origin requests and non-loopback host names if no
// tokens are configured. If there are tokens, it returns the handler unchanged.
func (a *API) Local(next http.Handler) http.Handler {
	if a.auth.localAdmin != nil {
		return localOnly(next)
	}
	return next
}

// authorize returns an error if the caller's role or rate limit does not allow the procedure.
func (c *caller) authorize(procedure string) error {
	if !c.hasRole(procedures[procedure]) {
		return errRole
	}
	if c.limit != nil && !c.limit.Allow() {
		return errRate
	}
	return nil
}
