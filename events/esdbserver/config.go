package esdbserver

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/diskspace"
)

// Role is the access level of a caller.
type Role uint8

const (
	// RoleNone may do nothing.
	RoleNone Role = iota
	// RoleReader may read and subscribe to every stream, unless its $acl forbids that.
	RoleReader
	// RoleWriter may also write to streams that are not protected, and consume persistent
	// subscriptions.
	RoleWriter
	// RoleCluster may do everything, regardless of any $acl. It is meant for Shardy's own
	// processes, and corresponds to the group $admins.
	RoleCluster
)

// String returns the name of the role.
func (r Role) String() string {
	switch r {
	case RoleReader:
		return "reader"
	case RoleWriter:
		return "writer"
	case RoleCluster:
		return "cluster"
	default:
		return "none"
	}
}

// ParseRole returns the role with the name "reader", "writer" or "cluster".
func ParseRole(s string) (Role, error) {
	for _, r := range []Role{RoleReader, RoleWriter, RoleCluster} {
		if r.String() == s {
			return r, nil
		}
	}
	return RoleNone, fmt.Errorf("unknown role %q: want reader, writer or cluster", s)
}

// User is an account on the server. A client certificate that is signed by a CA of Config.TLS
// authenticates the user named by its common name.
type User struct {
	Name string
	Hash string // the result of HashPassword; empty if the user authenticates only by certificate
	Role Role
}

// Config configures a Server. The zero value serves the log without TLS, only to callers on the
// same machine, and gives them full access.
type Config struct {
	// TLS enables TLS. If it has ClientCAs, the server also accepts client certificates.
	TLS *tls.Config
	// Users lists the accounts. If it is empty and Anonymous is not set, Serve accepts only
	// listeners that are local to this machine.
	Users []User
	// Anonymous is the role of callers without credentials. The default is RoleCluster if Users is
	// empty, and RoleNone otherwise.
	Anonymous Role
	// ReadOnly rejects every write, regardless of the caller's role.
	ReadOnly bool
	// Protected lists the prefixes of the streams that only RoleCluster may append to, delete or
	// set metadata for. Streams whose names begin with "$" are always protected. The default is
	// DefaultProtected. An empty non-nil slice protects no further streams.
	Protected []string
	// Advertise is the host:port that cluster discovery returns to clients. The default is the
	// address of the first listener.
	Advertise string
	// Disk watches the log's disk, as its first one. It is optional, and only Shardy's own commands set it.
	Disk *diskspace.Guard

	// MaxConns limits the connections. Further ones are closed at once. Default: 1024.
	MaxConns int
	// MaxStreamsPerConn limits the calls in flight on one connection. Further ones wait in the
	// client. Default: 100, as in EventStoreDB.
	MaxStreamsPerConn int
	// MaxSubscriptions limits all subscribers, including the consumers of persistent subscriptions.
	// Default: 8192.
	MaxSubscriptions int
	// MaxGroups limits the persistent subscriptions. Default: 256.
	MaxGroups int
	// MaxMessageBytes limits the size of one message from a client. It must be 2 to 64 MiB.
	// Default: 4 MiB.
	MaxMessageBytes int
	// CallTimeout limits every call except the long-lived ones: reads, subscriptions and streams of
	// appends. Default: 30 s.
	CallTimeout time.Duration
	// KeepaliveMin is the minimum interval between a client's pings. A client that pings more often
	// is disconnected. Default: 2 s.
	KeepaliveMin time.Duration
	// KeepaliveAfter is the idle time after which the server pings a client. A client that does not
	// respond within the same time is disconnected. Default: 20 s.
	KeepaliveAfter time.Duration
	// Logger receives the failures that are not caused by a caller. Default: slog.Default().
	Logger *slog.Logger
}

// DefaultProtected returns the prefixes of Shardy's own streams.
func DefaultProtected() []string {
	return []string{
		"job-", "assignment-", "worker-", "pipeline-", "module-", "policy-", "shard-", "cluster-", "allowance-", "content-", "deployment-",
		"deletion-", "tenant-", "token-", "reload-", "pool-", "runtime-",
	}
}

// minMessage is the lowest allowed MaxMessageBytes. It lets the largest append fit in one message.
const minMessage = 2 * events.MaxAppendBytes

// Validate returns an error if a setting is invalid.
func (c Config) Validate() error {
	if c.MaxConns < 0 || c.MaxStreamsPerConn < 0 || c.MaxSubscriptions < 0 || c.MaxGroups < 0 ||
		c.CallTimeout < 0 || c.KeepaliveMin < 0 || c.KeepaliveAfter < 0 {
		return errors.New("log server: limits must not be negative")
	}
	if c.MaxMessageBytes != 0 && (c.MaxMessageBytes < minMessage || c.MaxMessageBytes > 64<<20) {
		return errors.New("log server: the message size limit must be 2 to 64 MiB")
	}
	if c.Anonymous > RoleCluster {
		return errors.New("log server: unknown role for anonymous callers")
	}
	if c.Advertise != "" {
		if _, _, err := splitHostPort(c.Advertise); err != nil {
			return fmt.Errorf("log server: invalid advertised address: %w", err)
		}
	}
	seen := map[string]bool{}
	for _, u := range c.Users {
		switch {
		case u.Name == "" || strings.Contains(u.Name, ":"):
			return fmt.Errorf("log server: user name %q is empty or contains a colon", u.Name)
		case seen[u.Name]:
			return fmt.Errorf("log server: user %q is listed twice", u.Name)
		case u.Role == RoleNone || u.Role > RoleCluster:
			return fmt.Errorf("log server: user %q has no role", u.Name)
		case u.Hash == "" && (c.TLS == nil || c.TLS.ClientCAs == nil):
			return fmt.Errorf("log server: user %q has no password, and client certificates are not enabled", u.Name)
		}
		if u.Hash != "" {
			if _, err := parseHash(u.Hash); err != nil {
				return fmt.Errorf("log server: user %q: %w", u.Name, err)
			}
		}
		seen[u.Name] = true
	}
	return nil
}

func (c Config) withDefaults() Config {
	if c.Protected == nil {
		c.Protected = DefaultProtected()
	}
	setDefault(&c.MaxConns, 1024)
	setDefault(&c.MaxStreamsPerConn, 100)
	setDefault(&c.MaxSubscriptions, 8192)
	setDefault(&c.MaxGroups, 256)
	setDefault(&c.MaxMessageBytes, 4<<20)
	setDefault(&c.CallTimeout, 30*time.Second)
	setDefault(&c.KeepaliveMin, 2*time.Second)
	setDefault(&c.KeepaliveAfter, 20*time.Second)
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.TLS != nil {
		c.TLS = c.TLS.Clone()
		if c.TLS.ClientCAs != nil && c.TLS.ClientAuth == tls.NoClientCert {
			c.TLS.ClientAuth = tls.VerifyClientCertIfGiven
		}
	}
	return c
}

// unauthenticated reports whether the configuration gives full access to all callers because it has
// neither users nor an anonymous role.
func (c Config) unauthenticated() bool { return len(c.Users) == 0 && c.Anonymous == RoleNone }

func setDefault[T int | time.Duration](v *T, d T) {
	if *v == 0 {
		*v = d
	}
}

// isLocal reports whether only callers on this machine can reach the address.
func isLocal(a net.Addr) bool {
	t, ok := a.(*net.TCPAddr)
	return !ok || t.IP.IsLoopback()
}
