package mesh

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

// Reachability says whether other orchestrators can open connections to this one.
type Reachability string

const (
	// Reachable means that a peer has connected to this orchestrator since it started.
	Reachable Reachability = "reachable"
	// Unconfirmed means that no peer has connected yet. A peer has no reason to while the connection that this
	// orchestrator opened lasts, so the advertised addresses may still work.
	Unconfirmed Reachability = "unconfirmed"
	// Unreachable means that no peer has connected, and that the advertised addresses cannot work for the peers.
	Unreachable Reachability = "unreachable"
)

// reachFacts are the observations from which reachability is decided.
type reachFacts struct {
	accepted   bool // a peer has connected
	advertised []multiaddr.Multiaddr
	observed   []netip.Addr // the source address of this orchestrator, as each connected peer reports it
}

// decide returns the reachability, with an explanation unless it is Reachable.
func (f reachFacts) decide() (Reachability, string) {
	if f.accepted {
		return Reachable, ""
	}
	const none = "no peer has connected to this orchestrator"
	widest := scopeHost
	for _, a := range f.advertised {
		ip, ok := addressOf(a)
		if !ok {
			widest = scopeInternet // A host name may resolve to any address.
			break
		}
		widest = max(widest, scopeOf(ip))
	}
	// Peers report what they like, so only a majority counts.
	outside := slices.DeleteFunc(slices.Clone(f.observed), func(ip netip.Addr) bool { return scopeOf(ip) <= widest })
	switch remote := 2*len(outside) > len(f.observed); {
	case remote && widest == scopeHost:
		return Unreachable, none + ", and it advertises only loopback addresses; set --mesh-listen to an address that other machines can reach"
	case remote:
		return Unreachable, fmt.Sprintf("%s; it advertises only private addresses, but peers see it at %s, so it is behind NAT; "+
			"forward a port to it, and name the public address and that port with --mesh-announce", none, outside[0])
	case widest == scopeHost:
		return Unconfirmed, none + "; it advertises only loopback addresses, which no other machine can reach (see --mesh-listen)"
	}
	return Unconfirmed, none + " yet; if that stays so after another one has restarted, check the firewall and --mesh-announce"
}

// A scope is the part of the network from which an address can be reached.
type scope int

const (
	scopeHost scope = iota
	scopePrivate
	scopeInternet
)

// sharedAddresses is the range of carrier-grade NAT and of many VPNs (RFC 6598).
var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")

func scopeOf(ip netip.Addr) scope {
	switch {
	case ip.IsLoopback():
		return scopeHost
	case ip.IsPrivate() || ip.IsLinkLocalUnicast() || sharedAddresses.Contains(ip):
		return scopePrivate
	}
	return scopeInternet
}

// addressOf returns the IP address of a multiaddr, if it has one.
func addressOf(a multiaddr.Multiaddr) (netip.Addr, bool) {
	ip, err := manet.ToIP(a)
	if err != nil {
		return netip.Addr{}, false
	}
	addr, ok := netip.AddrFromSlice(ip)
	return addr.Unmap(), ok
}

// observedKey is the key in libp2p's peerstore for the address at which a peer sees this orchestrator.
const observedKey = "shardy-observed"

// recordObserved stores the address that each peer reports in the identify protocol, until ctx is done.
func (m *Mesh) recordObserved(ctx context.Context, identified event.Subscription) {
	defer identified.Close()
	for {
		select {
		case e := <-identified.Out():
			done := e.(event.EvtPeerIdentificationCompleted)
			if ip, ok := addressOf(done.ObservedAddr); ok {
				_ = m.host.Peerstore().Put(done.Peer, observedKey, ip) // The peerstore is in memory and cannot fail.
			}
		case <-ctx.Done():
			return
		}
	}
}

func (m *Mesh) reachFacts() reachFacts {
	f := reachFacts{accepted: m.gater.accepted.Load(), advertised: m.host.Addrs()}
	for _, id := range m.host.Network().Peers() {
		if ip, err := m.host.Peerstore().Get(id, observedKey); err == nil {
			f.observed = append(f.observed, ip.(netip.Addr))
		}
	}
	return f
}
