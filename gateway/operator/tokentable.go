package operator

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/token"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A tokenTable is an immutable snapshot of the tokens of the file and of the log.
type tokenTable struct {
	entries     []tokenEntry // those of the file first
	byHash      map[token.Hash]*caller
	byID        map[string]*caller // without revoked tokens, as is byHash
	revoked     map[token.Hash]bool
	revocations uint64 // see token.State
	revision    uint64 // of the next fact in the token stream
}

// A tokenEntry is a token of the file or of the log.
type tokenEntry struct {
	Token
	hash    token.Hash
	created *eventv1.TokenCreated // nil for a token of the file
}

func fileEntry(t Token) tokenEntry {
	sum, _ := hex.DecodeString(t.SHA256) // ValidateTokens has checked the encoding.
	return tokenEntry{Token: t, hash: token.Hash(sum)}
}

func recordedEntry(f *eventv1.TokenCreated) tokenEntry {
	e := tokenEntry{
		Token:   Token{Name: f.Name, Role: Role(f.Role), Tenants: f.Tenants},
		hash:    token.Hash(f.TokenSha256),
		created: f,
	}
	if f.ExpiresUs != 0 {
		e.Expires = time.UnixMicro(f.ExpiresUs)
	}
	return e
}

// id returns a value that changes with the token's secret or rights, and is the same on every member.
func (e tokenEntry) id() string {
	tenants := slices.Sorted(slices.Values(e.Tenants))
	sum := sha256.Sum256(fmt.Appendf(nil, "%x %q %q %q %d", e.hash, e.Name, e.Role, tenants, e.Expires.UnixMicro()))
	return hex.EncodeToString(sum[:16])
}

// valid reports whether a token of the table is neither revoked nor expired.
func (t *tokenTable) valid(e tokenEntry) bool { return !t.revoked[e.hash] && !e.Expired(time.Now()) }

// setFile replaces the tokens of the file.
func (g *authenticator) setFile(tokens []Token) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.file = slices.Clone(tokens)
	g.publish()
}

// apply applies consecutive records of the token stream. It skips those that a concurrent read has applied.
func (g *authenticator) apply(records []events.Record) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(records) == 0 {
		return nil
	}
	defer g.publish()
	for _, r := range records {
		if r.Rev < g.revision {
			continue
		}
		fact, err := events.Decode(r)
		if err == nil {
			g.recorded, err = token.Evolve(g.recorded, fact)
		}
		if err != nil {
			return err
		}
		g.revision = r.Rev + 1
	}
	return nil
}

// publish builds a new table. An unchanged token keeps its caller, and so its streams and its limits.
// The caller must hold mu.
func (g *authenticator) publish() {
	old := g.table.Load()
	next := &tokenTable{
		byHash: map[token.Hash]*caller{}, byID: map[string]*caller{}, revoked: maps.Clone(g.recorded.Revoked),
		revocations: g.recorded.Revocations, revision: g.revision,
	}
	for _, t := range g.file {
		next.entries = append(next.entries, fileEntry(t))
	}
	for _, f := range g.recorded.Tokens {
		next.entries = append(next.entries, recordedEntry(f))
	}
	for _, e := range next.entries {
		if next.revoked[e.hash] || next.byHash[e.hash] != nil {
			continue
		}
		id := e.id()
		c := old.byID[id]
		if c == nil {
			c = g.newCaller(e.Token)
			c.id = id
			c.hash = e.hash
		}
		next.byHash[e.hash], next.byID[id] = c, c
	}
	g.table.Store(next)
	for id, c := range old.byID {
		switch {
		case next.byID[id] != nil:
		case next.revoked[c.hash]:
			c.withdraw(errRevoked)
		case next.byHash[c.hash] != nil:
			c.withdraw(errTokenChanged)
		default:
			c.withdraw(errBadToken)
		}
	}
}

func (g *authenticator) newCaller(t Token) *caller {
	c := &caller{
		Principal: access.Principal{Role: accessRoles[t.Role], Tenants: t.Tenants},
		name:      t.Name,
		roleName:  t.Role,
		owner:     ownership.Owner(t.Tenants),
		expires:   t.Expires,
		streams:   newCounter(g.cfg.MaxStreamsToken),
	}
	c.withdrawn, c.withdraw = context.WithCancelCause(context.Background())
	if g.cfg.RequestRate > 0 && len(g.cfg.Tokens) > 0 {
		c.limit = rate.NewLimiter(rate.Limit(g.cfg.RequestRate), g.cfg.RequestBurst)
	}
	return c
}

// lapsed returns the reason why the caller's token is no longer valid, or nil.
func (c *caller) lapsed() error {
	if !c.expires.IsZero() && !time.Now().Before(c.expires) {
		return fmt.Errorf("%w at %s; ask an admin for a new one", errExpired, c.expires.UTC().Format(time.RFC3339))
	}
	if c.withdrawn == nil {
		return nil
	}
	return context.Cause(c.withdrawn)
}

// onLapse calls end with the reason once the caller's token is no longer valid, unless stop is called first.
func (c *caller) onLapse(end func(error)) (stop func()) {
	if c.withdrawn == nil {
		return func() {}
	}
	unwatch := context.AfterFunc(c.withdrawn, func() { end(context.Cause(c.withdrawn)) })
	if c.expires.IsZero() {
		return func() { unwatch() }
	}
	timer := time.AfterFunc(time.Until(c.expires), func() { end(errExpired) })
	return func() { unwatch(); timer.Stop() }
}
