package operator

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/shardy-network/orchestrator/actors/access"
)

// Bearer is the holder of a token. It lets other components of this process, such as the dashboard,
// authenticate users and call the API on their behalf.
type Bearer struct {
	Name    string
	Role    Role
	Tenants []string // set for clients only
	// TokenID identifies the token with its rights on every member of a cluster. It is derived from the
	// secret, and must not be shown. It is empty if no tokens are configured.
	TokenID string

	caller *caller
}

func newBearer(c *caller) *Bearer {
	return &Bearer{Name: c.name, Role: c.roleName, Tenants: slices.Clone(c.Tenants), TokenID: c.id, caller: c}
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
	c, err := a.auth.identify(a.shared.closed, http.Header{"Authorization": {"Bearer " + secret}})
	if err != nil {
		return nil, toConnect(err)
	}
	return newBearer(c), nil
}

// Named returns the bearer of the token with this name, or nil unless there is exactly one. Without
// tokens it returns the same as Open. A name may pass to a new token, so sessions should use ByTokenID.
func (a *API) Named(name string) (b *Bearer) {
	if a.auth.localAdmin != nil {
		return a.Open()
	}
	for _, c := range a.auth.table.Load().byID {
		switch {
		case c.name != name || c.lapsed() != nil:
		case b != nil:
			return nil
		default:
			b = newBearer(c)
		}
	}
	return b
}

// ByTokenID returns the bearer with this TokenID, or nil if its token is no longer valid. Without tokens
// it returns the same as Open.
func (a *API) ByTokenID(ctx context.Context, id string) *Bearer {
	if a.auth.localAdmin != nil {
		return a.Open()
	}
	c := a.auth.table.Load().byID[id]
	if c == nil && id != "" && a.auth.catchUp != nil && a.auth.catchUp(ctx) == nil {
		c = a.auth.table.Load().byID[id]
	}
	if c == nil || c.lapsed() != nil {
		return nil
	}
	return newBearer(c)
}

// WhileValid returns a context that ends when the token with this TokenID is revoked, expires, or is
// removed or changed. If that has happened, the context has already ended.
func (a *API) WhileValid(ctx context.Context, id string) (context.Context, context.CancelFunc) {
	b := a.ByTokenID(ctx, id)
	ctx, cancel := context.WithCancel(ctx)
	if b == nil {
		cancel()
		return ctx, cancel
	}
	stop := b.caller.onLapse(func(error) { cancel() })
	return ctx, func() { stop(); cancel() }
}

// Act returns a context for calling the API's methods on the bearer's behalf. It fails if the
// bearer's role or rate limit does not allow the procedure.
//
// A method that is called without such a context treats its caller like a request without a token. It
// refuses all but the public procedures, unless no tokens are configured.
func (a *API) Act(ctx context.Context, b *Bearer, procedure string) (context.Context, error) {
	if b == nil || b.caller == nil {
		return nil, toConnect(errNoToken)
	}
	if err := b.caller.lapsed(); err != nil {
		return nil, toConnect(err)
	}
	if err := b.caller.authorize(procedure); err != nil {
		return nil, toConnect(err)
	}
	return withCaller(ctx, b.caller), nil
}

// authorizeLocal checks the role of a caller in this process, and returns a context that has a caller.
func (a *localCalls) authorizeLocal(ctx context.Context, procedure string) (context.Context, error) {
	c, ok := ctx.Value(callerKey{}).(*caller)
	if !ok {
		c = cmp.Or(a.localAdmin, anonymousCaller)
		ctx = withCaller(ctx, c)
	}
	roles := procedures[procedure].roles
	switch {
	case c.Is(roles) || roles&access.Anonymous != 0:
		return ctx, nil
	case c.Role == 0:
		return nil, fmt.Errorf("%w: the call has no role; pass a context from API.Act", errRole)
	}
	return nil, errRole
}

// Protect wraps a handler so that it requires the token of an admin, operator or viewer: the roles
// that may see data outside any tenant. Without tokens it behaves like Local.
func (a *API) Protect(next http.Handler) http.Handler {
	h := http.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, status, err := a.auth.identifyHTTP(r)
		if err != nil {
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, err.Error(), status)
			return
		}
		if !c.Is(access.Readers) {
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
	if !c.Is(procedures[procedure].roles) {
		return errRole
	}
	if c.limit != nil && !c.limit.Allow() {
		return errRate
	}
	return nil
}
