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

// Visitors are the limits of those who need no token, by address (an IPv4 address, a /64 of IPv6). A request costs one
// unit and more for what it makes the server do: see the costs below. This machine has more of everything, so behind a
// proxy of its own that is not trusted to name its clients all of them share that. Zero numbers mean the defaults.
type AnonymousLimits struct {
	Rate            float64 // units a second and address. Default 50; negative: no limit
	Burst           int     // units. Default 500
	Requests        int     // at work at once. Default 256
	RequestsAddress int     // the same, of one address. Default 32
	Waits           int     // for blocks, at once. Default 128
	WaitsAddress    int     // the same, of one address. Default 16
	AnswerBytes     int     // of answers that are on their way at once, however slowly they are read. Default 128 MiB, at least 32 MiB
}

// What things cost a visitor, in units beside the one of each request. Answers and blocks that were read are paid
// afterwards: the next requests wait for it.
const (
	responseBytesPerUnit = 64 << 10  // a unit for so much of an answer
	readBytesPerUnit     = 256 << 10 // a unit for so much of blocks that were looked through
	blocksPerUnit        = 16        // a unit for so many blocks of an answer that is full of them, or fewer
	verifiedBytesPerUnit = 1 << 10   // a unit for so much of a transaction, whose signatures are verified
	lookupUnits          = 4         // for finding what became of a transaction, in a block of any size
)

const (
	loopbackFactor        = 20      // how much more of a rate this machine has
	maxAnonymousClients   = 1 << 15 // addresses that are known at once; others share one allowance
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
		return fmt.Errorf("%w: a limit of visitors is out of range", ErrConfig)
	}
	return nil
}

// visitor is an address that uses what needs no token.
type anonymousClient struct {
	limit    *rate.Limiter // nil: none
	burst    int
	requests *counter
	waits    *counter
}

// tooFast refuses an address that has spent its allowance, and says when it has enough again.
type rateLimitError struct{ wait time.Duration }

func (e *rateLimitError) Error() string { return errAddressRate.Error() }
func (e *rateLimitError) Unwrap() error { return errAddressRate }

// spend takes units from the allowance, if it has as many.
func (v *anonymousClient) spend(units int) error {
	if units = min(units, v.burst); v.limit == nil || v.limit.AllowN(time.Now(), units) {
		return nil
	}
	missing := float64(units) - v.limit.Tokens()
	return &rateLimitError{time.Duration(max(missing, 0) / float64(v.limit.Limit()) * float64(time.Second))}
}

// pay takes units for what was done already, whether there are as many or not. A nil visitor is no visitor.
func (v *anonymousClient) charge(units int) {
	if v != nil && v.limit != nil && units > 0 {
		v.limit.ReserveN(time.Now(), min(units, v.burst))
	}
}

// idle reports whether forgetting the visitor gives it nothing.
func (v *anonymousClient) idle() bool {
	return v.requests.n.Load() == 0 && (v.limit == nil || v.limit.Tokens() >= float64(v.burst))
}

// visitors knows the addresses.
type anonymousClients struct {
	cfg             AnonymousLimits
	requests, waits *counter // of all
	responseBytes   *counter // bytes

	mu       sync.Mutex
	known    map[netip.Prefix]*anonymousClient // guarded by mu
	overflow *anonymousClient                  // whoever found the table full; guarded by mu
	swept    time.Time                         // guarded by mu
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

// visit is one request to what needs no token. Only the goroutine that serves it uses it.
type anonymousRequest struct {
	all    *anonymousClients
	client *anonymousClient
	token  bool  // it is on the allowance of a token
	bytes  int64 // of its answer
}

// enter counts a request of an address in. Every one that entered MUST leave.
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

// answer makes room for an answer until the visit ends, and has it paid.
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

// visitor finds an address. vs.mu is held.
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

// wait counts one that waits for a block in. A nil visitor is a room of this process.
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

var loopbackNet = netip.MustParsePrefix("::/64") // of ::1

func isLoopbackPrefix(p netip.Prefix) bool { return p.Addr().IsLoopback() || p == loopbackNet }

// addressOf is the address of a connection, for a process that knows no proxies.
func addressOf(r *http.Request) netip.Prefix {
	at, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return netip.Prefix{} // all that have none are one visitor
	}
	ip, bits := at.Addr().Unmap().WithZone(""), 64
	if ip.Is4() {
		bits = 32
	}
	p, _ := ip.Prefix(bits) // fits both kinds
	return p
}

// open reports whether everybody may call what lies at a path, whatever the tokens are.
func isPublicPath(path string) bool { return strings.HasPrefix(path, "/"+op.LedgerServiceName+"/") }

type anonymousRequestKey struct{}

func withAnonymousRequest(ctx context.Context, v *anonymousRequest) context.Context {
	return context.WithValue(ctx, anonymousRequestKey{}, v)
}

// visitOf returns the visit that a request is; nil when it is none.
func anonymousRequestOf(ctx context.Context) *anonymousRequest {
	v, _ := ctx.Value(anonymousRequestKey{}).(*anonymousRequest)
	return v
}

// visitorOf returns whose allowance a request is on; nil when it is on none, or on a token's.
func anonymousClientOf(ctx context.Context) *anonymousClient {
	if v := anonymousRequestOf(ctx); v != nil && !v.token {
		return v.client
	}
	return nil
}
