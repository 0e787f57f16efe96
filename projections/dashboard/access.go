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
)

// ErrDenied refuses a token that nobody has.
var ErrDenied = errors.New("unknown token")

// Role is what a viewer may do: each role may do what the ones before may.
type Role uint8

// The roles. A Viewer with tenants is a client: it sees the work of its tenants and may do what its role allows with
// it, and sees nothing of workers, projections and diagnostics.
const (
	RoleViewer   Role = iota + 1 // sees
	RoleOperator                 // acts on workers and work
	RoleAdmin                    // rebuilds projections, and sees what is hidden until a job is decided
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

// Viewer is who looks at a page.
type Viewer struct {
	Name    string   // of the token, for the record
	Role    Role     //
	Tenants []string // nil: all
}

// Can reports whether the viewer has at least the named role. Templates ask it.
func (v Viewer) Can(role string) bool {
	for r := RoleViewer; r <= RoleAdmin; r++ {
		if r.String() == role {
			return v.Role >= r
		}
	}
	return false
}

// Staff reports whether the viewer may see what belongs to no tenant.
func (v Viewer) Staff() bool { return v.Role >= RoleViewer && v.Tenants == nil }

// Sees reports whether things of this tenant exist for the viewer.
func (v Viewer) Sees(tenant string) bool {
	return v.Role >= RoleViewer && (v.Tenants == nil || slices.Contains(v.Tenants, tenant))
}

// rights is equal for viewers who see the same.
func (v Viewer) permissionKey() string {
	if v.Tenants == nil {
		return v.Role.String()
	}
	tenants := slices.Clone(v.Tenants)
	slices.Sort(tenants)
	return v.Role.String() + " of " + strings.Join(slices.Compact(tenants), "\x00")
}

// The cookies. They hold no secret that outlives the process.
const (
	sessionCookie = "shardy_session"
	flashCookie   = "shardy_flash"
	themeCookie   = "shardy_theme"
)

// session is one login.
type session struct {
	viewer    Viewer
	expires   time.Time
	ended     chan struct{} // closed when it is logged out or pushed out
	loggedOut bool          // it is kept, lest its cookie begins it anew
}

// sessions are the logins of this process. A cookie holds a random id; here is its hash. A session outlives the token
// that began it by at most its age, and without a box never the process.
type sessionStore struct {
	cipher *sessionCipher // nil: logins hold here only
	limit  int
	maxAge time.Duration
	now    func() time.Time

	mu    sync.Mutex
	byID  map[[sha256.Size]byte]*session
	order [][sha256.Size]byte // as they began; may name ended ones
}

func newSessionStore(l Limits) *sessionStore {
	return &sessionStore{limit: l.Sessions, maxAge: l.SessionAge, now: time.Now, byID: map[[sha256.Size]byte]*session{}}
}

// begin returns the cookie of a new session.
func (s *sessionStore) create(v Viewer) (cookie string, err error) {
	var secret [32]byte
	if _, err := rand.Read(secret[:]); err != nil {
		return "", err
	}
	id, expires := hex.EncodeToString(secret[:]), s.now().Add(s.maxAge)
	if cookie, err = s.cipher.seal(id, v, expires); err != nil {
		return "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.add(id, v, expires)
	return cookie, nil
}

// add keeps a session, and ends the oldest ones when there are too many. The caller holds mu.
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

// sweep forgets what has expired. All live equally long, so that the oldest come first.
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

// visit is who sent a request, and the session that says so, if there are sessions.
type identity struct {
	Viewer
	session *session
}

type identityKey struct{}

func identityFrom(ctx context.Context) identity {
	v, _ := ctx.Value(identityKey{}).(identity)
	return v
}

// loopback reports whether a host, with or without port, can only mean this machine.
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
