package site

import (
	"fmt"
	"net"
	"sync"
	"testing"
)

// FreeAddress takes its ports from this range, which is below the kernel's ephemeral range, so that
// no outgoing connection takes a port before a process listens on it. Concurrent test processes
// divide the range into blocks. The process that listens on the first port of a block owns the rest
// of the block.
const (
	firstPort = 20_000
	lastPort  = 31_999
	portBlock = 100
)

var ports struct {
	sync.Mutex
	blocks []net.Listener // listeners on the first port of each owned block; open until the process exits
	next   int
}

// FreeAddress returns an unused loopback address. It never returns the same address twice.
func FreeAddress(t testing.TB) string {
	t.Helper()
	ports.Lock()
	defer ports.Unlock()
	for {
		if ports.next%portBlock == 0 && !reserveBlock() {
			t.Fatal("no free port")
		}
		addr := fmt.Sprintf("127.0.0.1:%d", ports.next)
		ports.next++
		if l, err := net.Listen("tcp", addr); err == nil { // On error, another program is using the port.
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			return addr
		}
	}
}

// reserveBlock reserves a block of ports that no other process owns, and reports whether it found
// one. Exhausted blocks stay reserved.
func reserveBlock() bool {
	for first := max(ports.next, firstPort); first+portBlock-1 <= lastPort; first += portBlock {
		if l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", first)); err == nil {
			ports.blocks = append(ports.blocks, l)
			ports.next = first + 1
			return true
		}
	}
	return false
}
