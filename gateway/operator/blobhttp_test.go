package operator

import (
	"net/netip"
	"testing"
)

func TestAcceptsGzip(t *testing.T) {
	for header, want := range map[string]bool{"gzip": true, "br, gzip; q=0.5": true, "gzip;q=1.0": true, "gzip;q=0.0": false, "identity": false, "": false} {
		if acceptsGzip(header) != want {
			t.Errorf("%q: want %t", header, want)
		}
	}
}

func TestDownloadsAreLimitedPerAddress(t *testing.T) {
	var c downloadCounts
	for text, exempt := range map[string]bool{"192.0.2.1/32": false, "192.0.2.2/32": false, "127.0.0.1/32": true, "::/64": true} {
		address := netip.MustParsePrefix(text)
		for range maxDownloadsPerAddress {
			c.acquire(address)
		}
		beyond := c.acquire(address)
		c.release(address)
		if again := c.acquire(address); beyond != exempt || !again {
			t.Errorf("%s: accepted beyond the limit: %t; after a release: %t", text, beyond, again)
		}
	}
}
