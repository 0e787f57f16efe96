package agent

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const (
	workerPath = "/ws/worker"
	// maxGateways and maxGatewayURL limit the number and the length of advertised gateway
	// addresses.
	maxGateways, maxGatewayURL = 64, 512
	// maxFetchSources is the number of orchestrators that are asked for a blob before the download
	// fails.
	maxFetchSources = 3
)

// errWrongServerKey means that an advertised gateway address now belongs to an orchestrator with a
// different key. The worker disconnects before it lists its tasks, because that orchestrator would
// not know them and would make the worker drop them.
var errWrongServerKey = errors.New("agent: the orchestrator at the advertised address has an unexpected key")

// gatewayAddr is the address of one orchestrator's worker gateway.
type gatewayAddr struct {
	base string // http or https URL
	key  []byte // key that the orchestrator must present; nil for an address that the user configured
}

// gatewayList holds the addresses of one operator's orchestrators: first the configured ones, then
// those that the orchestrators advertise.
type gatewayList struct {
	configuredOnly bool // advertised addresses are ignored

	mu         sync.Mutex
	configured []gatewayAddr // guarded by mu
	advertised []gatewayAddr // guarded by mu
	active     gatewayAddr   // the address in use, or the last one tried; guarded by mu
	tried      int           // addresses that failed since the last pause or successful connection; guarded by mu
}

func newGatewayList(cfg Config) *gatewayList {
	d := &gatewayList{configuredOnly: cfg.OnlyNamed}
	for _, base := range append([]string{cfg.Server}, cfg.Servers...) {
		if !slices.ContainsFunc(d.configured, func(x gatewayAddr) bool { return x.base == base }) {
			d.configured = append(d.configured, gatewayAddr{base: base})
		}
	}
	d.active = d.configured[0]
	return d
}

// current returns the address in use.
func (l *gatewayList) current() gatewayAddr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.active
}

// all returns every address, starting with the one in use. The caller holds mu.
func (l *gatewayList) all() []gatewayAddr {
	list := slices.Concat(l.configured, l.advertised)
	i := max(slices.IndexFunc(list, func(x gatewayAddr) bool { return x.base == l.active.base }), 0)
	return slices.Concat(list[i:], list[:i])
}

// others returns the addresses to try instead of the one in use.
func (l *gatewayList) others() []gatewayAddr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all()[1:]
}

// advance switches to the next address and returns true. If every address has failed in turn, it
// goes back to the first and returns false; the caller should then pause.
func (l *gatewayList) advance() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tried++
	if l.tried < len(l.configured)+len(l.advertised) {
		l.active = l.all()[1]
		return true
	}
	l.tried = 0
	l.active = l.configured[0]
	return false
}

// markConnected makes a working address the current one, and resets the count of failed addresses.
func (l *gatewayList) markConnected(at gatewayAddr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.active = at
	l.tried = 0
}

// learn replaces the advertised addresses. It shuffles them, so that the workers of a failed
// orchestrator do not all move to the same one.
func (l *gatewayList) learn(urls []string, key []byte) {
	if l.configuredOnly || len(urls) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var advertised []gatewayAddr
	add := func(x gatewayAddr) {
		same := func(y gatewayAddr) bool { return x.base == y.base }
		if len(advertised) < maxGateways && !slices.ContainsFunc(l.configured, same) &&
			!slices.ContainsFunc(advertised, same) {
			advertised = append(advertised, x)
		}
	}
	if l.active.key != nil { // Keep the advertised address in use, because an orchestrator does not list its own.
		add(l.active)
	}
	for _, i := range rand.Perm(len(urls)) {
		if base, ok := baseURL(urls[i], strings.HasPrefix(l.active.base, "https:")); ok {
			add(gatewayAddr{base: base, key: bytes.Clone(key)})
		}
	}
	l.advertised = advertised
}

// forget removes an advertised address that turned out to belong to a different orchestrator.
func (l *gatewayList) forget(x gatewayAddr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advertised = slices.DeleteFunc(l.advertised, func(y gatewayAddr) bool { return x.base == y.base })
}

// baseURL converts a gateway's WebSocket URL to the orchestrator's base URL, and reports whether
// the URL is acceptable. If requireTLS is set it accepts only wss, so that a worker that uses TLS
// is never redirected to a plaintext address.
func baseURL(text string, requireTLS bool) (string, bool) {
	u, err := url.Parse(text)
	if err != nil || len(text) > maxGatewayURL || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" ||
		u.Scheme != "wss" && (requireTLS || u.Scheme != "ws") {
		return "", false
	}
	u.Scheme = "http" + strings.TrimPrefix(u.Scheme, "ws")
	return strings.TrimSuffix(strings.TrimSuffix(u.String(), "/"), workerPath), true
}

// shouldFailOver reports whether another gateway might succeed after a session, or a connection
// attempt, failed with err.
func shouldFailOver(err error, connected bool) bool {
	if refused, ok := errors.AsType[*socket.ErrRefused](err); ok {
		return refused.Status != http.StatusTooManyRequests
	}
	code, typed := wire.CodeOf(err)
	closed, _, ended := socket.CloseCode(err)
	for _, retryable := range [...]workerv1.ErrorCode{
		workerv1.ErrorCode_ERROR_CODE_DRAINING, workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE,
	} {
		if typed && code == retryable || ended && closed == wire.CloseCode(retryable) {
			return true
		}
	}
	return !connected || errors.Is(err, errWrongServerKey) || socket.Broke(err)
}
