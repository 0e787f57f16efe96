package operator

import (
	"cmp"
	"context"
	"crypto/sha256"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/token"
)

// caller is the authenticated sender of a request.
type caller struct {
	access.Principal
	name     string
	roleName Role
	owner    string        // for clients, the owner of their uploads; see ownership.Owner
	limit    *rate.Limiter // nil if there is no rate limit
	streams  *counter

	id        string // see tokenEntry.id
	hash      token.Hash
	expires   time.Time       // zero if the token does not expire
	withdrawn context.Context // cancelled, with the reason, when the token is revoked, removed or changed
	withdraw  context.CancelCauseFunc
}

var accessRoles = map[Role]access.Roles{
	Admin:    access.Admin,
	Operator: access.Operator,
	Client:   access.Client,
	Viewer:   access.Viewer,
}

// internalAdmin is the caller of the reads that the API makes for itself.
var internalAdmin = &caller{Principal: access.Principal{Role: access.Admin}}

type callerKey struct{}

func withCaller(ctx context.Context, c *caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// callerOf returns the caller that was authenticated for this request. If there is none, it returns
// a caller without a role, which has no rights.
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
	cfg        Config
	localAdmin *caller // the caller of every request if no tokens are configured; otherwise nil
	table      atomic.Pointer[tokenTable]
	// catchUp waits for the tokens that other members have created. It is nil outside a cluster.
	catchUp func(context.Context) error

	mu       sync.Mutex // guards the fields below, from which publish builds table
	file     []Token
	recorded token.State
	revision uint64 // of the next fact in the token stream
}

func newAuthenticator(cfg Config) *authenticator {
	g := &authenticator{cfg: cfg, recorded: token.Zero()}
	if len(cfg.Tokens) == 0 {
		g.localAdmin = g.newCaller(Token{Name: "local", Role: Admin})
	}
	g.table.Store(&tokenTable{})
	g.setFile(cfg.Tokens)
	return g
}

// identify returns the caller that a request's token belongs to. It looks up only the hash of the
// secret, so its timing does not reveal how much of a secret was correct.
func (g *authenticator) identify(ctx context.Context, h http.Header) (*caller, error) {
	if g.localAdmin != nil {
		return g.localAdmin, nil
	}
	scheme, secret, _ := strings.Cut(h.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") || secret == "" {
		return nil, errNoToken
	}
	sum := sha256.Sum256([]byte(secret))
	table := g.table.Load()
	if g.catchUp != nil && table.byHash[sum] == nil && !table.revoked[sum] && strings.HasPrefix(secret, secretPrefix) {
		if err := g.catchUp(ctx); err != nil {
			return nil, err
		}
		table = g.table.Load()
	}
	c := table.byHash[sum]
	switch {
	case table.revoked[sum]:
		return nil, errRevoked
	case c == nil:
		return nil, errBadToken
	}
	if err := c.lapsed(); err != nil {
		return nil, err
	}
	return c, nil
}

// identifyHTTP is like identify for a plain HTTP route. It returns the status for an error.
func (g *authenticator) identifyHTTP(r *http.Request) (c *caller, status int, err error) {
	if c, err = g.identify(r.Context(), r.Header); err == nil {
		return c, 0, nil
	}
	if code, _ := classify(err); code == connect.CodeUnauthenticated {
		return nil, http.StatusUnauthorized, err
	}
	return nil, http.StatusServiceUnavailable, errUnchecked
}

// gate authenticates and authorises a request before its message is read. A call of a public
// procedure is charged to the rate limit of the client's address, unless the request has a valid
// token.
func (g *authenticator) gate(
	ctx context.Context, spec connect.Spec, _ connect.Peer, h http.Header,
) (context.Context, error) {
	c, err := g.identify(ctx, h)
	if v := anonymousRequestOf(ctx); v != nil && procedures[spec.Procedure].roles&access.Anonymous != 0 {
		if err != nil || g.localAdmin != nil {
			if err := v.client.spend(1); err != nil {
				return nil, noteError(ctx, err)
			}
			return withCaller(ctx, cmp.Or(c, anonymousCaller)), nil
		}
		v.token = true
	}
	if err != nil {
		if code, _ := classify(err); code != connect.CodeUnauthenticated {
			err = notExecuted{err}
		}
		return nil, noteError(ctx, err)
	}
	if err := c.authorize(spec.Procedure); err != nil {
		return nil, noteError(ctx, err)
	}
	return withCaller(ctx, c), nil
}
