package esdbserver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"sync"
)

// errAccessChanged ends a call whose credentials SetAccess has withdrawn.
var errAccessChanged = errors.New("the user was removed or changed")

// SetAccess replaces Config.Users and Config.TLS while the server runs. Connections stay open, but the
// calls of users that were removed or changed, or whose certificates are no longer trusted, are ended.
// It cannot turn authentication or TLS on or off.
func (s *Server) SetAccess(users []User, config *tls.Config) error {
	cfg := s.cfg
	if (len(users) == 0) != (len(cfg.Users) == 0) || (config == nil) != (cfg.TLS == nil) {
		return errors.New("log server: users and TLS cannot be turned on or off while the server runs")
	}
	cfg.Users, cfg.TLS = users, config
	if err := cfg.Validate(); err != nil {
		return err
	}
	s.calls.mu.Lock()
	defer s.calls.mu.Unlock()
	next := newAuthenticator(cfg.withDefaults())
	next.inherit(s.auth.Load())
	s.auth.Store(next)
	for call := range s.calls.open {
		if !next.accepts(call.login) {
			call.cancel(errAccessChanged)
		}
	}
	return nil
}

// currentTLS returns the configuration for a new connection.
func (s *Server) currentTLS(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	config := s.auth.Load().tls
	if config.GetConfigForClient != nil {
		if own, err := config.GetConfigForClient(hello); own != nil || err != nil {
			return own, err
		}
	}
	return config, nil
}

// A login is the evidence with which a caller was identified. An anonymous caller has no Name.
type login struct {
	User
	root *x509.Certificate // the CA of the client's certificate; nil if the caller gave a password
}

// accepts reports whether a login would succeed with the same result now. It computes no password hash.
func (g *authenticator) accepts(l login) bool {
	return l.Name == "" || g.users[l.Name].User == l.User && (l.root == nil || g.trusts(l.root))
}

// trusts reports whether a root, against which a connection was once verified, is still a client CA.
func (g *authenticator) trusts(root *x509.Certificate) bool {
	if g.tls == nil || g.tls.ClientCAs == nil {
		return false
	}
	_, err := root.Verify(x509.VerifyOptions{Roots: g.tls.ClientCAs, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return err == nil
}

// inherit keeps the verified passwords of unchanged users, whose calls would otherwise all wait for a hash.
func (g *authenticator) inherit(old *authenticator) {
	g.key, g.slots = old.key, old.slots
	old.mu.RLock()
	defer old.mu.RUnlock()
	for sum, u := range old.verified {
		if g.accepts(login{User: u}) {
			g.verified[sum] = u
		}
	}
}

// openCalls holds the long-lived calls of identified users.
type openCalls struct {
	mu   sync.Mutex // also serialises SetAccess
	open map[*openCall]struct{}
}

type openCall struct {
	login  login
	cancel context.CancelCauseFunc
}

type cancelKey struct{}

// withCancel lets track cancel a call. Only a context from gRPC's tap handle interrupts a pending receive.
func withCancel(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(ctx)
	return context.WithValue(ctx, cancelKey{}, cancel)
}

// track lets SetAccess end a long-lived call until done is called.
func (s *Server) track(ctx context.Context, l login) (done func()) {
	cancel, ok := ctx.Value(cancelKey{}).(context.CancelCauseFunc)
	if !ok || l.Name == "" {
		return func() {}
	}
	call := &openCall{l, cancel}
	s.calls.mu.Lock()
	defer s.calls.mu.Unlock()
	if !s.auth.Load().accepts(l) { // SetAccess has run since the caller was identified.
		cancel(errAccessChanged)
	}
	s.calls.open[call] = struct{}{}
	return func() {
		s.calls.mu.Lock()
		defer s.calls.mu.Unlock()
		delete(s.calls.open, call)
	}
}
