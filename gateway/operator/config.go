package operator

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/blocks"
)

// ErrConfig is wrapped by all errors that report an invalid configuration.
var ErrConfig = errors.New("operator API configuration")

// Role determines which procedures the bearer of a token may call. The full table is in
// testdata/procedures.txt.
type Role string

// The roles that a token can have.
const (
	Admin Role = "admin" // may do everything
	// Operator manages all tenants' work, workers and dead letters, but cannot change the policy or
	// see ringers' answers.
	Operator Role = "operator"
	Client   Role = "client" // submits and manages the work of its own tenants
	Viewer   Role = "viewer" // may read everything except inputs and outputs
)

// Token describes a bearer token and its rights. The secret itself is never stored.
type Token struct {
	Name    string // identifies the bearer in recorded events; at most 64 characters
	SHA256  string // hash of the secret, in hexadecimal
	Role    Role
	Tenants []string  `json:",omitempty"` // for clients only, which need at least one
	Expires time.Time `json:",omitzero"`  // zero if the token does not expire
}

// maxTokenName is the maximum length of a token's name, in bytes.
const maxTokenName = 64

// Expired reports whether the token has expired at the given time.
func (t Token) Expired(now time.Time) bool { return !t.Expires.IsZero() && !now.Before(t.Expires) }

// HashToken returns the value of Token.SHA256 for a secret.
func HashToken(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// Config configures the API. Zero fields take their defaults.
type Config struct {
	// Listen is the address on which the handler is served. Without tokens it must be a loopback
	// address, because every caller is then an admin.
	Listen string
	Tokens []Token

	MaxRequestBytes int // Maximum size of a decoded request. Default 20 MiB, at least 64 KiB.
	MaxRequests     int // Concurrent requests, not counting streams. Default 512.
	MaxStreams      int // Concurrent streaming calls, such as watches and downloads. Default 1,024.
	MaxStreamsToken int // Concurrent streams per token. Default 256.
	WatchQueue      int // Updates by which a watch may fall behind. Default 65,536.
	// RequestRate is in requests per second per token. Default 5,000. There is no limit if it is
	// negative or if there are no tokens.
	RequestRate  float64
	RequestBurst int           // Default twice RequestRate.
	ReadTimeout  time.Duration // Time to read a request's body, or each 64 KiB of it. Default 30 s.
	WriteTimeout time.Duration // Time for each write of a response. Default 30 s.
	// Heartbeat is the longest time that a stream stays idle, because proxies close idle
	// connections. Default 15 s.
	Heartbeat       time.Duration
	Trials          int             // Concurrent module validations. Default 2.
	MaxModuleMemory uint64          // Memory that a module may need, in bytes. Default 512 MiB, at most 3.5 GiB.
	MaxSharedBytes  uint64          // Shared data of one job, in bytes. Default 1 GiB, at most 3 GiB.
	Visitors        AnonymousLimits // Limits for LedgerService, which needs no token.
}

func orDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}

func (c Config) withDefaults() Config {
	orDefault(&c.MaxRequestBytes, 20<<20)
	orDefault(&c.MaxRequests, 512)
	orDefault(&c.MaxStreams, 1024)
	orDefault(&c.MaxStreamsToken, 256)
	orDefault(&c.WatchQueue, 65_536)
	orDefault(&c.RequestRate, 5000)
	orDefault(&c.RequestBurst, int(2*c.RequestRate))
	orDefault(&c.ReadTimeout, 30*time.Second)
	orDefault(&c.WriteTimeout, 30*time.Second)
	orDefault(&c.Heartbeat, 15*time.Second)
	orDefault(&c.Trials, 2)
	orDefault(&c.MaxModuleMemory, 512<<20)
	orDefault(&c.MaxSharedBytes, blocks.MaxSmallShared)
	c.Visitors = c.Visitors.withDefaults()
	return c
}

// Validate returns an error that wraps ErrConfig if the configuration is invalid.
func (c Config) Validate() error {
	c = c.withDefaults()
	for name, bad := range map[string]bool{
		"max request bytes":     c.MaxRequestBytes < 64<<10,
		"max requests":          c.MaxRequests < 1,
		"max streams":           c.MaxStreams < 1,
		"max streams per token": c.MaxStreamsToken < 1,
		"watch queue":           c.WatchQueue < 1,
		"request rate":          math.IsNaN(c.RequestRate) || math.IsInf(c.RequestRate, 0),
		"request burst":         c.RequestRate > 0 && c.RequestBurst < 1,
		"read timeout":          c.ReadTimeout < 0,
		"write timeout":         c.WriteTimeout < 0,
		"heartbeat":             c.Heartbeat < 0,
		"trials":                c.Trials < 1,
		"shared data":           c.MaxSharedBytes > job.MaxSharedBytes,
		"module memory":         c.MaxModuleMemory < 64<<20 || c.MaxModuleMemory > link.MaxMemory,
	} {
		if bad {
			return fmt.Errorf("%w: %s is out of range", ErrConfig, name)
		}
	}
	if len(c.Tokens) == 0 && !loopback(c.Listen) {
		return fmt.Errorf("%w: without tokens the API serves only a loopback address, not %q", ErrConfig, c.Listen)
	}
	if err := c.Visitors.validate(); err != nil {
		return err
	}
	return ValidateTokens(c.Tokens)
}

// ValidateTokens returns an error that wraps ErrConfig if a token is invalid or is listed twice.
func ValidateTokens(tokens []Token) error {
	seen := map[string]bool{}
	for _, t := range tokens {
		if err := t.validate(); err != nil {
			return err
		}
		sum := strings.ToLower(t.SHA256)
		if seen[t.Name] || seen[sum] {
			return fmt.Errorf("%w: token %q has the same name or secret as another token", ErrConfig, t.Name)
		}
		seen[t.Name], seen[sum] = true, true
	}
	return nil
}

func (t Token) validate() error {
	if t.Name == "" || len(t.Name) > maxTokenName {
		return fmt.Errorf("%w: a token's name must have 1 to 64 characters", ErrConfig)
	}
	if sum, err := hex.DecodeString(t.SHA256); err != nil || len(sum) != sha256.Size {
		return fmt.Errorf("%w: token %q: the hash must be a SHA-256 in hexadecimal", ErrConfig, t.Name)
	}
	if !slices.Contains([]Role{Admin, Operator, Client, Viewer}, t.Role) {
		return fmt.Errorf("%w: token %q: unknown role %q", ErrConfig, t.Name, t.Role)
	}
	if (t.Role == Client) != (len(t.Tenants) > 0) {
		return fmt.Errorf("%w: token %q: a client token must have tenants, and other roles must have none", ErrConfig, t.Name)
	}
	for _, tenant := range t.Tenants {
		if err := checkTenant(tenant); err != nil {
			return fmt.Errorf("%w: token %q: %w", ErrConfig, t.Name, err)
		}
	}
	return nil
}

// loopback reports whether an address, with or without a port, is localhost or a loopback IP
// address.
func loopback(address string) bool {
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
