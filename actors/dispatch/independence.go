package dispatch

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
)

// A commonIdentity describes what all the workers that take the ordinary jobs of one pool, or those
// without a pool, have in common.
type commonIdentity struct {
	workers        int
	network, owner bool // whether they all share one
}

// independent reports whether the fleet may have two workers that can check each other.
func (c commonIdentity) independent() bool { return c.workers != 1 && !c.network && !c.owner }

// commonIdentity visits the workers until it has found two that share nothing.
func (ro *roster) commonIdentity(pool string) commonIdentity {
	var c commonIdentity
	var network, owner string
	for _, w := range ro.workers {
		if !w.connected || w.draining || w.cap.referee || !w.cap.serves(pool) {
			continue
		}
		n, o := w.networkAndOwner()
		c.workers++
		if c.workers == 1 {
			network = n
			owner = o
			c.network = n != ""
			c.owner = o != ""
			continue
		}
		c.network = c.network && n == network
		c.owner = c.owner && o == owner
		if c.independent() {
			return commonIdentity{}
		}
	}
	return c
}

// networkAndOwner returns the parts of the worker's identity group. An absent part is empty.
func (w *worker) networkAndOwner() (network, owner string) {
	switch parts := slices.Collect(quorum.GroupParts(w.group)); {
	case len(parts) > 1:
		return parts[1], parts[0]
	case w.hasOwner:
		return "", w.group
	}
	return w.group, ""
}

// explainSharedIdentity names the cause and the remedy if the workers cannot check each other because
// they all share a network or an owner. Otherwise it returns "".
func (ro *roster) explainSharedIdentity(pool string) string {
	c := ro.commonIdentity(pool)
	var shared, remedy string
	switch {
	case c.workers < 2 || c.independent():
		return ""
	case c.network && c.owner:
		shared = "one owner key and one address prefix"
		remedy = "connect a worker of another owner from another network"
	case c.network:
		shared = "one address prefix (/24 for IPv4, /48 for IPv6)"
		remedy = "connect a worker from another network"
	default:
		shared = "one owner key"
		remedy = "connect a worker with another --owner-key-file, or with none"
	}
	if c.network && pool != "" {
		remedy += fmt.Sprintf(", or run \"shardy pool set %s --independent\" if the machines are independent", pool)
	}
	if c.network {
		remedy += ", or set serve --trusted-proxy if the address is that of a proxy"
	}
	return fmt.Sprintf("all %d available workers share %s, so they may not check each other's results; %s",
		c.workers, shared, remedy)
}
