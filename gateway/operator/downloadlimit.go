package operator

import (
	"net/netip"
	"sync"
)

// These limit the concurrent requests for blobs, most of which may be waiting for their turn. Each holds a
// buffer and an open blob.
const maxDownloads, maxDownloadsPerAddress = 1 << 15, 1 << 10

// downloadCounts limits the requests for blobs from each address. A loopback address is exempt, because it
// may be a proxy. The zero value is ready.
type downloadCounts struct {
	mu   sync.Mutex
	open map[netip.Prefix]int // guarded by mu
}

func (c *downloadCounts) acquire(address netip.Prefix) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open[address] >= maxDownloadsPerAddress && !address.Addr().IsLoopback() && !address.Contains(netip.IPv6Loopback()) {
		return false
	}
	if c.open == nil {
		c.open = make(map[netip.Prefix]int)
	}
	c.open[address]++
	return true
}

func (c *downloadCounts) release(address netip.Prefix) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[address]--
	if c.open[address] == 0 {
		delete(c.open, address)
	}
}
