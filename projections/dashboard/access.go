package dashboard

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/access"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrDenied is returned by [Access.Identify] for an unknown token.
var ErrDenied = errors.New("unknown token")

// Role is a viewer's permission level. Each role includes the permissions of the lower ones.
type Role uint8

// The roles, from lowest to highest. A Viewer with tenants is a client: it sees only its tenants'
// work and acts on that work as its role allows. It cannot see workers, projections or diagnostics.
const (
	RoleViewer   Role = iota + 1 // can view pages
	RoleOperator                 // can also act on workers, jobs and pipelines
	RoleAdmin                    // can also rebuild projections and see the results of undecided jobs
)

func (r Role) String() string {
	switch r {
	case RoleViewer:
		return "viewer"
	case RoleOperator:
		return "operator"
	case RoleAdmin:
		return "admin"
	}
	return "nobody"
}

// Viewer is the authenticated user of a page.
type Viewer struct {
	Name    string // name of the token; recorded with the user's actions
	Role    Role
	Tenants []string // tenants that the user may see; nil means all
	TokenID string   // identifies the token for Deps.WhileValid; never shown
}

// Can reports whether the viewer has at least the named role. Templates call it.
func (v Viewer) Can(role string) bool {
	for r := RoleViewer; r <= RoleAdmin; r++ {
		if r.String() == role {
			return v.Role >= r
		}
	}
	return false
}

// Staff reports whether the viewer is unrestricted by tenant, and may therefore see data that
// belongs to no tenant, such as workers.
func (v Viewer) Staff() bool { return v.principal().Is(access.Readers) }

// seesBackups reports whether the viewer is told where dropped events are.
func (v Viewer) seesBackups() bool { return v.principal().Is(access.Staff) }

// Sees reports whether the viewer may see the given tenant's data.
func (v Viewer) Sees(tenant string) bool {
	return v.principal().SeesTenant(tenant)
}

// principal returns the viewer in the terms of package access, which decides what the viewer sees.
func (v Viewer) principal() access.Principal {
	switch {
	case v.Role < RoleViewer:
		return access.Principal{}
	case v.Role == RoleViewer || v.Tenants != nil:
		return access.Reader(v.Tenants)
	case v.Role == RoleOperator:
		return access.Principal{Role: access.Operator}
	}
	return access.Principal{Role: access.Admin}
}

// mayAct reports whether the viewer may perform an action that is granted to these roles. An [Access] may return a
// client with only RoleViewer, who sees what other clients see but changes nothing.
func (v Viewer) mayAct(roles access.Roles) bool {
	return v.Role > RoleViewer && v.principal().Is(roles)
}

// seesContent reports whether the viewer may see inputs and outputs.
func (v Viewer) seesContent() bool { return v.principal().SeesContent() }

// seesJob reports whether the viewer may see a job. Ringers, the jobs that test workers, are
// visible only to viewers without a tenant restriction.
func (v Viewer) seesJob(tenant string, kind eventv1.JobKind) bool {
	return v.Sees(tenant) && (v.Tenants == nil || kind != eventv1.JobKind_JOB_KIND_LITE_TEST)
}

// permissionKey returns a string that is equal for viewers with the same role and tenants.
func (v Viewer) permissionKey() string {
	if v.Tenants == nil {
		return v.Role.String()
	}
	tenants := slices.Clone(v.Tenants)
	slices.Sort(tenants)
	return v.Role.String() + " of " + strings.Join(slices.Compact(tenants), "\x00")
}

// These are the names of the dashboard's cookies. Unless Deps.LoginKey is set, no cookie holds a
// secret that outlives the process.
const (
	sessionCookie = "shardy_session"
	flashCookie   = "shardy_flash"
	themeCookie   = "shardy_theme"
)

// session is the state of one login.
type session struct {
	viewer  Viewer
	expires time.Time
	ended   chan struct{} // closed on logout or eviction
	// loggedOut is set on a session that stays in the store after logout. Otherwise find would
	// recreate the session from its encrypted cookie.
	loggedOut bool
}

// sessionStore holds the sessions of this process. A cookie contains a random ID, and the store
// keeps only the hash of that ID. The authenticator checks that a session's token is still valid.
// Without a cipher a session never outlives the process.
type sessionStore struct {
	cipher *sessionCipher // nil if sessions are valid only in this process
	limit  int
	maxAge time.Duration
	now    func() time.Time

	mu    sync.Mutex
	byID  map[[sha256.Size]byte]*session
	order [][sha256.Size]byte // keys in creation order; may include removed sessions
}

func newSessionStore(l Limits) *sessionStore {
	return &sessionStore{limit: l.Sessions, maxAge: l.SessionAge, now: time.Now, byID: map[[sha256.Size]byte]*session{}}
}

// create starts a session for v and returns its cookie value.
func (s *sessionStore) create(v Viewer) (cookie string, err error) {
	var secret [32]byte
	if _, err := rand.Read(secret[:]); err != nil {
		return "", err
	}
	id := hex.EncodeToString(secret[:])
	expires := s.now().Add(s.maxAge)
	if cookie, err = s.cipher.seal(id, v, expires); err != nil {
		return "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.add(id, v, expires)
	return cookie, nil
}

// add stores a session, first evicting the oldest ones if the store is full. The caller must hold
// mu.
func (s *sessionStore) add(id string, v Viewer, expires time.Time) *session {
	s.removeExpired()
	for len(s.byID) >= s.limit && len(s.order) > 0 {
		s.remove(s.order[0])
		s.order = s.order[1:]
	}
	key := sha256.Sum256([]byte(id))
	x := &session{viewer: v, expires: expires, ended: make(chan struct{})}
	s.byID[key] = x
	s.order = append(s.order, key)
	return x
}

// removeExpired removes expired sessions from the front of s.order, stopping at the first live one.
// All sessions have the same lifetime, so the oldest normally expire first.
func (s *sessionStore) removeExpired() {
	now, n := s.now(), 0
	for _, key := range s.order {
		old, ok := s.byID[key]
		if ok && now.Before(old.expires) {
			break
		}
		s.remove(key)
		n++
	}
	s.order = append(s.order[:0], s.order[n:]...)
}

func (s *sessionStore) remove(key [sha256.Size]byte) {
	if old, ok := s.byID[key]; ok {
		if !old.loggedOut {
			close(old.ended)
		}
		delete(s.byID, key)
	}
}

func (s *sessionStore) find(cookie string) (*session, bool) {
	id, _, _ := strings.Cut(cookie, ".")
	if len(id) != 64 {
		return nil, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	found, known := s.byID[sha256.Sum256([]byte(id))]
	if !known {
		if from, ok := s.cipher.open(cookie); ok && s.now().Before(from.Expires) {
			found = s.add(id, from.Viewer, from.Expires)
		}
	}
	if found == nil || found.loggedOut || !s.now().Before(found.expires) {
		return nil, false
	}
	return found, true
}

func (s *sessionStore) logout(cookie string) {
	id, _, _ := strings.Cut(cookie, ".")
	key := sha256.Sum256([]byte(id))
	s.mu.Lock()
	defer s.mu.Unlock()
	old, ok := s.byID[key]
	switch {
	case !ok || old.loggedOut:
	case s.cipher == nil:
		s.remove(key)
	default:
		close(old.ended)
		old.loggedOut = true
	}
}

// identity is the sender of a request. Its session is nil if no tokens are configured.
type identity struct {
	Viewer
	session *session
}

type identityKey struct{}

func identityFrom(ctx context.Context) identity {
	v, _ := ctx.Value(identityKey{}).(identity)
	return v
}

// isLoopback reports whether address, with or without a port, is localhost or a loopback IP
// address.
func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = strings.Trim(address, "[]")
	}
	if strings.EqualFold(host, "localhost") {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}

func (s *sessionStore) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byID)
}
