package operator

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// AnonymousLimits are the limits for clients without a token. A client is identified by its IPv4
// address or its IPv6 /64 prefix.
//
// A request costs one unit, plus further units for the work that it causes. Loopback addresses get
// higher limits. All clients behind a local proxy share those limits, unless the proxy is trusted
// to report their addresses. Zero fields take their defaults.
type AnonymousLimits struct {
	Rate            float64 // Units per second per address. Default 50; negative means no limit.
	Burst           int     // Burst size in units. Default 500.
	Requests        int     // Concurrent requests in total. Default 256.
	RequestsAddress int     // Concurrent requests per address. Default 32.
	Waits           int     // Concurrent waits for a block in total. Default 128.
	WaitsAddress    int     // Concurrent waits for a block per address. Default 16.
	// AnswerBytes is the total size of the responses in flight, however slowly clients read them.
	// Default 128 MiB, at least 32 MiB.
	AnswerBytes int
}

// These constants set the rate-limit cost of an anonymous request, in addition to the one unit that
// every request costs. Each constant that ends in PerUnit is the amount of work that costs one more
// unit. Responses and block reads are charged afterwards, which delays the client's next requests.
const (
	responseBytesPerUnit = 64 << 10  // bytes of a response
	readBytesPerUnit     = 256 << 10 // bytes of blocks that were read
	blocksPerUnit        = 16        // blocks in a GetBlocks response, rounded up
	verifiedBytesPerUnit = 1 << 10   // bytes of a transaction whose signatures are verified
	lookupUnits          = 4         // units for looking up a transaction's outcome, whatever the block's size
)

const (
	loopbackFactor        = 20      // multiplies the rate and burst for loopback addresses
	maxAnonymousClients   = 1 << 15 // addresses tracked individually; all others share one limit
	maxLedgerRequestBytes = 128 << 10
)

func (v AnonymousLimits) withDefaults() AnonymousLimits {
	orDefault(&v.Rate, 50)
	orDefault(&v.Burst, 500)
	orDefault(&v.Requests, 256)
	orDefault(&v.RequestsAddress, 32)
	orDefault(&v.Waits, 128)
	orDefault(&v.WaitsAddress, 16)
	orDefault(&v.AnswerBytes, 128<<20)
	return v
}

func (v AnonymousLimits) validate() error {
	if math.IsNaN(v.Rate) || math.IsInf(v.Rate, 0) || v.Burst < 1 || v.Burst > 1<<30 || v.Requests < 1 || v.RequestsAddress < 1 || v.Waits < 1 || v.WaitsAddress < 1 || v.AnswerBytes < 32<<20 {
		return fmt.Errorf("%w: a limit for anonymous clients is out of range", ErrConfig)
	}
	return nil
}

// anonymousClient holds the limits of one address that calls public procedures.
type anonymousClient struct {
	limit    *rate.Limiter // nil if there is no rate limit
	burst    int
	requests *counter
	waits    *counter
}

// rateLimitError reports that an address has exceeded its rate limit, and how long it should wait
// before retrying.
type rateLimitError struct{ wait time.Duration }

func (e *rateLimitError) Error() string { return errAddressRate.Error() }
func (e *rateLimitError) Unwrap() error { return errAddressRate }

// spend takes units from the client's rate limit, or returns a *rateLimitError if too few are
// available.
func (v *anonymousClient) spend(units int) error {
	if units = min(units, v.burst); v.limit == nil || v.limit.AllowN(time.Now(), units) {
		return nil
	}
	missing := float64(units) - v.limit.Tokens()
	return &rateLimitError{time.Duration(max(missing, 0) / float64(v.limit.Limit()) * float64(time.Second))}
}

// charge takes units for work that has already been done, even if that leaves the client in debt.
// It does nothing if v is nil.
func (v *anonymousClient) charge(units int) {
	if v != nil && v.limit != nil && units > 0 {
		v.limit.ReserveN(time.Now(), min(units, v.burst))
	}
}

// idle reports whether the client has no open requests and a full token bucket, so that evicting it
// would not raise its limits.
func (v *anonymousClient) idle() bool {
	return v.requests.n.Load() == 0 && (v.limit == nil || v.limit.Tokens() >= float64(v.burst))
}

// anonymousClients tracks anonymous clients by address and enforces the overall limits.
type anonymousClients struct {
	cfg             AnonymousLimits
	requests, waits *counter // totals over all clients
	responseBytes   *counter // size of the responses in flight

	mu       sync.Mutex
	known    map[netip.Prefix]*anonymousClient // guarded by mu
	overflow *anonymousClient                  // shared by all addresses that do not fit in known; guarded by mu
	swept    time.Time                         // time of the last eviction pass; guarded by mu
}

func newAnonymousClients(cfg AnonymousLimits) *anonymousClients {
	return &anonymousClients{
		cfg: cfg, requests: newCounter(cfg.Requests), waits: newCounter(cfg.Waits), responseBytes: newCounter(cfg.AnswerBytes),
		known: map[netip.Prefix]*anonymousClient{},
	}
}

func (vs *anonymousClients) newClient(loopback bool) *anonymousClient {
	units, burst, requests, waits := vs.cfg.Rate, vs.cfg.Burst, vs.cfg.RequestsAddress, vs.cfg.WaitsAddress
	if loopback {
		units, burst = units*loopbackFactor, burst*loopbackFactor
		requests, waits = max(requests, vs.cfg.Requests/2), max(waits, vs.cfg.Waits/2)
	}
	v := &anonymousClient{burst: burst, requests: newCounter(requests), waits: newCounter(waits)}
	if units > 0 {
		v.limit = rate.NewLimiter(rate.Limit(units), burst)
	}
	return v
}

// anonymousRequest is one request for a public procedure. It is used only by the goroutine that
// serves the request.
type anonymousRequest struct {
	all    *anonymousClients
	client *anonymousClient
	token  bool  // the request has a valid token and counts against that token's rate limit
	bytes  int64 // reserved for the response
}

// begin admits a request from an address. If it succeeds, the caller MUST call end on the result.
func (vs *anonymousClients) begin(from netip.Prefix) (*anonymousRequest, error) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	v := vs.clientLocked(from)
	if !v.requests.acquire() {
		return nil, errAddressRate
	}
	if !vs.requests.acquire() {
		v.requests.release()
		return nil, errBusy
	}
	return &anonymousRequest{all: vs, client: v}, nil
}

// reserveResponse reserves memory for a response until the request ends, and charges the client for
// it.
func (v *anonymousRequest) reserveResponse(bytes int) error {
	if !v.all.responseBytes.acquireN(int64(bytes)) {
		return errBusy
	}
	v.bytes += int64(bytes)
	if !v.token {
		v.client.charge(bytes / responseBytesPerUnit)
	}
	return nil
}

func (v *anonymousRequest) end() {
	v.all.responseBytes.releaseN(v.bytes)
	v.client.requests.release()
	v.all.requests.release()
}

// clientLocked returns the client for an address, creating it if necessary. vs.mu must be held.
func (vs *anonymousClients) clientLocked(from netip.Prefix) *anonymousClient {
	if v := vs.known[from]; v != nil {
		return v
	}
	if len(vs.known) >= maxAnonymousClients && time.Since(vs.swept) > time.Second {
		vs.swept = time.Now()
		for at, v := range vs.known {
			if v.idle() {
				delete(vs.known, at)
			}
		}
	}
	if len(vs.known) >= maxAnonymousClients {
		if vs.overflow == nil {
			vs.overflow = vs.newClient(true)
		}
		return vs.overflow
	}
	v := vs.newClient(isLoopbackPrefix(from))
	vs.known[from] = v
	return v
}

// acquireWait reserves capacity for a request that waits for a ledger block. v is nil for a caller
// that has a token or is in this process; only the overall limit applies to those.
func (vs *anonymousClients) acquireWait(v *anonymousClient) (release func(), err error) {
	if v != nil && !v.waits.acquire() {
		return nil, errWaits
	}
	if !vs.waits.acquire() {
		if v != nil {
			v.waits.release()
		}
		return nil, errWaits
	}
	return func() {
		vs.waits.release()
		if v != nil {
			v.waits.release()
		}
	}, nil
}

var loopbackNet = netip.MustParsePrefix("::/64") // the /64 prefix of ::1

func isLoopbackPrefix(p netip.Prefix) bool { return p.Addr().IsLoopback() || p == loopbackNet }

// addressOf returns the prefix that identifies the connection's peer. It ignores proxy headers.
func addressOf(r *http.Request) netip.Prefix {
	at, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return netip.Prefix{} // All peers without an IP address count as one client.
	}
	ip, bits := at.Addr().Unmap().WithZone(""), 64
	if ip.Is4() {
		bits = 32
	}
	p, _ := ip.Prefix(bits) // bits is valid for the address family.
	return p
}

// isPublicPath reports whether the path belongs to a service that needs no token.
func isPublicPath(path string) bool {
	return strings.HasPrefix(path, "/"+op.LedgerServiceName+"/") || strings.HasPrefix(path, "/"+op.ChainBackupServiceName+"/") ||
		strings.HasPrefix(path, "/"+op.VerdictServiceName+"/")
}

type anonymousRequestKey struct{}

func withAnonymousRequest(ctx context.Context, v *anonymousRequest) context.Context {
	return context.WithValue(ctx, anonymousRequestKey{}, v)
}

// anonymousRequestOf returns the context's anonymousRequest, or nil if there is none.
func anonymousRequestOf(ctx context.Context) *anonymousRequest {
	v, _ := ctx.Value(anonymousRequestKey{}).(*anonymousRequest)
	return v
}

// anonymousClientOf returns the client to charge for the request. It returns nil if the request has
// a valid token or is not an HTTP request for a public procedure.
func anonymousClientOf(ctx context.Context) *anonymousClient {
	if v := anonymousRequestOf(ctx); v != nil && !v.token {
		return v.client
	}
	return nil
}
