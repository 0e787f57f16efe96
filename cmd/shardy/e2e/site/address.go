package site

import (
	"fmt"
	"net"
	"sync"
	"testing"
)

// Addresses that are fixed before anybody listens there come from below those that the system lends to connections. Test
// processes that run at once share them in blocks: whoever listens on the first port of a block has the others.
const (
	firstPort = 20_000
	lastPort  = 31_999
	portBlock = 100
)

var ports struct {
	sync.Mutex
	blocks []net.Listener // on the first ports of this process's blocks, as long as it lives
	next   int
}

// FreeAddress is an address of this machine where nobody listens. It is given away once.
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
		if l, err := net.Listen("tcp", addr); err == nil { // else it is another program's
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			return addr
		}
	}
}

// nextBlock takes a block that no other process has. A block that was used up stays taken.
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
