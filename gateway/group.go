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

// clientIP returns the client's address. This is the connection's remote address or, behind trusted
// proxies, the last address in X-Forwarded-For that is not itself a trusted proxy.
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

// AddressOf returns the address prefix (/32 for IPv4, /64 for IPv6) under which rate limits count a
// request. It honours Config.TrustedProxies, so other endpoints without such a setting can use it
// too.
func (g *Gateway) AddressOf(r *http.Request) netip.Prefix { return hostPrefix(g.clientIP(r)) }

func (g *Gateway) trusted(ip netip.Addr) bool {
	for _, p := range g.cfg.TrustedProxies {
		if p.Contains(ip) {
			return true
		}
	}
	return false
}

// identityGroup returns a worker's identity group, which consists of its authenticated owner, if
// any, and its network. The network counts even if there is an owner, because anyone can generate
// more owner keys. Both parts are keyed hashes, so that the log holds no addresses.
func identityGroup(groupKey, owner []byte, ip netip.Addr) string {
	ownerHash := ""
	if len(owner) > 0 {
		ownerHash = groupHash(groupKey, "owner", owner)
	}
	return quorum.JoinGroup(ownerHash, networkHash(groupKey, ip))
}

// networkHash returns a keyed hash of an address's /24 or /48 network. It is empty for loopback and
// private addresses, which are not grouped.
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

// hostPrefix returns the prefix that identifies a host for rate limits. An IPv6 host controls a
// whole /64.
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
