package gateway

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/netip"
	"strings"

	"github.com/shardy-network/orchestrator/actors/quorum"
)

// clientIP is the peer's address: the connection's, or, behind trusted proxies, the last one in X-Forwarded-For that
// is not a trusted proxy itself.
func (g *Gateway) clientIP(r *http.Request) netip.Addr {
	ip, ok := parseAddr(r.RemoteAddr)
	if !ok || !g.trusted(ip) {
		return ip
	}
	hops := strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")
	for i := len(hops) - 1; i >= 0; i-- {
		hop, ok := parseAddr(strings.TrimSpace(hops[i]))
		if !ok {
			break
		}
		ip = hop
		if !g.trusted(hop) {
			break
		}
	}
	return ip
}

// AddressOf is the address that limits count a request by, at this door and at others that have no proxies of their own
// to trust: see clientIP and host.
func (g *Gateway) AddressOf(r *http.Request) netip.Prefix { return hostPrefix(g.clientIP(r)) }

func (g *Gateway) trusted(ip netip.Addr) bool {
	for _, p := range g.cfg.TrustedProxies {
		if p.Contains(ip) {
			return true
		}
	}
	return false
}

// identityGroup returns a worker's identity group: its proven owner, if any, and its network. The owner never replaces
// the network, because owner keys are free. Both are keyed hashes, so that the log holds no addresses.
func identityGroup(groupKey, owner []byte, ip netip.Addr) string {
	ownerHash := ""
	if len(owner) > 0 {
		ownerHash = groupHash(groupKey, "owner", owner)
	}
	return quorum.JoinGroup(ownerHash, networkHash(groupKey, ip))
}

// networkHash names the /24 or /48 of an address. It is empty for loopback and private addresses, which are not grouped.
func networkHash(groupKey []byte, ip netip.Addr) string {
	if !ip.IsValid() || ip.IsLoopback() || ip.IsPrivate() || ip.IsLinkLocalUnicast() {
		return ""
	}
	bits := 48
	if ip.Is4() {
		bits = 24
	}
	prefix, err := ip.WithZone("").Prefix(bits)
	if err != nil {
		return ""
	}
	return groupHash(groupKey, "net", []byte(prefix.String()))
}

func groupHash(key []byte, kind string, value []byte) string {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(kind))
	h.Write([]byte{0})
	h.Write(value)
	return hex.EncodeToString(h.Sum(nil)[:10])
}

// host is the address prefix that limits count by: an IPv6 host has a whole /64 at its hands.
func hostPrefix(ip netip.Addr) netip.Prefix {
	bits := 64
	if ip.Is4() {
		bits = 32
	}
	p, _ := ip.WithZone("").Prefix(bits)
	return p
}

func parseKey(id string) ([]byte, bool) {
	key, err := hex.DecodeString(id)
	return key, err == nil && len(key) == 32
}
