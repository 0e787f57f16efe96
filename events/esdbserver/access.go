package esdbserver

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/shardy-network/orchestrator/events"
)

// caller is the authenticated sender of a call.
type caller struct {
	name string
	role Role
}

type callerKey struct{}

// callerOf returns the caller that the interceptor stored in ctx. If there is none, the result has
// no permissions.
func callerOf(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

// authenticator identifies callers. Password hashing is deliberately slow, so it caches verified
// credentials, as HMACs under a per-process key, and limits the number of concurrent hash
// computations.
type authenticator struct {
	anonymous Role
	tls       *tls.Config // nil without TLS
	users     map[string]user
	dummyHash passwordHash // checked for unknown users, so that timing does not reveal which users exist
	key       [32]byte
	slots     chan struct{} // a semaphore that limits concurrent hash computations

	mu       sync.RWMutex // guards verified
	verified map[[sha256.Size]byte]User
}

type user struct {
	User
	hash        passwordHash
	hasPassword bool
}

const (
	hashSlots = 2
	// maxVerified limits the cache of verified credentials. Each user adds at most one entry, so
	// only a large configuration reaches the limit.
	maxVerified = 1024
)

func newAuthenticator(cfg Config) *authenticator {
	g := &authenticator{
		anonymous: cfg.Anonymous, tls: cfg.TLS, users: make(map[string]user, len(cfg.Users)),
		slots: make(chan struct{}, hashSlots), verified: make(map[[sha256.Size]byte]User),
		dummyHash: passwordHash{rounds: hashRounds, salt: make([]byte, saltSize), key: make([]byte, sha256.Size)},
	}
	if cfg.unauthenticated() {
		g.anonymous = RoleCluster
	}
	rand.Read(g.key[:]) // never fails
	for _, u := range cfg.Users {
		h, err := parseHash(u.Hash) // Validate has already checked the hash.
		g.users[u.Name] = user{User: u, hash: h, hasPassword: u.Hash != "" && err == nil}
		if err == nil {
			g.dummyHash.rounds = h.rounds
		}
	}
	return g
}

// identify identifies the caller by password or, failing that, by client certificate. A caller with
// neither is anonymous.
func (g *authenticator) identify(ctx context.Context) (login, error) {
	md, _ := metadata.FromIncomingContext(ctx)
	if auth := md.Get("authorization"); len(auth) > 0 && len(g.users) > 0 {
		name, password, ok := parseBasicAuth(auth[0])
		if !ok {
			return login{}, refuse(codes.Unauthenticated, "malformed credentials", "exception", "authentication-failed")
		}
		u, err := g.checkPassword(ctx, name, password)
		return login{User: u}, err
	}
	if p, ok := peer.FromContext(ctx); ok {
		info, _ := p.AuthInfo.(credentials.TLSInfo)
		for _, chain := range info.State.VerifiedChains {
			if u, ok := g.users[chain[0].Subject.CommonName]; ok && g.trusts(chain[len(chain)-1]) {
				return login{u.User, chain[len(chain)-1]}, nil
			}
		}
	}
	return login{User: User{Role: g.anonymous}}, nil
}

// caller returns the caller that has logged in.
func (l login) caller() caller { return caller{cmp.Or(l.Name, "anonymous"), l.Role} }

// parseBasicAuth parses HTTP basic credentials (RFC 7617).
func parseBasicAuth(header string) (name, password string, ok bool) {
	scheme, text, _ := strings.Cut(header, " ")
	if !strings.EqualFold(scheme, "Basic") || len(text) > 2*MaxPassword {
		return "", "", false
	}
	b, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil {
		return "", "", false
	}
	name, password, ok = strings.Cut(string(b), ":")
	return name, password, ok && len(password) <= MaxPassword
}

func (g *authenticator) checkPassword(ctx context.Context, name, password string) (User, error) {
	mac := hmac.New(sha256.New, g.key[:])
	mac.Write([]byte(name + ":" + password)) // User names contain no colon.
	sum := [sha256.Size]byte(mac.Sum(nil))
	g.mu.RLock()
	c, ok := g.verified[sum]
	g.mu.RUnlock()
	if ok {
		return c, nil
	}
	select {
	case g.slots <- struct{}{}:
	case <-ctx.Done():
		return User{}, ctx.Err()
	}
	defer func() { <-g.slots }()
	u, known := g.users[name]
	h := u.hash
	if !known || !u.hasPassword {
		h, known = g.dummyHash, false
	}
	if !h.matches(password) || !known {
		return User{}, refuse(codes.Unauthenticated, "wrong user or password", "exception", "authentication-failed")
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.verified) < maxVerified {
		g.verified[sum] = u.User
	}
	return u.User, nil
}

// requiredRole returns the minimum role for a method. Feature and cluster discovery need none,
// because clients use them before they log in. Writes are additionally checked against their
// stream.
func requiredRole(method string) Role {
	service, name, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	if !offered(service, name) {
		return RoleNone // The call will fail as unimplemented.
	}
	switch service {
	case featuresService, gossipService:
		return RoleNone
	case streamsService:
		if name == "Read" {
			return RoleReader
		}
	case linkService:
		if name == "ReadFiltered" || name == "Follow" {
			return RoleReader
		}
	case groupsService:
		if name == "GetInfo" || name == "List" {
			return RoleReader
		}
	}
	return RoleWriter
}

// authorize identifies the caller and checks that its role allows the method.
func (s *Server) authorize(ctx context.Context, method string) (login, error) {
	need := requiredRole(method)
	if need == RoleNone {
		return login{}, nil
	}
	principal, err := s.auth.Load().identify(ctx)
	if err != nil {
		return principal, err
	}
	if principal.Role == RoleNone {
		return principal, refuse(codes.Unauthenticated, "credentials are required", "exception", "not-authenticated")
	}
	if principal.Role < need {
		return principal, denied("user %s has only the role %s", principal.caller().name, principal.Role)
	}
	return principal, nil
}

// checkWriteRole checks that the server's configuration and the caller's role allow a write to
// stream. It does not check ACLs.
func (s *Server) checkWriteRole(ctx context.Context, stream string) error {
	principal := callerOf(ctx)
	if s.cfg.ReadOnly {
		return denied("the server is read-only")
	}
	of := strings.TrimPrefix(stream, metadataPrefix)
	if of == configStream || isGroupStream(of) || of == events.BaseStream || of == events.GapStream {
		return denied("stream %s is reserved for the server", printable(stream))
	}
	if principal.role == RoleCluster {
		return nil
	}
	if principal.role < RoleWriter || s.protected(stream) {
		return denied("%s may not write to stream %s", principal.name, printable(stream))
	}
	return nil
}

// protected reports whether only RoleCluster may write to stream. A metadata stream is protected if
// the stream that it describes is.
func (s *Server) protected(stream string) bool {
	stream = strings.TrimPrefix(stream, metadataPrefix)
	if strings.HasPrefix(stream, "$") {
		return true
	}
	for _, p := range s.cfg.Protected {
		if strings.HasPrefix(stream, p) {
			return true
		}
	}
	return false
}

func (s *Server) interceptUnary(ctx context.Context, q any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	principal, err := s.authorize(ctx, info.FullMethod)
	if err == nil {
		var a any
		if a, err = handle(context.WithValue(ctx, callerKey{}, principal.caller()), q); err == nil {
			return a, nil
		}
	}
	st, trailers := s.toStatus(ctx, info.FullMethod, "", err)
	if len(trailers) > 0 {
		_ = grpc.SetTrailer(ctx, trailers) // This fails only if the call has already ended.
	}
	return nil, st.Err()
}

func (s *Server) interceptStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	ctx := ss.Context()
	principal, err := s.authorize(ctx, info.FullMethod)
	if err == nil {
		defer s.track(ctx, principal)()
		if err = handle(srv, &callerStream{ServerStream: ss, ctx: context.WithValue(ctx, callerKey{}, principal.caller())}); err == nil {
			return nil
		}
	}
	if errors.Is(context.Cause(ctx), errAccessChanged) {
		err = refuse(codes.Unauthenticated, errAccessChanged.Error(), "exception", "not-authenticated")
	}
	if info.FullMethod == "/"+streamsService+"/Append" {
		drain(ss)
	}
	st, trailers := s.toStatus(ctx, info.FullMethod, "", err)
	if len(trailers) > 0 {
		ss.SetTrailer(trailers)
	}
	return st.Err()
}

// callerStream is a server stream whose context contains the caller.
type callerStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (a *callerStream) Context() context.Context { return a.ctx }
