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
	// maxDoors and maxDoorURL bound what is kept of the doors that orchestrators name.
	maxGateways, maxGatewayURL = 64, 512
	// fetchFrom is how many orchestrators are asked for a blob.
	maxFetchSources = 3
)

// errStranger means that an address which one orchestrator named belongs to another by now: what the worker has is not
// even named there, because that one would have it dropped.
var errWrongServerKey = errors.New("agent: not the orchestrator that was named: it has another key")

// door is where an orchestrator can be found.
type gatewayAddr struct {
	base string // http or https URL
	key  []byte // that the orchestrator must show; nil: the user named the address
}

// doors are the orchestrators of one operator: first those that the user named, then those that they name themselves.
type gatewayList struct {
	configuredOnly bool // only the user's

	mu         sync.Mutex
	configured []gatewayAddr // guarded by mu
	advertised []gatewayAddr // guarded by mu
	active     gatewayAddr   // the one in use, or tried last; guarded by mu
	tried      int           // of this round; guarded by mu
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

// now is the door in use.
func (l *gatewayList) current() gatewayAddr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.active
}

// all lists the doors, the one in use first. The caller holds mu.
func (l *gatewayList) all() []gatewayAddr {
	list := slices.Concat(l.configured, l.advertised)
	i := max(slices.IndexFunc(list, func(x gatewayAddr) bool { return x.base == l.active.base }), 0)
	return slices.Concat(list[i:], list[:i])
}

// others are the doors to try instead of the one in use.
func (l *gatewayList) others() []gatewayAddr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all()[1:]
}

// next turns to the next door. It reports false when all have been tried since the last rest: then the first one's turn
// comes after a pause.
func (l *gatewayList) advance() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tried++; l.tried < len(l.configured)+len(l.advertised) {
		l.active = l.all()[1]
		return true
	}
	l.tried, l.active = 0, l.configured[0]
	return false
}

// stay begins a new round at a door that has let the worker in.
func (l *gatewayList) markConnected(at gatewayAddr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.active, l.tried = at, 0
}

// learn takes the doors that an orchestrator names, in any order: else all workers of one that dies would go to the same.
func (l *gatewayList) learn(urls []string, key []byte) {
	if l.configuredOnly || len(urls) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var advertised []gatewayAddr
	add := func(x gatewayAddr) {
		same := func(y gatewayAddr) bool { return x.base == y.base }
		if len(advertised) < maxGateways && !slices.ContainsFunc(l.configured, same) && !slices.ContainsFunc(advertised, same) {
			advertised = append(advertised, x)
		}
	}
	if l.active.key != nil { // it does not name itself
		add(l.active)
	}
	for _, i := range rand.Perm(len(urls)) {
		if base, ok := baseURL(urls[i], strings.HasPrefix(l.active.base, "https:")); ok {
			add(gatewayAddr{base, bytes.Clone(key)})
		}
	}
	l.advertised = advertised
}

// forget drops a door that is a stranger's.
func (l *gatewayList) forget(x gatewayAddr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advertised = slices.DeleteFunc(l.advertised, func(y gatewayAddr) bool { return x.base == y.base })
}

// baseOf turns the WebSocket URL of a door into the orchestrator's base URL. Who is reached in secret sends nobody to a
// door in the open.
func baseURL(text string, requireTLS bool) (string, bool) {
	u, err := url.Parse(text)
	if err != nil || len(text) > maxGatewayURL || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" ||
		u.Scheme != "wss" && (requireTLS || u.Scheme != "ws") {
		return "", false
	}
	u.Scheme = "http" + strings.TrimPrefix(u.Scheme, "ws")
	return strings.TrimSuffix(strings.TrimSuffix(u.String(), "/"), workerPath), true
}

// elsewhere reports whether another door may help where a session ended so, or where none came about.
func shouldFailOver(err error, connected bool) bool {
	var refused *socket.ErrRefused
	if errors.As(err, &refused) {
		return refused.Status != http.StatusTooManyRequests
	}
	code, typed := wire.CodeOf(err)
	closed, _, ended := socket.CloseCode(err)
	for _, retryable := range [...]workerv1.ErrorCode{workerv1.ErrorCode_ERROR_CODE_DRAINING, workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE} {
		if typed && code == retryable || ended && closed == wire.CloseCode(retryable) {
			return true
		}
	}
	return !connected || errors.Is(err, errWrongServerKey) || socket.Broke(err)
}
