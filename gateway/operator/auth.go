package operator

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
)

// caller is the authenticated sender of a request.
type caller struct {
	name    string
	role    Role
	tenants []string      // set for clients only
	owner   string        // for clients, the owner of their uploads; see ownership.Owner
	limit   *rate.Limiter // nil if there is no rate limit
	streams *counter
}

// canAccess reports whether the caller may see this tenant's jobs, pipelines and other resources.
func (c *caller) canAccess(tenant string) bool {
	return c.role != Client || slices.Contains(c.tenants, tenant)
}

func (c *caller) hasRole(set roles) bool { return roleBits[c.role]&set != 0 }

type callerKey struct{}

func withCaller(ctx context.Context, c *caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// callerOf returns the caller that was authenticated for this request. If there is none, it returns
// a caller without any rights.
func callerOf(ctx context.Context) *caller {
	if c, ok := ctx.Value(callerKey{}).(*caller); ok {
		return c
	}
	return &caller{}
}

// anonymousCaller may call only the public procedures.
var anonymousCaller = &caller{}

// authenticator maps bearer tokens to callers.
type authenticator struct {
	hashes     [][sha256.Size]byte
	callers    []*caller
	localAdmin *caller // the caller of every request if no tokens are configured; otherwise nil
}

func newAuthenticator(cfg Config) *authenticator {
	g := &authenticator{}
	newCaller := func(name string, role Role, tenants []string) *caller {
		c := &caller{name: name, role: role, tenants: tenants, owner: ownership.Owner(tenants), streams: newCounter(cfg.MaxStreamsToken)}
		if cfg.RequestRate > 0 && len(cfg.Tokens) > 0 {
			c.limit = rate.NewLimiter(rate.Limit(cfg.RequestRate), cfg.RequestBurst)
		}
		return c
	}
	if len(cfg.Tokens) == 0 {
		g.localAdmin = newCaller("local", Admin, nil)
	}
	for _, t := range cfg.Tokens {
		var h [sha256.Size]byte
		sum, _ := hex.DecodeString(t.SHA256) // Config.Validate has checked the encoding.
		copy(h[:], sum)
		g.hashes = append(g.hashes, h)
		g.callers = append(g.callers, newCaller(t.Name, t.Role, t.Tenants))
	}
	return g
}

// identify returns the caller that a request's token belongs to. It compares the token with every
// hash in constant time, so that timing reveals nothing about the tokens.
func (g *authenticator) identify(h http.Header) (*caller, error) {
	if g.localAdmin != nil {
		return g.localAdmin, nil
	}
	scheme, secret, _ := strings.Cut(h.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") || secret == "" {
		return nil, errNoToken
	}
	sum := sha256.Sum256([]byte(secret))
	found := -1
	for i := range g.hashes {
		found = subtle.ConstantTimeSelect(subtle.ConstantTimeCompare(sum[:], g.hashes[i][:]), i, found)
	}
	if found < 0 {
		return nil, errBadToken
	}
	return g.callers[found], nil
}

// gate authenticates and authorises a request before its message is read. A call of a public
// procedure is charged to the rate limit of the client's address, unless the request has a valid
// token.
func (g *authenticator) gate(ctx context.Context, spec connect.Spec, _ connect.Peer, h http.Header) (context.Context, error) {
	c, err := g.identify(h)
	if v := anonymousRequestOf(ctx); v != nil && procedures[spec.Procedure]&byAnyone != 0 {
		if err != nil || g.localAdmin != nil {
			if err := v.client.spend(1); err != nil {
				return nil, toConnect(err)
			}
			return withCaller(ctx, cmp.Or(c, anonymousCaller)), nil
		}
		v.token = true
	}
	if err != nil {
		return nil, toConnect(err)
	}
	if err := c.authorize(spec.Procedure); err != nil {
		return nil, toConnect(err)
	}
	return withCaller(ctx, c), nil
}
