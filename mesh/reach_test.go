package mesh

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/multiformats/go-multiaddr"
)

func TestReachabilityFollowsFromAddresses(t *testing.T) {
	const loopback, lan, public = "/ip4/127.0.0.1/tcp/1", "/ip4/192.168.1.5/tcp/1", "/ip4/203.0.113.7/tcp/1"
	for _, c := range []struct {
		name, advertised, observed string
		accepted                   bool
		want                       Reachability
		advice                     string
	}{
		{"a peer connected", lan, "203.0.113.7", true, Reachable, ""},
		{"behind NAT", loopback + " " + lan, "203.0.113.7 203.0.113.7 192.168.1.5", false, Unreachable, "203.0.113.7, so it is behind NAT"},
		{"behind carrier-grade NAT", "/ip4/100.64.3.4/tcp/1", "203.0.113.7", false, Unreachable, "--mesh-announce"},
		{"behind NAT, announced", public, "203.0.113.7", false, Unconfirmed, "firewall"},
		{"announced by name", "/dns4/anna.example/tcp/1", "203.0.113.7", false, Unconfirmed, "firewall"},
		{"default address, remote peers", loopback, "192.168.1.5", false, Unreachable, "--mesh-listen"},
		{"default address, local peers", loopback, "127.0.0.1", false, Unconfirmed, "loopback"},
		{"default address, no peers", loopback, "", false, Unconfirmed, "--mesh-listen"},
		{"one network", lan, "192.168.1.5", false, Unconfirmed, "firewall"},
		{"one of two peers lies", lan, "192.168.1.5 203.0.113.7", false, Unconfirmed, "firewall"},
	} {
		f := reachFacts{accepted: c.accepted}
		for a := range strings.FieldsSeq(c.advertised) {
			f.advertised = append(f.advertised, multiaddr.StringCast(a))
		}
		for a := range strings.FieldsSeq(c.observed) {
			f.observed = append(f.observed, netip.MustParseAddr(a))
		}
		if got, advice := f.decide(); got != c.want || !strings.Contains(advice, c.advice) {
			t.Errorf("%s: %s (%s), want %s with %q", c.name, got, advice, c.want, c.advice)
		}
	}
}

func TestOnlyTheDialledPeerIsKnownToBeReachable(t *testing.T) {
	first := open(t, 0)
	second := open(t, 7, bootstrapFrom(first)) // It is no validator, so the first has no reason to dial it.
	eventually(t, "the first peer is reachable", func() bool { return first.Status().Reachability == Reachable })
	eventually(t, "the second peer learns its source address", func() bool {
		return slices.Equal(second.reachFacts().observed, []netip.Addr{netip.MustParseAddr("127.0.0.1")})
	})
	if s := second.Status(); s.Reachability != Unconfirmed || s.ReachabilityDetail == "" {
		t.Errorf("the dialling peer is %s (%q), want it unconfirmed with an explanation", s.Reachability, s.ReachabilityDetail)
	}
}
