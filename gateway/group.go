package gateway

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/netip"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
)

// AddressOf returns the address prefix (/32 for IPv4, /64 for IPv6) under which rate limits count a
// request. It honours Config.TrustedProxies, so other endpoints without such a setting can use it
// too.
func (g *Gateway) AddressOf(r *http.Request) netip.Prefix { return hostPrefix(g.proxies.clientIP(r)) }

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
